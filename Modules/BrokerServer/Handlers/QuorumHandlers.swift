import InterBrokerProtocol
import KafkaProtocol
import Model
import NIOCore

/// DescribeQuorum, AddRaftVoter and RemoveRaftVoter: the cluster's controllers.
///
/// Kafka's requests (KIP-853) in our words: a voter is a controller, the observers are learners.
/// The controller leader answers; brokers pass on.
enum QuorumHandlers {
    private static let topic = "__cluster_metadata"

    /// Lets a controller belong to the controllers.
    ///
    /// A controller that is back without its data replaces its former self, if that no longer runs.
    /// With `timeoutMs` 0 the answer comes at once, and the change goes on in the background.
    static func add(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try AddRaftVoterRequest(reading: &reader, version: request.version)
        guard request.allowsOrRefuses(.alter, as: AddRaftVoterResponse.self) else { return }
        let answer = { (code: Int16, message: String?) in
            var response = AddRaftVoterResponse()
            response.errorCode = code
            response.errorMessage = message
            request.answer { response.write(to: &$0, version: request.version) }
        }
        guard isOurs(body.clusterId, broker) else {
            return answer(KafkaError.inconsistentClusterID.rawValue, "this is another cluster")
        }
        guard body.voterId > 0, let listener = body.listeners.first, !listener.host.isEmpty,
            listener.port > 0
        else {
            return answer(
                KafkaError.invalidRequest.rawValue,
                "a controller has a number above 0 and a listener with host and port"
            )
        }
        let address = Address(host: listener.host, port: Int(listener.port))
        let add = AddControllerRequest(
            id: ControllerID(body.voterId),
            directoryID: directory(body.voterDirectoryId),
            address: address.description,
            timeoutMs: body.timeoutMs
        )
        change(add, broker, request, waits: body.timeoutMs > 0, answer)
    }

    /// Lets a controller go; waits until it is gone.
    static func remove(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try RemoveRaftVoterRequest(reading: &reader, version: request.version)
        guard request.allowsOrRefuses(.alter, as: RemoveRaftVoterResponse.self) else { return }
        let answer = { (code: Int16, message: String?) in
            var response = RemoveRaftVoterResponse()
            response.errorCode = code
            response.errorMessage = message
            request.answer { response.write(to: &$0, version: request.version) }
        }
        guard isOurs(body.clusterId, broker) else {
            return answer(KafkaError.inconsistentClusterID.rawValue, "this is another cluster")
        }
        let remove = RemoveControllerRequest(
            id: ControllerID(body.voterId),
            directoryID: directory(body.voterDirectoryId),
            timeoutMs: removalMs
        )
        change(remove, broker, request, waits: true, answer)
    }

    /// The request itself says no time; 10 s, within the time of clients.
    private static let removalMs: Int32 = 10_000

    private static func change<Request: InterBrokerRequest>(
        _ change: Request,
        _ broker: Broker,
        _ request: KafkaRequest,
        waits: Bool,
        _ answer: @escaping (Int16, String?) -> Void
    ) where Request.Response == ControllerChangeResponse {
        guard let controllers = broker.controllers else {
            return answer(
                KafkaError.requestTimedOut.rawValue,
                "this broker has no controllers"
            )
        }
        controllers.ask(change, for: request.requester) { result in
            switch result {
            case .failure(let refusal):
                answer(KafkaError.requestTimedOut.rawValue, refusal.description)
            case .success(let response) where response.errorCode != 0:
                answer(response.errorCode, response.message)
            case .success(let response) where waits && !response.isFinished:
                answer(
                    KafkaError.requestTimedOut.rawValue,
                    "the change is under way and goes on by itself"
                )
            case .success: answer(0, nil)
            }
        }
    }

    private static func isOurs(_ cluster: String?, _ broker: Broker) -> Bool {
        cluster == nil || broker.clusterID.map { cluster == $0.description } ?? true
    }

    private static func directory(_ id: UniqueID) -> DirectoryID? {
        id == .zero ? nil : DirectoryID(id)
    }
}

// MARK: Description

extension QuorumHandlers {
    /// Says who the controllers are; their log's offsets are Raft's indices.
    static func describe(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try DescribeQuorumRequest(reading: &reader, version: request.version)
        guard request.allowsOrRefuses(.describe, as: DescribeQuorumResponse.self) else { return }
        let name = body.topics.first?.topicName ?? ""
        let partitions = body.topics.first?.partitions.map(\.partitionIndex) ?? []
        let answer = { (response: DescribeQuorumResponse) in
            request.answer { response.write(to: &$0, version: request.version) }
        }
        guard body.topics.count == 1, partitions.count == 1, name != topic || partitions == [0]
        else { return answer(failure(.invalidRequest, "ask for one partition of one topic")) }
        guard let controllers = broker.controllers else {
            return answer(failure(.requestTimedOut, "this broker has no controllers"))
        }
        guard name == topic else {
            return describeCopies(of: name, partitions[0], controllers, request.requester, answer)
        }
        // Releases would put tags into every answer, and some clients cannot skip tags.
        let isOwnClient = request.connection.softwareName == "martlet"
        let withSettings =
            isOwnClient && request.access.operations(on: .cluster).contains(.describeConfigs)
        controllers.ask(DescribeControllersRequest(), for: request.requester) { result in
            switch result {
            case .failure(let refusal):
                answer(failure(.requestTimedOut, refusal.description))
            case .success(let quorum):
                answer(describe(quorum, withReleases: isOwnClient, withSettings: withSettings))
            }
        }
    }

    /// Says what the copies of a client's partition hold; their offsets are Kafka's.
    private static func describeCopies(
        of topic: String,
        _ partition: Int32,
        _ controllers: any ControllerAccess,
        _ requester: Requester,
        _ answer: @escaping (DescribeQuorumResponse) -> Void
    ) {
        let question = RecoverPartitionRequest(
            topicName: topic,
            partitionID: PartitionID(partition),
            recovers: false
        )
        controllers.ask(question, for: requester) { result in
            switch result {
            case .failure(let refusal): answer(failure(.requestTimedOut, refusal.description))
            case .success(let response) where response.errorCode != 0:
                let error = KafkaError(code: response.errorCode)
                answer(failure(error, response.message))
            case .success(let response): answer(describe(topic, partition, response.copies))
            }
        }
    }

    /// The offset below which a recovery keeps all records.
    ///
    /// Suspect copies are named only if one of them is taken: then its hole counts, whatever the
    /// sound ones have. A copy out of a backup that is longer than a voter has records of its own,
    /// and nobody knows from where on.
    static func completeEnd(of answers: [PartitionCopy]) -> Offset {
        let copies = answers.compactMap(\.state)
        let voted = copies.filter { $0.isVoter == true }.map(\.endOffset).max() ?? 0
        let hasTwoHistories = answers.contains { copy in
            guard let own = copy.state, own.isVoter == false else { return false }
            return own.voterLists == [[copy.node]] && voted > 0 && own.endOffset > voted
        }
        guard !hasTwoHistories else { return 0 }
        let suspects = copies.filter { $0.isVerified == false }
        return suspects.map(\.highWatermark).min() ?? copies.map(\.highWatermark).max() ?? 0
    }

    /// The leader and its voters, if it says that these stay as they are for now.
    private static func steadyVoters(
        among copies: [PartitionCopy]
    ) -> (leader: NodeID, voters: [NodeID])? {
        // One that another has followed may not know it yet.
        let term = copies.compactMap(\.state?.term).max()
        for copy in copies where copy.state?.term == term {
            guard let voters = copy.state?.steadyVoters,
                voters.allSatisfy({ voter in copies.contains { $0.node == voter } })
            else { continue }
            return (copy.node, voters)
        }
        return nil
    }

    /// Names a leader only if that vouches for the voters: the copies that are not observers.
    static func describe(
        _ name: String,
        _ number: Int32,
        _ copies: [PartitionCopy]
    ) -> DescribeQuorumResponse {
        typealias Topic = DescribeQuorumResponse.TopicData
        var partition = Topic.PartitionData()
        partition.partitionIndex = number
        let steady = steadyVoters(among: copies)
        partition.leaderId = steady?.leader.owner ?? -1
        partition.highWatermark = completeEnd(of: copies).rawValue
        partition.leaderEpoch = copies.compactMap(\.state?.lastTerm.leaderEpoch).max() ?? 0
        partition.currentVoters = copies.map { copy in
            var state = Topic.PartitionData.ReplicaState()
            state.replicaId = copy.node.owner
            state.logEndOffset = copy.state?.endOffset.rawValue ?? -1
            // Kafka tells when a replica was last heard; here it is known only whether just now.
            state.lastFetchTimestamp = copy.state == nil ? -1 : 0
            state.refusal = copy.refusal ?? ""
            return state
        }
        // Learners stand in both lists: `martlet topic recover` looks for all copies in the first.
        let learners = copies.filter { copy in
            guard let steady else { return copy.state?.isVoter == false }
            return !steady.voters.contains(copy.node)
        }
        partition.observers = learners.map { copy in
            var state = Topic.PartitionData.ObserverState()
            state.replicaId = copy.node.owner
            state.logEndOffset = copy.state?.endOffset.rawValue ?? -1
            return state
        }
        var topic = Topic()
        topic.topicName = name
        topic.partitions = [partition]
        var response = DescribeQuorumResponse()
        response.topics = [topic]
        return response
    }

    private static func failure(_ error: KafkaError, _ message: String) -> DescribeQuorumResponse {
        var response = DescribeQuorumResponse()
        response.errorCode = error.rawValue
        response.errorMessage = message
        return response
    }

    private static func describe(
        _ quorum: DescribeControllersResponse,
        withReleases: Bool,
        withSettings: Bool
    ) -> DescribeQuorumResponse {
        typealias Topic = DescribeQuorumResponse.TopicData
        var partition = Topic.PartitionData()
        partition.leaderId = quorum.leaderID.rawValue
        partition.leaderEpoch = Int32(clamping: quorum.epoch.rawValue)
        partition.highWatermark = Int64(clamping: quorum.committed.rawValue)
        // Kafka tells when a replica was last heard; here it is known only whether lately.
        let now = quorum.unixMilliseconds
        var response = DescribeQuorumResponse()
        for controller in quorum.controllers {
            let directory = controller.directoryID?.id ?? .zero
            let end = Int64(clamping: controller.match.rawValue)
            let heard = controller.isActive ? now : -1
            let caughtUp = controller.match >= quorum.committed ? heard : -1
            if controller.isVoter {
                var state = Topic.PartitionData.ReplicaState()
                state.replicaId = controller.node.owner
                state.replicaDirectoryId = directory
                state.logEndOffset = end
                state.lastFetchTimestamp = heard
                state.lastCaughtUpTimestamp = caughtUp
                state.refusal = controller.refusal ?? ""
                partition.currentVoters.append(state)
            } else {
                var state = Topic.PartitionData.ObserverState()
                state.replicaId = controller.node.owner
                state.replicaDirectoryId = directory
                state.logEndOffset = end
                state.lastFetchTimestamp = heard
                state.lastCaughtUpTimestamp = caughtUp
                partition.observers.append(state)
            }
            response.nodes.removeAll { $0.nodeId == controller.node.owner }
            guard var one = node(controller) else { continue }
            if withReleases { one.release = controller.release ?? "" }
            if withSettings { one.settings = settings(of: controller) }
            response.nodes.append(one)
        }
        response.troubles = (quorum.troubles ?? []).map { trouble in
            var one = DescribeQuorumResponse.Trouble()
            (one.what, one.advice) = (trouble.what, trouble.advice)
            return one
        }
        var topic = Topic()
        topic.topicName = Self.topic
        topic.partitions = [partition]
        response.topics = [topic]
        return response
    }

    private static func settings(
        of controller: ControllerDescription
    ) -> [DescribeQuorumResponse.Node.Setting] {
        (controller.settings ?? [:]).map { name, value in
            var setting = DescribeQuorumResponse.Node.Setting()
            (setting.name, setting.value) = (name, value)
            return setting
        }
    }

    private static func node(_ controller: ControllerDescription) -> DescribeQuorumResponse.Node? {
        guard let address = Address(controller.address) else { return nil }
        var listener = DescribeQuorumResponse.Node.Listener()
        listener.name = "CONTROLLER"
        listener.host = address.host
        listener.port = UInt16(clamping: address.port)
        var node = DescribeQuorumResponse.Node()
        node.nodeId = controller.node.owner
        node.listeners = [listener]
        return node
    }
}
