import KafkaProtocol
import Metadata
import Model

/// The APIs of consumer groups: decoded here, answered by the `ConsumerGroupCoordinator`.
enum ConsumerGroupHandlers {
    static func joinGroup(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try JoinGroupRequest(reading: &reader, version: request.version)
        let (cluster, access) = (broker.metadata.cluster, request.access)
        let count: @Sendable (TopicName) -> Int = { name in
            guard let topic = cluster.topic(named: name.text) else { return 0 }
            return access.sees(.topic(name.text)) ? topic.partitions.count : 0
        }
        awaitMembers(body, of: body.groupId, broker, request) {
            $0.joinGroup($1, $2, partitionCount: count, answer: $3)
        }
    }

    static func syncGroup(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try SyncGroupRequest(reading: &reader, version: request.version)
        awaitMembers(body, of: body.groupId, broker, request) { $0.syncGroup($1, $2, answer: $3) }
    }

    static func heartbeat(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try HeartbeatRequest(reading: &reader, version: request.version)
        coordinate(body, of: body.groupId, broker, request) { $0.heartbeat($1, $2, answer: $3) }
    }

    static func leaveGroup(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try LeaveGroupRequest(reading: &reader, version: request.version)
        coordinate(body, of: body.groupId, broker, request) { $0.leaveGroup($1, $2, answer: $3) }
    }

    static func offsetCommit(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try OffsetCommitRequest(reading: &reader, version: request.version)
        let mayCommit = request.allows(.read, .group(body.groupId))
        commit(body, refusal: mayCommit ? nil : .groupAuthorizationFailed, broker, request) {
            response in
            request.answer { response.write(to: &$0, version: request.version) }
        }
    }

    /// TxnOffsetCommit: offsets that count once the transaction commits.
    static func txnOffsetCommit(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try TxnOffsetCommitRequest(reading: &reader, version: request.version)
        let refusal: KafkaError? =
            if !request.allows(.write, .transactionalID(body.transactionalId)) {
                .transactionalIDAuthorizationFailed
            } else if !request.allows(.read, .group(body.groupId)) {
                .groupAuthorizationFailed
            } else if broker.refusesTransactions {
                TransactionRefusals.error
            } else {
                nil
            }
        let transaction = OffsetsTransaction(
            body,
            version: request.version,
            user: request.principal
        )
        commit(OffsetCommitRequest(body), in: transaction, refusal: refusal, broker, request) {
            let response = TxnOffsetCommitResponse($0, version: request.version)
            request.answer { response.write(to: &$0, version: request.version) }
        }
    }

    /// Has a group's coordinator commit the offsets of those topics that the client may read.
    ///
    /// - Parameter refusal: what speaks against all of them.
    private static func commit(
        _ body: OffsetCommitRequest,
        in transaction: OffsetsTransaction? = nil,
        refusal: KafkaError?,
        _ broker: Broker,
        _ request: KafkaRequest,
        answer: @escaping (OffsetCommitResponse) -> Void
    ) {
        var (body, refusal) = (body, refusal)
        // Without metadata every topic would be called unknown, and the client would stay here.
        if refusal == nil, broker.metadata.version == 0 { refusal = .coordinatorNotAvailable }
        var refused: [OffsetCommitResponse.OffsetCommitResponseTopic] = []
        body.topics.removeAll { topic in
            if refusal == nil, request.allows(.read, .topic(topic.name)) { return false }
            refused.append(
                OffsetCommitResponse.OffsetCommitResponseTopic(
                    refusing: topic,
                    refusal ?? .topicAuthorizationFailed
                )
            )
            return true
        }
        guard !body.topics.isEmpty || (refusal == nil && refused.isEmpty) else {
            var response = OffsetCommitResponse()
            response.topics = refused
            return answer(response)
        }
        ask(body, of: body.groupId, broker, request) {
            $0.offsetCommit($1, $2, in: transaction, answer: $3)
        } then: { (response: OffsetCommitResponse) in
            let again = KafkaError.coordinatorLoadInProgress.rawValue
            let mayBeLate = response.topics.contains { topic in
                topic.partitions.contains { $0.errorCode == again }
            }
            if mayBeLate { request.expectAgain() }
            var response = response
            response.topics += refused
            answer(response)
        }
    }

    static func offsetDelete(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        var body = try OffsetDeleteRequest(reading: &reader, version: request.version)
        guard request.allows(.delete, .group(body.groupId)) else {
            return request.refuse(.groupAuthorizationFailed, as: OffsetDeleteResponse.self)
        }
        var refused: [OffsetDeleteResponse.OffsetDeleteResponseTopic] = []
        body.topics.removeAll { topic in
            if request.allows(.read, .topic(topic.name)) { return false }
            refused.append(OffsetDeleteResponse.OffsetDeleteResponseTopic(refusing: topic))
            return true
        }
        ask(body, of: body.groupId, broker, request) {
            $0.offsetDelete($1, $2, answer: $3)
        } then: { (response: OffsetDeleteResponse) in
            let deleted = response.topics.flatMap { topic -> [String] in
                let done = topic.partitions.filter { $0.errorCode == 0 }
                return done.map { "\(topic.name)-\($0.partitionIndex)" }
            }
            broker.audit.offsetsDeleted(
                deleted,
                of: body.groupId,
                operation: "OffsetDelete",
                by: request.requester
            )
            var response = response
            // The parts before this one may have deleted the last offsets, and with them the group.
            // If there was no such group, the first part has said so.
            let place = request.part?.place ?? 0
            if place > 0, response.errorCode == KafkaError.groupIDNotFound.rawValue {
                response.errorCode = 0
                response.topics = body.topics.map {
                    OffsetDeleteResponse.OffsetDeleteResponseTopic(withoutOffsets: $0, broker)
                }
            }
            // An error of the whole request comes without topics.
            if response.errorCode == 0 { response.topics += refused }
            request.answer { response.write(to: &$0, version: request.version) }
        }
    }

    static func deleteGroups(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try DeleteGroupsRequest(reading: &reader, version: request.version)
        let groups = body.groupsNames.once(by: \.self)
        let pending = PendingAnswers<Int16>(count: groups.count) { codes in
            var response = DeleteGroupsResponse()
            response.results = zip(groups, codes).map { id, code in
                var one = DeleteGroupsResponse.DeletableGroupResult()
                one.groupId = id
                one.errorCode = code
                return one
            }
            request.answer { response.write(to: &$0, version: request.version) }
        }
        for (place, id) in groups.enumerated() {
            guard request.allows(.delete, .group(id)) else {
                pending.settle(place, KafkaError.groupAuthorizationFailed.rawValue)
                continue
            }
            broker.ask(broker.shard(coordinating: id)) { broker, answer in
                broker.shard.coordinator.deleteGroup(id, answer: answer)
            } then: { (code: Int16) in
                if code == 0 { broker.audit.groupDeleted(id, by: request.requester) }
                pending.settle(place, code)
            }
        }
        pending.started()
    }

    static func describeGroups(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try DescribeGroupsRequest(reading: &reader, version: request.version)
        broker.longRequests.runInTurn(request) { describe(body, broker, request, done: $0) }
    }

    private static func describe(
        _ body: DescribeGroupsRequest,
        _ broker: Broker,
        _ request: KafkaRequest,
        done: @escaping () -> Void
    ) {
        let client = CoordinatorClient(request)
        let access = request.access
        // Each shard describes those that it coordinates. Shard -1 stands for a refused group.
        let shards = body.groups.once(by: \.self).map { id in
            (id, request.allows(.describe, .group(id)) ? broker.shard(coordinating: id) : -1)
        }
        let owners = Dictionary(uniqueKeysWithValues: shards)
        broker.askAll { broker, answer in
            var own = body
            own.groups = body.groups.filter { owners[$0] == broker.others.number }
            broker.shard.coordinator.describeGroups(own, client, answer: answer)
        } then: { answers in
            let described = answers.flatMap(\.groups)
            let places = Dictionary(uniqueKeysWithValues: described.map { ($0.groupId, $0) })
            var response = DescribeGroupsResponse()
            response.groups = shards.compactMap { id, shard in
                guard shard >= 0 else { return DescribeGroupsResponse.DescribedGroup(refusing: id) }
                var group = places[id]
                if body.includeAuthorizedOperations, group?.errorCode == 0 {
                    group?.authorizedOperations = AuthorizedOperations.group(id, access)
                }
                return group
            }
            request.answer { response.write(to: &$0, version: request.version) }
            done()
        }
    }

    static func listGroups(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try ListGroupsRequest(reading: &reader, version: request.version)
        let client = CoordinatorClient(request)
        broker.askAll { broker, answer in
            broker.shard.coordinator.listGroups(body, client, answer: answer)
        } then: { answers in
            var response = answers.first ?? ListGroupsResponse()
            for other in answers.dropFirst() {
                response.groups += other.groups
                if response.errorCode == 0 { response.errorCode = other.errorCode }
            }
            // As in Kafka, a client that may see the cluster sees all groups.
            let access = request.access
            guard access.isLimited, !access.sees(.cluster) else {
                return broker.longRequests.answer(
                    request,
                    items: response.groups.count,
                    response
                )
            }
            broker.longRequests.make(
                { [response] in
                    var visible = response
                    visible.groups.removeAll { !access.sees(.group($0.groupId)) }
                    return visible
                },
                then: { broker.longRequests.answer(request, items: $0.groups.count, $0) }
            )
        }
    }

    /// Has a group's coordinator answer a member's request.
    private static func coordinate<Body: Sendable, Response: RefusableResponse & Sendable>(
        _ body: Body,
        of group: String,
        _ broker: Broker,
        _ request: KafkaRequest,
        _ handle: @escaping Handle<Body, Response>
    ) {
        guard request.allows(.read, .group(group)) else {
            return request.refuse(.groupAuthorizationFailed, as: Response.self)
        }
        ask(body, of: group, broker, request, handle) { response in
            request.answer { response.write(to: &$0, version: request.version) }
        }
    }

    /// Like `coordinate`, for a request that waits as long as the group's members like.
    ///
    /// It counts for the memory of clients only until the coordinator has taken it. The coordinator
    /// keeps a copy of what it needs, within its own limits.
    private static func awaitMembers<Body: Sendable, Response: RefusableResponse & Sendable>(
        _ body: Body,
        of group: String,
        _ broker: Broker,
        _ request: KafkaRequest,
        _ handle: @escaping Handle<Body, Response>
    ) {
        guard request.allows(.read, .group(group)) else {
            return request.refuse(.groupAuthorizationFailed, as: Response.self)
        }
        var waiting = request
        waiting.clientID = KafkaConnection.kept(request.clientID)
        var (isAnswered, released) = (false, 0)
        ask(body, of: group, broker, request, handle) { [waiting] response in
            isAnswered = true
            waiting.expectAgain(after: response.errorCode)
            // The answer gives all of it back.
            waiting.connection.reserve(released)
            waiting.answer { response.write(to: &$0, version: waiting.version) }
        }
        // A shard takes questions in their order.
        broker.ask(broker.shard(coordinating: group)) { _, answer in
            answer(true)
        } then: { (_: Bool) in
            guard !isAnswered else { return }
            released = request.memory
            request.connection.reserve(-released)
        }
    }

    private typealias Handle<Body, Response> =
        @Sendable (
            ConsumerGroupCoordinator, Body, CoordinatorClient, @escaping (Response) -> Void
        ) -> Void

    /// Asks a group's coordinator, on whichever shard it is.
    private static func ask<Body: Sendable, Response: Sendable>(
        _ body: Body,
        of group: String,
        _ broker: Broker,
        _ request: KafkaRequest,
        _ handle: @escaping Handle<Body, Response>,
        then: @escaping (Response) -> Void
    ) {
        let client = CoordinatorClient(request)
        broker.ask(broker.shard(coordinating: group)) { broker, answer in
            handle(broker.shard.coordinator, body, client, answer)
        } then: {
            then($0)
        }
    }
}

extension CoordinatorClient {
    /// Who has sent a request.
    init(_ request: KafkaRequest) {
        self.init(
            apiVersion: request.version,
            clientID: request.clientID,
            clientHost: "/\(request.connection.peer)",
            trustedSince: request.trustedSince,
            requester: request.requester
        )
    }
}

extension KafkaRequest {
    /// Notes an answer to a member: if it asks again here, it has not given this connection up.
    func expectAgain(after code: Int16) {
        if code == KafkaError.coordinatorLoadInProgress.rawValue { expectAgain() }
    }
}

// MARK: Refusals

extension OffsetCommitResponse.OffsetCommitResponseTopic {
    fileprivate init(
        refusing topic: OffsetCommitRequest.OffsetCommitRequestTopic,
        _ error: KafkaError
    ) {
        self.init()
        name = topic.name
        partitions = topic.partitions.map { partition in
            var one = OffsetCommitResponsePartition()
            one.partitionIndex = partition.partitionIndex
            one.errorCode = error.rawValue
            return one
        }
    }
}

extension OffsetDeleteResponse.OffsetDeleteResponseTopic {
    /// The answer where there is nothing to delete.
    fileprivate init(
        withoutOffsets topic: OffsetDeleteRequest.OffsetDeleteRequestTopic,
        _ broker: Broker
    ) {
        self.init(topic) {
            broker.metadata.holds(topic.name, $0) ? KafkaError.none : .unknownTopicOrPartition
        }
    }

    fileprivate init(refusing topic: OffsetDeleteRequest.OffsetDeleteRequestTopic) {
        self.init(topic) { _ in .topicAuthorizationFailed }
    }

    private init(
        _ topic: OffsetDeleteRequest.OffsetDeleteRequestTopic,
        error: (_ partition: Int32) -> KafkaError
    ) {
        self.init()
        name = topic.name
        partitions = topic.partitions.map { partition in
            var one = OffsetDeleteResponsePartition()
            one.partitionIndex = partition.partitionIndex
            one.errorCode = error(partition.partitionIndex).rawValue
            return one
        }
    }
}

extension DescribeGroupsResponse.DescribedGroup {
    fileprivate init(refusing group: String) {
        self.init()
        groupId = group
        errorCode = KafkaError.groupAuthorizationFailed.rawValue
    }
}

extension Broker {
    /// The shard that coordinates a consumer group, or a transactional id in `__transaction_state`:
    /// that of its partition.
    ///
    /// If there is no such partition it is this shard, whose coordinator then refuses the request.
    func shard(coordinating key: String, in topic: TopicName = .consumerOffsets) -> Int {
        guard !others.areNone, let count = metadata.partitionCount(of: topic.text), count > 0,
            let info = metadata.partition(topic.text, coordinatorPartition(for: key, of: count))
        else { return others.number }
        return others.map.shard(of: info.group)
    }
}
