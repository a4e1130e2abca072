public import Model

/// What the settings of both daemons have in common.
public protocol DaemonSettings: Equatable, Sendable {
    /// `data_directory`: where the log lives.
    var dataDirectory: String { get set }
    /// `listeners.peer`: where other daemons connect.
    var peerListener: Address { get }
    /// `listeners.http`: where metrics and health are served.
    var httpListener: Address { get }
    /// `advertised.peer`: what other daemons are told to connect to.
    var advertisedPeer: Address { get }
    /// `tls`: the certificate for clients and for HTTP.
    var tls: TLSSettings { get }
    /// Whether any listener needs it.
    var speaksTLS: Bool { get }
    /// Whether any listener asks clients for certificates.
    var asksForCertificates: Bool { get }
    /// `principal_rules`: how the name in a client's certificate becomes that of a user.
    var principalRules: [String] { get }
    /// Who may read metrics and health.
    var http: HTTPSettings { get }
    /// The controllers, and who may be a peer.
    var peers: PeerSettings { get set }
    /// The URI of this daemon in its certificate for others: `martlet://broker/2`.
    var peerURI: String { get }
    /// `stop_wait_ms`: how long a stop waits for others.
    var stopWait: Duration { get }
    /// How the log is laid out.
    var log: LogSettings { get }
    /// `log_level`: the least important level that is written.
    var logLevel: LogLevelSetting { get set }

    /// Who the daemon is, where it listens, and where its data lie.
    var introduction: String { get }
    /// The ports that are open to the network without TLS or users.
    var risks: [NetworkRisk] { get }
    /// Fields of every journal entry that tell this daemon from others of its kind.
    var journalFields: [String: String] { get }

    /// Reads a file.
    ///
    /// - Throws: ``SettingsError`` with every problem found, each naming its line.
    static func load(path: String) throws(SettingsError) -> Self

    /// The keys whose values differ from `old`; values count, not how they are written.
    func keysChanged(since old: Self) -> [String]
}

extension DaemonSettings {
    /// Metrics and health may.
    public var speaksTLS: Bool { http.tls != .off }
    /// Metrics and health may.
    public var asksForCertificates: Bool { http.tls == .mutual }
    /// There are none.
    public var principalRules: [String] { [] }
    /// Metrics and health may be.
    public var risks: [NetworkRisk] { http.risks(at: httpListener) }

    fileprivate var metricsURL: String {
        "\(http.tls == .off ? "http" : "https")://\(httpListener)/metrics"
    }
}

extension BrokerSettings: DaemonSettings {
    /// The first data directory; setting it removes all others.
    public var dataDirectory: String {
        get { dataDirectories[0] }
        set { dataDirectories = [newValue] }
    }

    /// `listeners.peer`: where other daemons connect.
    public var peerListener: Address { listeners.peer }
    /// `listeners.http`: where metrics and health are served.
    public var httpListener: Address { listeners.http }
    /// `advertised.peer`: what other daemons are told to connect to.
    public var advertisedPeer: Address { advertised.peer }

    /// Who the daemon is, where it listens, and where its data lie.
    public var introduction: String {
        let clients = allClientListeners.map(\.text).joined(separator: " and ")
        return "broker \(brokerID), clients on \(clients), peers on \(listeners.peer), "
            + "metrics on \(metricsURL), data in " + dataDirectories.joined(separator: ", ")
    }

    /// The URI of this daemon in its certificate for others.
    public var peerURI: String { peers.tls.identity.uri(role: "broker", id: brokerID.rawValue) }

    /// `MARTLET_BROKER`, the broker's number.
    public var journalFields: [String: String] { ["MARTLET_BROKER": "\(brokerID)"] }
}

extension ControllerSettings: DaemonSettings {
    /// `listeners.peer`: where other daemons connect.
    public var peerListener: Address { listeners.peer }
    /// `listeners.http`: where metrics and health are served.
    public var httpListener: Address { listeners.http }
    /// `advertised.peer`: what other daemons are told to connect to.
    public var advertisedPeer: Address { advertised.peer }

    /// Who the daemon is, where it listens, and where its data lie.
    public var introduction: String {
        "controller \(controllerID), peers on \(listeners.peer), "
            + "metrics on \(metricsURL), data in \(dataDirectory)"
    }

    /// The URI of this daemon in its certificate for others.
    public var peerURI: String {
        peers.tls.identity.uri(role: "controller", id: controllerID.rawValue)
    }

    /// `MARTLET_CONTROLLER`, the controller's number.
    public var journalFields: [String: String] { ["MARTLET_CONTROLLER": "\(controllerID)"] }
}
