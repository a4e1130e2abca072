import InterBrokerProtocol
import KafkaProtocol
import Model
import NIOCore

/// BalanceCluster, Martlet's own: how replicas could lie, and brokers that are decommissioned.
///
/// The controller leader answers; brokers pass on.
enum BalanceClusterHandler {
    /// By the numbers that clients send.
    private static let actions: [ControllerBalanceClusterRequest.Action] = [
        .planReplicas, .planLeaders, .planDecommission, .decommission, .recommission,
    ]

    static func handle(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try BalanceClusterRequest(
            reading: &reader,
            version: request.version
        )
        let answer = { (response: BalanceClusterResponse) in
            request.answer { response.write(to: &$0, version: request.version) }
        }
        guard let controllers = broker.controllers else {
            return answer(failure(.requestTimedOut, "this broker has no controllers"))
        }
        guard actions.indices.contains(Int(body.action)) else {
            return answer(failure(.invalidRequest, "there is no action \(body.action)"))
        }
        let action = actions[Int(body.action)]
        let changes = action == .decommission || action == .recommission
        let operation: AccessOperation = changes ? .alter : .describe
        guard request.allows(operation, .cluster) else {
            return answer(failure(.clusterAuthorizationFailed, AccessDenial.message))
        }
        let question = ControllerBalanceClusterRequest(
            action,
            broker: body.brokerId < 0 ? nil : BrokerID(body.brokerId),
            movesMax: Int(body.movesMax)
        )
        controllers.ask(question, for: request.requester) { result in
            switch result {
            case .failure(let refusal):
                answer(failure(.requestTimedOut, refusal.description))
            case .success(let plan): answer(describe(plan))
            }
        }
    }

    private static func failure(
        _ error: KafkaError,
        _ message: String
    ) -> BalanceClusterResponse {
        var response = BalanceClusterResponse()
        response.errorCode = error.rawValue
        response.errorMessage = message
        return response
    }

    private static func describe(
        _ plan: ControllerBalanceClusterResponse
    ) -> BalanceClusterResponse {
        var response = BalanceClusterResponse()
        response.errorCode = plan.errorCode
        response.errorMessage = plan.errorCode == 0 ? nil : plan.message
        response.moveCount = Int32(clamping: plan.moveCount)
        response.moves = plan.moves.map { planned in
            var move = BalanceClusterResponse.PlannedMove()
            move.topicName = planned.topicName
            move.partitionIndex = planned.partitionID.rawValue
            move.replicas = planned.replicas.map(\.rawValue)
            move.target = planned.target.map(\.rawValue)
            return move
        }
        response.blockedCount = Int32(clamping: plan.blockedCount)
        response.blocked = plan.blocked.map { partition in
            var blocked = BalanceClusterResponse.BlockedPartition()
            blocked.topicName = partition.topicName
            blocked.partitionIndex = partition.partitionID.rawValue
            blocked.reason = partition.reason
            return blocked
        }
        response.leavingBrokers = plan.leavingBrokers.map(\.rawValue)
        response.replicaCount = Int32(clamping: plan.replicaCount)
        response.isKnown = plan.isKnown
        return response
    }
}
