import KafkaProtocol
public import Model
import NIOCore

/// Keeps a producer from writing to a new topic that has the name of the one that is meant.
///
/// A produce request has only the name. So the leader is asked for the id first, unless it has told
/// it a moment ago.
///
/// - Thread: the client's event loop.
final class TopicIDCheck {
    /// For how long an answer counts.
    private static let answerLife = TimeAmount.milliseconds(250)

    private let core: ClientCore
    private let topic: String
    private let id: UniqueID
    private var validUntil: [Address: NIODeadline] = [:]
    private var waiters: [Address: [(KafkaClientError?) -> Void]] = [:]

    init(core: ClientCore, topic: String, id: UniqueID) {
        self.core = core
        self.topic = topic
        self.id = id
    }

    /// Whether a broker has to be asked before it gets a batch.
    func isDue(at address: Address) -> Bool { validUntil[address] ?? .distantPast < .now() }

    /// Lets no earlier answer count.
    func forget() { validUntil = [:] }

    /// Asks a broker, once for all who wait; gives the reason if it must get no batch now.
    func ask(over connection: BrokerConnection, _ done: @escaping (KafkaClientError?) -> Void) {
        let address = connection.address
        waiters[address, default: []].append(done)
        guard waiters[address]?.count == 1 else { return }
        core.call(.metadata, MetadataRequest(describing: [topic]), over: connection) {
            [self] (result: Result<MetadataResponse, KafkaClientError>) in
            let error: KafkaClientError? =
                switch result {
                case .success(let response): obstacle(in: ClusterDescription(response))
                case .failure(let failure): failure
                }
            if error == nil { validUntil[address] = .now() + Self.answerLife }
            for waiter in waiters.removeValue(forKey: address) ?? [] { waiter(error) }
        }
    }

    private func obstacle(in cluster: ClusterDescription) -> KafkaClientError? {
        guard let found = cluster.topics.first else { return .unknownTopic(topic) }
        if found.replaces(id) { return .replaced(topic) }
        // A lasting refusal is left to the answer to the batch.
        guard found.id != id, let error = found.error, error.isRetriable else { return nil }
        return .refused(error, message: nil)
    }
}

extension ClusterClient {
    /// Throws `unknownTopicID` if it is certain that another topic has got the name of this one.
    public func requireSame(topic: String, id: UniqueID) async throws(KafkaClientError) {
        let found = try await describe(topics: [topic]).topics.first
        if found?.replaces(id) == true { throw .replaced(topic) }
    }
}

extension TopicDescription {
    /// Whether this is certainly another topic than the one with that id.
    public func replaces(_ other: UniqueID?) -> Bool {
        guard let other else { return false }
        return id != other && id != .zero && other != .zero
    }
}

extension KafkaClientError {
    /// Says that another topic has the name now.
    public static func replaced(_ topic: String) -> KafkaClientError {
        .refused(.unknownTopicID, message: "topic '\(topic)' was deleted and created again")
    }
}
