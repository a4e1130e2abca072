import Model
import Testing

@testable import ClusterView
@testable import KafkaClient

/// Partitions of t, of 600 bytes each, move to broker 4.
@Suite struct RoomShortageTests {
    private func directory(_ path: String, free: Int64?, copies: Int32) -> DirectoryDescription {
        var held: [PartitionName: Int64] = [:]
        for number in 0..<copies { held[PartitionName(path, number)] = 1 }
        return DirectoryDescription(
            broker: 4,
            path: path,
            freeBytes: free,
            isMissing: false,
            copies: held
        )
    }

    private func shortages(
        moving count: Int32,
        to directories: [DirectoryDescription],
        full: [String] = [],
        size: Int64 = 600
    ) -> [String] {
        let names: [PartitionName] = (0..<count).map { PartitionName("t", $0) }
        var sizes: [PartitionName: Int64] = [:]
        for name in names { sizes[name] = size }
        return RoomShortage.place(names, sizes: sizes, in: directories, full: full).map { $0.what }
    }

    @Test func `copies that fit one by one are counted together`() {
        let disk = directory("/a", free: 1_000, copies: 0)
        #expect(shortages(moving: 1, to: [disk]).isEmpty)
        let expected = """
            t-0, t-1 need 1.2 KiB plus 600 B for the write-ahead log, but /a on broker 4 has \
            1000 B free
            """
        #expect(shortages(moving: 2, to: [disk]) == [expected])
    }

    @Test func `room is left for the write-ahead log, up to its usual limit`() {
        let small = directory("/a", free: 230 << 20, copies: 0)
        #expect(shortages(moving: 1, to: [small], size: 200 << 20).count == 1)
        #expect(shortages(moving: 1, to: [small], size: 150 << 20).isEmpty)
        let large = directory("/a", free: 101 << 30, copies: 0)
        #expect(shortages(moving: 1, to: [large], size: 100 << 30).isEmpty)
    }

    @Test func `the directory with the fewest copies counts, unless it is full`() {
        let large = directory("/large", free: 9_000, copies: 1)
        let empty = directory("/small", free: 100, copies: 0)
        let expected = """
            t-0 needs 600 B plus 300 B for the write-ahead log, but /small on broker 4 has 100 B \
            free (/large has room, but is not chosen)
            """
        #expect(shortages(moving: 1, to: [large, empty]) == [expected])
        #expect(shortages(moving: 1, to: [large, empty], full: ["/small"]).isEmpty)
        let used = directory("/small", free: 100, copies: 1)
        #expect(shortages(moving: 1, to: [large, used]).isEmpty)
        #expect(shortages(moving: 2, to: [large, used]).count == 1)
    }

    @Test func `a later round is not judged where copies leave meanwhile`() {
        let first = PlannedMove(partition: PartitionName("t", 0), replicas: [1], target: [2])
        let back = PlannedMove(partition: PartitionName("t", 1), replicas: [2], target: [1])
        let new = PlannedMove(partition: PartitionName("t", 2), replicas: [2], target: [4])
        let moves: [PlannedMove] = [first, back, new]
        #expect(RoomShortage.foreseeable(moves, atOnce: 1) == [first, new])
        #expect(RoomShortage.foreseeable(moves, atOnce: 10) == moves)
    }

    @Test func `what is not told fits, and no size is too large to add`() {
        let unknown = directory("/a", free: nil, copies: 0)
        #expect(shortages(moving: 2, to: [unknown]).isEmpty)
        #expect(shortages(moving: 2, to: []).isEmpty)
        let disk = directory("/a", free: 1_000, copies: 0)
        #expect(shortages(moving: 2, to: [disk], size: Int64.max).count == 1)
    }
}
