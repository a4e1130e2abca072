import KafkaProtocol
import Model
import NIOCore

extension ConsumerGroupCoordinator {
    /// Answers JoinGroup.
    func joinGroup(
        _ request: JoinGroupRequest,
        _ client: CoordinatorClient,
        partitionCount: @escaping @Sendable (TopicName) -> Int = { _ in 0 },
        answer: @escaping (JoinGroupResponse) -> Void
    ) {
        let version = client.apiVersion
        func respond(_ joined: JoinAnswer) {
            var response = JoinGroupResponse()
            response.errorCode = joined.error.code
            response.generationId = joined.generation
            response.protocolType = joined.protocolType
            // The name may be missing only from version 7 on.
            response.protocolName = joined.protocolName ?? (version < 7 ? "" : nil)
            response.leader = joined.leader
            response.skipAssignment = joined.skipsAssignment
            response.memberId = joined.memberID
            response.members = joined.members.map { member in
                var one = JoinGroupResponse.JoinGroupResponseMember()
                one.memberId = member.memberID
                one.groupInstanceId = member.instanceID
                one.metadata = ByteBuffer(bytes: member.metadata)
                return one
            }
            answer(response)
        }
        switch partition(ofMembersOf: request.groupId) {
        case .success(let partition):
            var join = joinRequest(request, client)
            join.partitionCount = partitionCount
            join.trustedSince = client.trustedSince
            partition.join(request.groupId, join, completion: respond)
        case .failure(let error):
            respond(JoinAnswer(error: error, memberID: request.memberId))
        }
    }

    private func joinRequest(_ request: JoinGroupRequest, _ client: CoordinatorClient)
        -> JoinRequest
    {
        let session = TimeAmount.milliseconds(Int64(request.sessionTimeoutMs))
        // Version 0 has one timeout for both.
        let rebalance = TimeAmount.milliseconds(Int64(request.rebalanceTimeoutMs))
        return JoinRequest(
            memberID: request.memberId,
            instanceID: request.groupInstanceId,
            clientID: client.clientID,
            clientHost: client.clientHost,
            sessionTimeout: session,
            rebalanceTimeout: request.rebalanceTimeoutMs >= 0 ? rebalance : session,
            protocolType: request.protocolType,
            protocols: request.protocols.map { one in
                MemberProtocol(name: one.name, metadata: Array(one.metadata.readableBytesView))
            },
            freshMemberID: freshMemberID(request.groupInstanceId ?? client.clientID),
            mustReturnWithID: client.apiVersion >= 4,
            understandsSkip: client.apiVersion >= 9
        )
    }

    /// Answers SyncGroup.
    func syncGroup(
        _ request: SyncGroupRequest,
        _ client: CoordinatorClient,
        answer: @escaping (SyncGroupResponse) -> Void
    ) {
        func respond(_ synced: SyncAnswer) {
            var response = SyncGroupResponse()
            response.errorCode = synced.error.code
            response.protocolType = synced.protocolType
            response.protocolName = synced.protocolName
            response.assignment = ByteBuffer(bytes: synced.assignment)
            answer(response)
        }
        switch partition(ofMembersOf: request.groupId) {
        case .success(let partition):
            let sync = SyncRequest(
                memberID: request.memberId,
                instanceID: request.groupInstanceId,
                generation: request.generationId,
                protocolType: request.protocolType,
                protocolName: request.protocolName,
                assignments: request.assignments.map { one in
                    (one.memberId, Array(one.assignment.readableBytesView))
                }
            )
            partition.sync(request.groupId, sync, completion: respond)
        case .failure(let error):
            respond(SyncAnswer(error: error))
        }
    }

    /// Answers Heartbeat.
    func heartbeat(
        _ request: HeartbeatRequest,
        _ client: CoordinatorClient,
        answer: @escaping (HeartbeatResponse) -> Void
    ) {
        var response = HeartbeatResponse()
        switch partition(ofMembersOf: request.groupId) {
        case .success(let partition):
            let error = partition.heartbeat(
                request.groupId,
                memberID: request.memberId,
                instanceID: request.groupInstanceId,
                generation: request.generationId
            )
            response.errorCode = error.code
        case .failure(let error):
            response.errorCode = error.rawValue
        }
        answer(response)
    }

    /// Answers LeaveGroup: until version 2 for one member, since version 3 for many.
    func leaveGroup(
        _ request: LeaveGroupRequest,
        _ client: CoordinatorClient,
        answer: @escaping (LeaveGroupResponse) -> Void
    ) {
        let isBatch = client.apiVersion >= 3
        var leaving = [LeavingMember(memberID: request.memberId, instanceID: nil)]
        if isBatch {
            leaving = request.members.map { member in
                LeavingMember(memberID: member.memberId, instanceID: member.groupInstanceId)
            }
        }
        var response = LeaveGroupResponse()
        let partition = partition(ofMembersOf: request.groupId)
        switch partition.flatMap({ $0.leave(request.groupId, leaving) }) {
        case .success(let results):
            if isBatch {
                response.members = zip(leaving, results).map { member, error in
                    var one = LeaveGroupResponse.MemberResponse()
                    one.memberId = member.memberID
                    one.groupInstanceId = member.instanceID
                    one.errorCode = error.code
                    return one
                }
            } else {
                response.errorCode = (results.first ?? nil).code
            }
        case .failure(let error):
            response.errorCode = error.rawValue
        }
        answer(response)
    }
}
