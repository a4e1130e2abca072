import InterBrokerProtocol
import LogCapture
import Metadata
import Model
import Testing

@testable import Controller

/// Which copy a recovery takes if some have lost frames of their write-ahead logs.
@Suite struct SuspectCopyTests {
    /// - Parameter voters: how many there are; 0 for a learner.
    private func sound(_ broker: Int32, end: UInt64, voters: Int32 = 0) -> PartitionCopy {
        let state = RecoverReplicaResponse(
            term: 3,
            lastTerm: 3,
            lastIndex: LogIndex(end),
            endOffset: Offset(Int64(end)),
            highWatermark: Offset(Int64(end)),
            hasLeader: false,
            isVoter: voters > 0,
            voterLists: [(1...max(1, voters)).map { NodeID(owner: $0, incarnation: 1) }]
        )
        return PartitionCopy(node: NodeID(owner: broker, incarnation: 1), state: state)
    }

    private func suspect(_ broker: Int32, end: UInt64) -> PartitionCopy {
        var copy = sound(broker, end: end)
        copy.state?.isVerified = false
        copy.state?.voterLists = nil
        return copy
    }

    private func choice(_ answers: PartitionCopy...) -> Int32? {
        let copies = PartitionRecovery.withoutNeedlessSuspects(answers)
        return try? PartitionRecovery.choice(among: copies).node.owner
    }

    @Test func `a suspect copy is taken only if it has more than the sound ones`() {
        let first = suspect(1, end: 50)
        #expect(choice(first) == 1)
        #expect(choice(suspect(1, end: 0)) == nil)
        #expect(choice(first, suspect(2, end: 60)) == 2)
        #expect(choice(first, sound(2, end: 49)) == 1)
        #expect(choice(first, sound(2, end: 50)) == 2)
        #expect(choice(first, sound(2, end: 49, voters: 2)) == 2)
        #expect(choice(first, sound(2, end: 49, voters: 3), suspect(3, end: 9)) == 1)
        var newer = sound(2, end: 49)
        newer.state?.lastTerm = 4
        #expect(choice(first, newer) == 2)
    }

    @Test func `a copy with a hole does not hide one that may have these records`() {
        var holed = suspect(1, end: 50)
        holed.state?.highWatermark = 20
        #expect(choice(holed, suspect(2, end: 50)) == 2)
        let copies = [holed, suspect(2, end: 49), suspect(3, end: 20)]
        let shown = PartitionRecovery.withoutNeedlessSuspects(copies)
        #expect(shown.map(\.isSuspect) == [true, true, false])
    }

    @Test func `a hole counts against it, as far as a sound copy has these records`() {
        var holed = suspect(1, end: 50)
        holed.state?.highWatermark = 20
        #expect(choice(holed, sound(2, end: 49, voters: 3)) == 2)
        #expect(choice(holed, sound(2, end: 35, voters: 3)) == 2)
        #expect(choice(holed, sound(2, end: 34, voters: 3)) == 1)
        #expect(choice(holed, sound(2, end: 9)) == 1)
    }

    @Test func `one that has lost against a sound copy is not taken because of a third`() {
        var (good, poor) = (suspect(1, end: 50), suspect(3, end: 51))
        good.state?.highWatermark = 45
        poor.state?.highWatermark = 0
        #expect(choice(sound(2, end: 40, voters: 3), poor) == 2)
        #expect(choice(good, sound(2, end: 40, voters: 3), poor) == 1)
    }

    @Test func `it is never taken while the others can have a leader`() {
        let first = suspect(1, end: 50)
        #expect(choice(first, sound(2, end: 9, voters: 3), sound(3, end: 9, voters: 3)) == nil)
        var led = sound(2, end: 9)
        led.state?.hasLeader = true
        #expect(choice(first, led) == nil)
    }

    @Test func `the line about the recovery of an only copy says who wanted it`() async throws {
        let world = await World()
        try await world.registerAll()
        _ = try await world.createTopic("orders", partitions: 1, replicas: 1)
        let info = { @Sendable in world.log.store.metadata.partition(1001)?.info }
        try await world.settle { info()?.replicas.count(where: \.isStarted) == 1 }
        let own = try #require(info()?.replicas.first).node.owner
        world.brokers.change(own) { $0.held[1001] = suspect(own, end: 50).state }
        let request = RecoverPartitionRequest(topicName: "orders", partitionID: 0, recovers: true)
        let alice = Requester(Principal("alice"), address: "10.0.0.7")
        let answer = try await Requester.$current.withValue(alice) {
            try await world.controller.recoverPartition(request)
        }
        #expect(answer.errorCode == 0)
        let line = try #require(world.capture.last("Partition orders-0 continues"))
        #expect(line.text.hasSuffix("(User:alice at 10.0.0.7)"))
        #expect(line.metadata["MARTLET_PRINCIPAL"] == "User:alice")
        #expect(line.metadata["MARTLET_ADDRESS"] == "10.0.0.7")
    }

    @Test func `a learner that is out of reach may have got its vote`() async throws {
        let world = await World()
        try await world.registerAll()
        _ = try await world.createTopic("orders", partitions: 1, replicas: 1)
        let info = { @Sendable in world.log.store.metadata.partition(1001)?.info }
        let own = try #require(info()?.replicas.first).node.owner
        let other = own % 3 + 1
        _ = try await world.reassign("orders", to: [BrokerID(own), BrokerID(other)])
        try await world.settle { info()?.replicas.count(where: \.isStarted) == 2 }
        world.brokers.change(own) { $0.held[1001] = suspect(own, end: 50).state }
        world.brokers.change(other) { $0.isUp = false }
        let request = RecoverPartitionRequest(topicName: "orders", partitionID: 0, recovers: true)
        let refused = try await world.controller.recoverPartition(request)
        #expect(refused.message.contains("does not say what its copy holds"))
        try await world.lose(other)
        #expect(try await world.controller.recoverPartition(request).errorCode == 0)
        #expect(world.brokers[own].alone[1001] != nil)
    }
}
