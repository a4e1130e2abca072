public import Model

/// A broker as the cluster knows it.
public struct BrokerInfo: Codable, Equatable, Sendable {
    /// Its number.
    public var id: BrokerID
    /// How often it has registered; at least 1.
    public var incarnation: UInt32
    /// The version of its last registration, which is Kafka's broker epoch.
    public var registrationEpoch: MetadataVersion
    /// The session: one run of its process.
    ///
    /// Messages of earlier sessions are refused.
    public var session: SessionID
    /// The id of its first data directory; a different one than before means that the disk was
    /// lost.
    public var directoryID: DirectoryID
    /// The host for Kafka clients.
    public var clientHost: String
    /// The port for Kafka clients.
    public var clientPort: Int32
    /// The address for other daemons: `host:port`.
    public var peerAddress: String
    /// Its rack, if the settings name one.
    public var rack: String?
    /// Whether it was heard recently.
    public var isOnline: Bool
    /// How far the log of its first data directory has come at least; nil if unknown.
    ///
    /// If a directory has less, it is an older copy.
    public var logReached: UInt64?
    /// The same for its earlier data directories, the last one at the end; nil if unknown.
    public var formerLogs: [DirectoryLog]?
    /// Its further data directories, in the order of its settings; nil if it has only one.
    public var moreDirectories: [DirectoryLog]?
    /// The data directories that it has had and could not open when it started; nil if there are
    /// none.
    ///
    /// They may come back. Until then their replicas count as lost.
    public var missingDirectories: [DirectoryID]?
    /// Its listeners for Kafka clients; nil if it has only the usual one, or is of an older
    /// release.
    public var listeners: [ListenerAddress]?
    /// Its data directories that were full when it last told; nil if there are none.
    ///
    /// They get new replicas only if it has no other. A broker goes on naming one that was full
    /// while another has far more room.
    public var fullDirectories: [DirectoryID]?

    private enum CodingKeys: String, CodingKey {
        case id
        case incarnation
        case registrationEpoch = "registration_epoch"
        case session
        case directoryID = "directory_id"
        case clientHost = "client_host"
        case clientPort = "client_port"
        case peerAddress = "peer_address"
        case rack
        case isOnline = "online"
        case logReached = "log_reached"
        case formerLogs = "former_logs"
        case moreDirectories = "more_directories"
        case missingDirectories = "missing_directories"
        case listeners
        case fullDirectories = "full_directories"
    }

    /// Where clients of the listener with this name reach it; nil if it has no such listener.
    public func clientAddress(at listener: String) -> Address? {
        if let listeners { return listeners.first { $0.name == listener }?.address }
        guard listener == ListenerAddress.usualName else { return nil }
        return Address(host: clientHost, port: Int(clientPort))
    }

    /// The ids of all data directories that it has now, in the order of its settings.
    public var directories: [DirectoryID] {
        [directoryID] + (moreDirectories ?? []).map(\.directoryID)
    }

    /// Whether it has this data directory now.
    public func has(_ directory: DirectoryID) -> Bool {
        directory == directoryID
            || moreDirectories?.contains { $0.directoryID == directory } == true
    }

    /// Whether this data directory may come back: the broker has had it, and could not open it.
    public func misses(_ directory: DirectoryID) -> Bool {
        missingDirectories?.contains(directory) == true
    }

    /// Takes these data directories for the full ones, as far as it has them now.
    mutating func setFull(_ reported: [DirectoryID]) {
        let full = directories.filter { reported.contains($0) }
        fullDirectories = full.isEmpty ? nil : full
    }

    /// How far the log of a data directory of this broker has come at least; nil if unknown.
    public func logReached(of directory: DirectoryID) -> UInt64? {
        if directory == directoryID { return logReached }
        return ((formerLogs ?? []) + (moreDirectories ?? []))
            .last { $0.directoryID == directory }?.reached
    }

    /// The log positions to keep when this broker registers with these directories.
    func logs(besides directories: [DirectoryID]) -> [DirectoryLog]? {
        var logs = (formerLogs ?? []) + (moreDirectories ?? [])
        if let logReached {
            logs.append(DirectoryLog(directoryID: directoryID, reached: logReached))
        }
        logs.removeAll { directories.contains($0.directoryID) }
        return logs.isEmpty ? nil : Array(logs.suffix(Self.formerLogsMax))
    }

    private static let formerLogsMax = 16
}

/// How far the log of a data directory has come.
public struct DirectoryLog: Codable, Equatable, Sendable {
    /// The directory.
    public var directoryID: DirectoryID
    /// A number that never falls; see ``BrokerInfo/logReached``.
    public var reached: UInt64

    /// Describes a directory.
    public init(directoryID: DirectoryID, reached: UInt64) {
        self.directoryID = directoryID
        self.reached = reached
    }

    private enum CodingKeys: String, CodingKey {
        case directoryID = "directory_id"
        case reached
    }
}

/// A broker's description of itself when it registers.
public struct BrokerRegistration: Codable, Equatable, Sendable {
    /// Its number.
    public var id: BrokerID
    /// The session: one run of its process.
    public var session: SessionID
    /// The id of its first data directory.
    public var directoryID: DirectoryID
    /// The host for Kafka clients.
    public var clientHost: String
    /// The port for Kafka clients.
    public var clientPort: Int32
    /// The address for other daemons: `host:port`.
    public var peerAddress: String
    /// Its rack, if it has one.
    public var rack: String?
    /// How far the log of the directory has come; nil below `FeatureLevel.logAges`.
    public var logReached: UInt64?
    /// Its further data directories; nil without any, and below `FeatureLevel.dataDirectories`.
    public var moreDirectories: [DirectoryLog]?
    /// The data directories that it has had and could not open; nil without any, and below
    /// `FeatureLevel.dataDirectories`.
    public var missingDirectories: [DirectoryID]?
    /// Its listeners for Kafka clients; nil if it has only the usual one, and below
    /// `FeatureLevel.clientListeners`.
    public var listeners: [ListenerAddress]?

    /// Describes a broker.
    public init(
        id: BrokerID,
        session: SessionID,
        directoryID: DirectoryID,
        clientHost: String,
        clientPort: Int32,
        peerAddress: String,
        rack: String? = nil,
        logReached: UInt64? = nil,
        moreDirectories: [DirectoryLog]? = nil,
        missingDirectories: [DirectoryID]? = nil,
        listeners: [ListenerAddress]? = nil
    ) {
        self.id = id
        self.session = session
        self.directoryID = directoryID
        self.clientHost = clientHost
        self.clientPort = clientPort
        self.peerAddress = peerAddress
        self.rack = rack
        self.logReached = logReached
        self.moreDirectories = moreDirectories
        self.missingDirectories = missingDirectories
        self.listeners = listeners
    }

    private enum CodingKeys: String, CodingKey {
        case id
        case session
        case directoryID = "directory_id"
        case clientHost = "client_host"
        case clientPort = "client_port"
        case peerAddress = "peer_address"
        case rack
        case logReached = "log_reached"
        case moreDirectories = "more_directories"
        case missingDirectories = "missing_directories"
        case listeners
    }

    /// The ids of all its data directories.
    public var directories: [DirectoryID] {
        [directoryID] + (moreDirectories ?? []).map(\.directoryID)
    }

    /// Whether the cluster already knows exactly this.
    ///
    /// The log positions are not compared, because they rise all the time.
    public func isSame(as broker: BrokerInfo) -> Bool {
        broker.session == session && broker.directories == directories
            && broker.missingDirectories == missingDirectories
            && broker.clientHost == clientHost && broker.clientPort == clientPort
            && broker.peerAddress == peerAddress && broker.rack == rack
            && broker.listeners == listeners
    }
}
