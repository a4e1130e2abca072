public import Console
public import KafkaClient
public import Model
public import Security

/// What the page has to know of the broker that serves it.
public struct PageOptions: Sendable {
    /// How the page reaches the cluster.
    public struct Listener: Sendable {
        /// The listener for Kafka clients that it connects to.
        public var address: Address
        /// How clients log in there; none if nobody does.
        public var mechanisms: [SaslMechanism] = []
        /// How connections are encrypted; called on the page's thread, and may read files.
        public var tls: @Sendable () throws -> ClientTLS? = { nil }

        /// Describes a listener without TLS and logins.
        public init(address: Address) { self.address = address }
    }

    /// Who may write messages on the page.
    public enum Writers: String, Encodable, Sendable {
        /// Nobody.
        case nobody
        /// Every visitor.
        case everybody
        /// Those who have the right to write to the topic.
        case entitled
    }

    /// The broker's number.
    public var broker: Int32
    /// Nil if there is no listener that the page can use.
    public var listener: Listener?
    /// Who may write messages.
    public var writers = Writers.nobody
    /// From where other machines may visit.
    public var networks: [IPNetwork] = []
    /// The names that may stand in a Host header besides `localhost` and IP addresses; lower case.
    public var hosts: Set<String> = []
    /// The claim of a token that names its user.
    public var principalClaim = "sub"
    /// How the broker itself is; must not block.
    public var health: @Sendable () -> HealthReport
    /// The access rules that count for a user; nil asks for those of all users.
    public var rules: @Sendable (Principal?) async throws -> [AccessRule] = { _ in [] }
    /// What the cluster keeps of a user's password; sessions end when it changes.
    public var credentials: @Sendable (String) async throws -> [ScramCredential] = { _ in [] }
    /// Tells the audit of a refused login: the user, the mechanism, and the visitor's address.
    public var loginRefused: @Sendable (String?, SaslMechanism, String) -> Void = { _, _, _ in }

    /// Describes a page that only this machine may visit, and where nobody writes.
    public init(broker: Int32, listener: Listener?, health: @escaping @Sendable () -> HealthReport)
    {
        self.broker = broker
        self.listener = listener
        self.health = health
    }
}
