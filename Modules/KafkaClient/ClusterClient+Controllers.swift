import KafkaProtocol
public import Model
public import NIOCore
import Synchronization

// The cluster's controllers: who they are, who is to come and who is to go.
extension ClusterClient {
    /// Asks who the controllers are.
    ///
    /// - Parameters:
    ///   - patiently: whether to ask again while they have no leader.
    ///   - address: the broker that passes the question on; any if nil.
    ///   - timeout: how long an answer may take, if that is less than for other requests.
    public func describeControllers(
        patiently: Bool = true,
        through address: Address? = nil,
        timeout: TimeAmount? = nil
    ) async throws(KafkaClientError) -> QuorumDescription {
        typealias Topic = DescribeQuorumRequest.TopicData
        var partition = Topic.PartitionData()
        partition.partitionIndex = 0
        var topic = Topic()
        topic.topicName = "__cluster_metadata"
        topic.partitions = [partition]
        var request = DescribeQuorumRequest()
        request.topics = [topic]
        let response: DescribeQuorumResponse = try await askBroker(
            .describeQuorum,
            request,
            patiently: patiently,
            through: address,
            timeout: timeout.map { min($0, options.requestTimeout) }
        ) { ($0.errorCode, $0.errorMessage) }
        guard let quorum = QuorumDescription(response) else {
            throw .badAnswer(address: "a broker", reason: "no quorum in its description")
        }
        return quorum
    }

    /// Lets a controller belong to the controllers, or finds that it does.
    ///
    /// Returns when that is decided; filling it takes its time.
    public func addController(
        _ id: Int32,
        at address: Address
    ) async throws(KafkaClientError) {
        var listener = AddRaftVoterRequest.Listener()
        listener.name = "CONTROLLER"
        listener.host = address.host
        listener.port = UInt16(clamping: address.port)
        var request = AddRaftVoterRequest()
        request.voterId = id
        request.listeners = [listener]
        let _: AddRaftVoterResponse = try await askBroker(.addRaftVoter, request, changes: true) {
            ($0.errorCode, $0.errorMessage)
        }
    }

    /// Lets a controller go, or finds that it is gone.
    public func removeController(_ id: Int32) async throws(KafkaClientError) {
        var request = RemoveRaftVoterRequest()
        request.voterId = id
        let _: RemoveRaftVoterResponse = try await askBroker(
            .removeRaftVoter,
            request,
            changes: true
        ) {
            ($0.errorCode, $0.errorMessage)
        }
    }

    /// Asks the broker at `address`, or any broker.
    ///
    /// With `patiently`, the request is repeated after an error that may pass. With `changes`, a
    /// request that ends without an outcome counts for ``mayHaveChangedUnseen()``.
    func askBroker<Request: KafkaMessage, Response: KafkaMessage>(
        _ api: ApiKey,
        _ request: Request,
        changes: Bool = false,
        patiently: Bool = true,
        through address: Address? = nil,
        timeout: TimeAmount? = nil,
        error: @escaping @Sendable (Response) -> (code: Int16, message: String?)
    ) async throws(KafkaClientError) -> Response {
        let isUnsure = Mutex(false)
        let body: @Sendable (ClientCore, @escaping ClientCore.Completion<Response>) -> Void = {
            core,
            done in
            core.connection(to: address) { result in
                switch result {
                case .failure(let error): done(.failure(error))
                case .success(let connection):
                    core.call(api, request, over: connection, timeout: timeout) {
                        (result: Result<Response, KafkaClientError>) in
                        let outcome = try? result.map(error).get().code
                        if outcome == nil || outcome == KafkaError.requestTimedOut.rawValue {
                            isUnsure.withLock { $0 = true }
                        }
                        done(
                            result.flatMap { response in
                                let (code, message) = error(response)
                                let failure = KafkaClientError(code: code, message: message)
                                return failure.map { .failure($0) } ?? .success(response)
                            }
                        )
                    }
                }
            }
        }
        do {
            return patiently ? try await retrying(body) : try await once(body)
        } catch let failure {
            if changes, failure.isRetriable, isUnsure.withLock({ $0 }) {
                await noteChange(codes: [KafkaError.requestTimedOut.rawValue])
            }
            throw failure
        }
    }
}

extension QuorumDescription {
    /// Converts an answer; nil if it is empty.
    init?(_ response: DescribeQuorumResponse) {
        guard let partition = response.topics.first?.partitions.first else { return nil }
        var addresses: [Int32: Address] = [:]
        var releases: [Int32: String] = [:]
        for node in response.nodes {
            if !node.release.isEmpty { releases[node.nodeId] = node.release }
            guard let listener = node.listeners.first else { continue }
            addresses[node.nodeId] = Address(host: listener.host, port: Int(listener.port))
        }
        leader = partition.leaderId
        epoch = partition.leaderEpoch
        committed = partition.highWatermark
        let voters = partition.currentVoters.map {
            ControllerDescription(
                id: $0.replicaId,
                address: addresses[$0.replicaId],
                isVoter: true,
                isActive: $0.lastFetchTimestamp >= 0 || $0.replicaId == partition.leaderId,
                end: $0.logEndOffset,
                takesConnections: $0.refusal.isEmpty,
                release: releases[$0.replicaId]
            )
        }
        let learners = partition.observers.map {
            ControllerDescription(
                id: $0.replicaId,
                address: addresses[$0.replicaId],
                isVoter: false,
                isActive: $0.lastFetchTimestamp >= 0,
                end: $0.logEndOffset,
                release: releases[$0.replicaId]
            )
        }
        controllers = voters.sorted { $0.id < $1.id } + learners.sorted { $0.id < $1.id }
        troubles = response.troubles.map { DaemonTrouble(what: $0.what, advice: $0.advice) }
        for node in response.nodes {
            for one in node.settings { settings[node.nodeId, default: [:]][one.name] = one.value }
        }
    }
}
