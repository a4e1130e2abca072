import Testing

@testable import KafkaClient

/// What the tool that waits for a move makes of what it sees.
@Suite struct ReassignmentWatchTests {
    private static let name = PartitionName("orders", 0)
    private static let move = ReassignmentDescription(
        partition: name,
        replicas: [1, 2, 3, 4],
        adding: [4],
        removing: [1]
    )

    private func found(on replicas: [Int32], leader: Int32 = 2) -> PartitionDescription {
        PartitionDescription(
            id: 0,
            leader: leader,
            leaderEpoch: 1,
            replicas: replicas,
            inSync: [],
            offline: []
        )
    }

    @Test func `a move is over when it is listed no more and the copies are there`() {
        var watch = ReassignmentWatch(Self.name, to: [2, 3, 4])
        let before = found(on: [1, 2, 3])
        #expect(watch.look(Self.move, before, isSurveyed: false) == .ongoing(Self.move))
        #expect(watch.look(nil, before, isSurveyed: false) == .unclear)
        #expect(watch.look(nil, found(on: [2, 3, 4]), isSurveyed: false) == .finished)
        var cancelled = ReassignmentWatch(Self.name, to: nil)
        #expect(cancelled.look(nil, before, isSurveyed: false) == .finished)
    }

    @Test func `copies in another order are looked at once more`() {
        var watch = ReassignmentWatch(Self.name, to: [3, 1, 2])
        let unordered = found(on: [2, 3, 1])
        #expect(watch.look(nil, unordered, isSurveyed: false) == .unclear)
        #expect(watch.look(nil, unordered, isSurveyed: false) == .finished)
    }

    @Test func `copies that stay elsewhere were moved by somebody else`() {
        var watch = ReassignmentWatch(Self.name, to: [2, 3, 4])
        let elsewhere = found(on: [1, 2, 5])
        for _ in 1..<ReassignmentWatch.unclearLooksMax {
            #expect(watch.look(nil, elsewhere, isSurveyed: false) == .unclear)
        }
        #expect(watch.look(nil, elsewhere, isSurveyed: false) == .overruled)
    }

    @Test func `a partition that stays without a leader is given up, and an election is not`() {
        var watch = ReassignmentWatch(Self.name, to: nil)
        let vacant = found(on: [1, 2, 3], leader: -1)
        for _ in 0..<100 {
            #expect(watch.look(Self.move, vacant, isSurveyed: false) == .ongoing(Self.move))
        }
        for leader in [-1, -1, 2, -1, -1] as [Int32] {
            let partition = found(on: [1, 2, 3], leader: leader)
            #expect(watch.look(Self.move, partition, isSurveyed: true) == .ongoing(Self.move))
        }
        #expect(watch.look(Self.move, vacant, isSurveyed: true) == .leaderless)
    }
}
