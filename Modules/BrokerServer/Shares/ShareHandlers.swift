import KafkaProtocol
import Metadata
import Model
import NIOCore

/// ShareFetch and ShareAcknowledge: how members of share groups get records, and say what has
/// become of them (KIP-932).
enum ShareHandlers {
    /// More records are not locked for one fetch: their acknowledgements must fit into a request.
    private static let recordsMax: Int32 = 5_000

    static func fetch(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try ShareFetchRequest(reading: &reader, version: request.version)
        let epoch = body.shareSessionEpoch
        let named = body.topics.flatMap { topic in
            topic.partitions.map {
                (
                    SharePlace(topic: topic.topicId, partition: $0.partitionIndex),
                    $0.acknowledgementBatches
                )
            }
        }
        let forgotten = body.forgottenTopicsData.flatMap { topic in
            topic.partitions.map { SharePlace(topic: topic.topicId, partition: $0) }
        }
        let session: ShareSession
        var added = Set(named.map(\.0))
        do throws(KafkaError) {
            guard (0...1).contains(body.shareAcquireMode),
                !hasRepetition(named.filter { !$0.1.isEmpty }.map(\.0)),
                epoch != 0 || named.allSatisfy({ $0.1.isEmpty })
            else { throw .invalidRequest }
            session = try self.session(body.groupId, body.memberId, epoch, request)
            if !added.isEmpty { added.subtract(session.places) }
            guard epoch == -1 || session.change(adding: named.map(\.0), forgetting: forgotten)
            else {
                broker.shard.shares.sessions[ObjectIdentifier(request.connection)] = nil
                throw .shareSessionLimitReached
            }
        } catch { return request.refuse(error, as: ShareFetchResponse.self) }
        let exchange = ShareExchange(request, session, answer: answerFetch)
        for (place, batches) in named {
            let said = batches.map { ($0.firstOffset, $0.lastOffset, $0.acknowledgeTypes) }
            exchange.acknowledge(acknowledgements(said, mayRenew: body.isRenewAck), in: place)
        }
        if epoch == -1 {
            exchange.releaseAll(in: session.places)
        } else if !body.isRenewAck, body.maxRecords > 0, body.maxBytes > 0 {
            let wish = ShareWish(
                group: session.group,
                holder: session.holder,
                recordsMax: Int64(min(body.maxRecords, recordsMax)),
                bytesMax: Int(body.maxBytes),
                isExact: body.shareAcquireMode == 1
            )
            PendingShareFetch(exchange, wish, wait: .milliseconds(Int64(body.maxWaitMs))).start()
        }
        if epoch != -1 { exchange.beginGroup(in: added) }
        exchange.end()
    }

    static func acknowledge(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try ShareAcknowledgeRequest(reading: &reader, version: request.version)
        let epoch = body.shareSessionEpoch
        let session: ShareSession
        let places = body.topics.flatMap { topic in
            topic.partitions.map { SharePlace(topic: topic.topicId, partition: $0.partitionIndex) }
        }
        do throws(KafkaError) {
            guard !hasRepetition(places) else { throw .invalidRequest }
            session = try self.session(body.groupId, body.memberId, epoch, request)
        } catch {
            if error == .shareSessionNotFound { return acknowledgeElsewhere(body, request, broker) }
            return request.refuse(error, as: ShareAcknowledgeResponse.self)
        }
        carryOut(body, request, session, session.places)
    }

    /// Takes acknowledgements for the session of another connection: franz-go has one for fetches.
    private static func acknowledgeElsewhere(
        _ body: ShareAcknowledgeRequest,
        _ request: KafkaRequest,
        _ broker: Broker
    ) {
        // It only names the member: the real one may live on another event loop.
        let standIn = ShareSession(
            group: body.groupId ?? "",
            member: body.memberId ?? "",
            user: request.connection.principal,
            broker
        )
        standIn.advanceElsewhere(past: body.shareSessionEpoch, broker) { result in
            switch result {
            case .success(let places): carryOut(body, request, standIn, places)
            case .failure(let error): request.refuse(error, as: ShareAcknowledgeResponse.self)
            }
        }
    }

    /// Takes the acknowledgements of a session that has the partitions `places`.
    private static func carryOut(
        _ body: ShareAcknowledgeRequest,
        _ request: KafkaRequest,
        _ session: ShareSession,
        _ places: [SharePlace]
    ) {
        // Answers keep their order, so this one would wait as long as a fetch before it.
        request.connection.parkedFetch?.hurry()
        let exchange = ShareExchange(request, session, answer: answerAcknowledge)
        for topic in body.topics {
            for partition in topic.partitions {
                let said = partition.acknowledgementBatches.map {
                    ($0.firstOffset, $0.lastOffset, $0.acknowledgeTypes)
                }
                exchange.acknowledge(
                    acknowledgements(said, mayRenew: body.isRenewAck),
                    in: SharePlace(topic: topic.topicId, partition: partition.partitionIndex)
                )
            }
        }
        if body.shareSessionEpoch == -1 { exchange.releaseAll(in: places) }
        exchange.end()
    }

    /// Whether a partition is named twice: each time could cost a pass over all its open records.
    private static func hasRepetition(_ places: [SharePlace]) -> Bool {
        places.count > 1 && Set(places).count < places.count
    }

    /// The session of a request, if the client may have one.
    private static func session(
        _ group: String?,
        _ member: String?,
        _ epoch: Int32,
        _ request: KafkaRequest
    ) throws(KafkaError) -> ShareSession {
        guard request.allows(.read, .group(group ?? "")) else { throw .groupAuthorizationFailed }
        guard request.connection.broker.metadata.featureLevel >= FeatureLevel.shareGroups else {
            throw .unsupportedVersion
        }
        guard let group, ShareTable.isGroupName(group) else { throw .invalidGroupID }
        let lengths = 1...ShareTable.nameBytesMax
        guard let member, lengths.contains(member.utf8.count) else { throw .invalidRequest }
        guard epoch != 0 || request.api == .shareFetch else { throw .invalidShareSessionEpoch }
        return try ShareSession.find(group: group, member: member, epoch: epoch, request.connection)
    }

    /// What a member says of one partition: each batch has one type, or one for each offset.
    static func acknowledgements(
        _ batches: [(first: Int64, last: Int64, types: [Int8])],
        mayRenew: Bool
    ) -> Result<[ShareAcknowledgement], KafkaError> {
        var all: [ShareAcknowledgement] = []
        for (first, last, types) in batches {
            guard first > all.last?.last ?? -1, first <= last, !types.isEmpty,
                types.count == 1 || Int64(types.count - 1) == last - first
            else { return .failure(.invalidRequest) }
            for (place, type) in types.enumerated() {
                guard let verdict = ShareVerdict(rawValue: type), mayRenew || verdict != .renew
                else { return .failure(.invalidRequest) }
                let offset = first + Int64(place)
                let end = types.count == 1 ? last : offset
                if all.last?.verdict == verdict, all.last?.last == offset - 1 {
                    all[all.count - 1].last = end
                } else {
                    all.append(ShareAcknowledgement(first: offset, last: end, verdict: verdict))
                }
            }
        }
        return .success(all)
    }
}

// MARK: Answers

extension ShareFetchResponse: RefusableResponse {}
extension ShareAcknowledgeResponse: RefusableResponse {}

extension ShareHandlers {
    private typealias Fetched = ShareFetchResponse.ShareFetchableTopicResponse
    private typealias Acknowledged = ShareAcknowledgeResponse.ShareAcknowledgeTopicResponse

    private static func answerFetch(_ exchange: ShareExchange) {
        var (response, leaders) = (ShareFetchResponse(), CurrentLeaders())
        response.acquisitionLockTimeoutMs = exchange.handOverLocks()
        response.responses = exchange.topics.map { id, outcomes in
            var topic = Fetched()
            topic.topicId = id
            topic.partitions = outcomes.map { outcome in
                var partition = Fetched.PartitionData()
                partition.partitionIndex = outcome.place.partition
                partition.errorCode = outcome.find.error.rawValue
                partition.errorMessage = outcome.find.message
                partition.acknowledgeErrorCode = outcome.acknowledgeError.rawValue
                let leader = exchange.leader(after: outcome, &leaders)
                partition.currentLeader.leaderId = leader?.broker.rawValue ?? -1
                partition.currentLeader.leaderEpoch = leader?.epoch ?? -1
                partition.records = outcome.find.records
                partition.acquiredRecords = outcome.find.locked.map { run in
                    var acquired = Fetched.PartitionData.AcquiredRecords()
                    (acquired.firstOffset, acquired.lastOffset) = (run.first, run.last)
                    acquired.deliveryCount = run.deliveries
                    return acquired
                }
                exchange.broker.metrics.fetched(bytes: outcome.find.records.readableBytes)
                return partition
            }
            return topic
        }
        response.nodeEndpoints = leaders.brokers.map { info, address in
            var node = ShareFetchResponse.NodeEndpoint()
            (node.nodeId, node.rack) = (info.id.rawValue, info.rack)
            (node.host, node.port) = (address.host, Int32(address.port))
            return node
        }
        let request = exchange.request
        var writer = FetchResponseWriter(writer: request.startResponse(), version: request.version)
        writer.write(shareFetch: response)
        request.answer(writer.finish())
    }

    private static func answerAcknowledge(_ exchange: ShareExchange) {
        var (response, leaders) = (ShareAcknowledgeResponse(), CurrentLeaders())
        response.acquisitionLockTimeoutMs = exchange.lockMilliseconds
        response.responses = exchange.topics.map { id, outcomes in
            var topic = Acknowledged()
            topic.topicId = id
            topic.partitions = outcomes.map { outcome in
                var partition = Acknowledged.PartitionData()
                partition.partitionIndex = outcome.place.partition
                partition.errorCode = outcome.acknowledgeError.rawValue
                let leader = exchange.leader(after: outcome, &leaders)
                partition.currentLeader.leaderId = leader?.broker.rawValue ?? -1
                partition.currentLeader.leaderEpoch = leader?.epoch ?? -1
                return partition
            }
            return topic
        }
        response.nodeEndpoints = leaders.brokers.map { info, address in
            var node = ShareAcknowledgeResponse.NodeEndpoint()
            (node.nodeId, node.rack) = (info.id.rawValue, info.rack)
            (node.host, node.port) = (address.host, Int32(address.port))
            return node
        }
        exchange.request.answer { response.write(to: &$0, version: exchange.request.version) }
    }
}
