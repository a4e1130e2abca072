import InterBrokerProtocol
import KafkaProtocol
import Model
import Testing

@testable import BrokerServer

/// Plans and decommissions that tools ask any broker for; the controllers are this test's.
@Suite struct BalanceClusterTests {
    @Test func `the controllers' plan reaches the tool, and what makes no sense does not pass`()
        async throws
    {
        let broker = try await TestBroker.start()
        let answer: @Sendable (Any) -> Any? = { request in
            guard let request = request as? ControllerBalanceClusterRequest else {
                return nil
            }
            guard request.action == .decommission, let id = request.brokerID else {
                return ControllerBalanceClusterResponse(errorCode: 102, message: "no")
            }
            return ControllerBalanceClusterResponse(
                moves: [
                    InterBrokerProtocol.PlannedMove(
                        topicName: "t",
                        partitionID: 3,
                        replicas: [id, 2],
                        target: [1, 2]
                    )
                ],
                moveCount: request.movesMax,
                blocked: [BlockedPartition(topicName: "u", partitionID: 1, reason: "full")],
                blockedCount: 8,
                leavingBrokers: [id],
                replicaCount: 9,
                isKnown: true
            )
        }
        try await broker.reference.run { broker in
            (broker.controllers as? TestController)?.quorum = answer
        }
        let client = try await broker.client()
        func ask(_ action: Int8, _ id: Int32) async throws -> BalanceClusterResponse {
            var request = BalanceClusterRequest()
            request.action = action
            request.brokerId = id
            request.movesMax = 7
            return try await client.call(
                .balanceCluster,
                0,
                request,
                BalanceClusterResponse.self
            )
        }
        let plan = try await ask(3, 4)
        #expect(plan.errorCode == 0 && plan.errorMessage == nil && plan.isKnown)
        #expect(plan.moves.first?.replicas == [4, 2] && plan.moves.first?.target == [1, 2])
        #expect(plan.moveCount == 7 && plan.blockedCount == 8 && plan.replicaCount == 9)
        #expect(plan.blocked.first?.reason == "full" && plan.leavingBrokers == [4])
        let refused = try await ask(0, -1)
        #expect(refused.errorCode == 102 && refused.errorMessage == "no")
        #expect(try await ask(5, 4).errorCode == 42)
        #expect(try await ask(-1, 4).errorCode == 42)
        try await broker.stop()
    }
}
