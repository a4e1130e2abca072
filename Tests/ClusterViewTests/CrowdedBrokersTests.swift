import Model
import Testing

@testable import ClusterView
@testable import KafkaClient

@Suite struct CrowdedBrokersTests {
    private func move(_ number: Int32, to target: [Int32]) -> PlannedMove {
        PlannedMove(partition: PartitionName("t", number), replicas: [1, 2], target: target)
    }

    @Test func `a balance leaves out brokers without room, and makes the other moves`() {
        let fitting: PlannedMove = move(0, to: [1, 3])
        let leader: PlannedMove = move(1, to: [2, 1])
        let moves: [PlannedMove] = [move(2, to: [3, 4]), fitting, move(3, to: [1, 5]), leader]
        var crowded = CrowdedBrokers()
        #expect(crowded.allowed(moves) == moves)
        crowded.full = [5]
        crowded.shortages = [RoomShortage(broker: 4, path: "/a", freeBytes: 1)]
        #expect(crowded.allowed(moves) == [fitting])
        #expect(crowded.reason(against: moves[2]) == "broker 5 has a full disk")
        #expect(crowded.reason(against: leader) == nil)
    }
}
