public import Model

/// Registers a broker, once in each session.
public struct RegisterBrokerRequest: InterBrokerRequest {
    /// The answer to this request.
    public typealias Response = RegisterBrokerResponse

    /// The number before the frame.
    public static let type = InterBrokerRequestType.registerBroker

    /// The host name for Kafka clients.
    public var clientHost: String
    /// The port for Kafka clients.
    public var clientPort: Int32
    /// The address of its peer listener.
    public var peerAddress: String
    /// The id of its first data directory.
    public var directoryID: DirectoryID
    /// The session: one run of the broker's process.
    public var session: SessionID
    /// Its rack, if the settings name one.
    public var rack: String?
    /// The highest feature level that it knows; nil from releases that know only the first.
    public var featureLevel: Int?
    /// The key that orders to it must carry; nil from releases that need none.
    public var givenKey: OrderKey?
    /// How far the directory's log has come; nil from older releases.
    public var logAge: LogAge?
    /// Its further data directories; nil if it has only one.
    public var moreDirectories: [FurtherDirectory]?
    /// The data directories that it has had and could not open; nil if there are none.
    public var missingDirectories: [DirectoryID]?
    /// Its listeners for Kafka clients; nil if it has only the usual one.
    public var listeners: [ListenerAddress]?

    /// Makes a value from its fields.
    public init(
        clientHost: String,
        clientPort: Int32,
        peerAddress: String,
        directoryID: DirectoryID,
        session: SessionID,
        rack: String? = nil,
        featureLevel: Int? = nil,
        givenKey: OrderKey? = nil,
        logAge: LogAge? = nil,
        moreDirectories: [FurtherDirectory]? = nil,
        missingDirectories: [DirectoryID]? = nil,
        listeners: [ListenerAddress]? = nil
    ) {
        self.clientHost = clientHost
        self.clientPort = clientPort
        self.peerAddress = peerAddress
        self.directoryID = directoryID
        self.session = session
        self.rack = rack
        self.featureLevel = featureLevel
        self.givenKey = givenKey
        self.logAge = logAge
        self.moreDirectories = moreDirectories
        self.missingDirectories = missingDirectories
        self.listeners = listeners
    }

    private enum CodingKeys: String, CodingKey {
        case clientHost = "client_host"
        case clientPort = "client_port"
        case peerAddress = "peer_address"
        case directoryID = "directory_id"
        case session
        case rack
        case featureLevel = "feature_level"
        case givenKey = "given_order_key"
        case logAge = "log_age"
        case moreDirectories = "more_directories"
        case missingDirectories = "missing_directories"
        case listeners
    }

    /// All its data directories with how far their logs have come, as far as it says so.
    public var logAges: [(directory: DirectoryID, age: LogAge)] {
        let first = logAge.map { [(directory: directoryID, age: $0)] } ?? []
        return first + (moreDirectories ?? []).map { ($0.directoryID, $0.logAge) }
    }

    /// The most bytes of a host name; 255, as in the domain name system.
    static let hostBytesMax = 255

    /// The most data directories of a broker, with those that it misses; 64.
    public static let directoriesMax = 64

    /// The most listeners for clients; 16.
    static let listenersMax = 16

    /// Refuses host names that are too long to be looked up or stored, and directories and
    /// listeners that are named twice.
    public func validate() -> Refusal? {
        let peerHost = Address(peerAddress)?.host ?? ""
        if peerHost.utf8.count > Self.hostBytesMax { return .invalidField("peer_address") }
        if clientHost.utf8.count > Self.hostBytesMax { return .invalidField("client_host") }
        let open = [directoryID] + (moreDirectories ?? []).map(\.directoryID)
        let all = open + (missingDirectories ?? [])
        guard all.count <= Self.directoriesMax, Set(all).count == all.count else {
            return .invalidField("more_directories")
        }
        let listeners = listeners ?? []
        let areSound =
            listeners.count <= Self.listenersMax
            && Set(listeners.map(\.name)).count == listeners.count
            && listeners.allSatisfy {
                (1...Self.hostBytesMax).contains($0.host.utf8.count) && $0.name.utf8.count <= 64
                    && (1...65_535).contains($0.port)
            }
        guard areSound else { return .invalidField("listeners") }
        return nil
    }
}

/// A data directory that a broker has besides its first one.
public struct FurtherDirectory: Codable, Equatable, Sendable {
    /// Its id.
    public var directoryID: DirectoryID
    /// How far its log has come.
    public var logAge: LogAge

    /// Makes a value from its fields.
    public init(directoryID: DirectoryID, logAge: LogAge) {
        self.directoryID = directoryID
        self.logAge = logAge
    }

    private enum CodingKeys: String, CodingKey {
        case directoryID = "directory_id"
        case logAge = "log_age"
    }
}

/// The broker is registered.
public struct RegisterBrokerResponse: Codable, Equatable, Sendable {
    /// The cluster that the broker belongs to.
    public var clusterID: ClusterID
    /// The epoch of the leader that answers.
    public var epoch: ControllerEpoch
    /// The version of the metadata with the registration.
    public var metadataVersion: MetadataVersion
    /// Whether the leader's orders carry the broker's key; nil from older releases.
    public var showsKey: Bool?

    /// Makes a value from its fields.
    public init(
        clusterID: ClusterID,
        epoch: ControllerEpoch,
        metadataVersion: MetadataVersion,
        showsKey: Bool? = nil
    ) {
        self.clusterID = clusterID
        self.epoch = epoch
        self.metadataVersion = metadataVersion
        self.showsKey = showsKey
    }

    private enum CodingKeys: String, CodingKey {
        case clusterID = "cluster_id"
        case epoch
        case metadataVersion = "metadata_version"
        case showsKey = "shows_order_key"
    }
}

/// Shows that a broker is alive.
public struct BrokerHeartbeatRequest: InterBrokerRequest {
    /// The answer to this request.
    public typealias Response = BrokerHeartbeatResponse

    /// The number before the frame.
    public static let type = InterBrokerRequestType.brokerHeartbeat

    /// The session: one run of the broker's process.
    public var session: SessionID
    /// The version of the metadata that the broker has.
    public var metadataVersion: MetadataVersion
    /// XXH64 over the sorted (group, node) pairs of its undamaged replicas, in hexadecimal.
    public var digest: String
    /// All its replicas, if the last answer asked for them.
    public var groups: [HostedReplica]?
    /// Whether the broker is about to stop, so that the controllers need not wait for its silence.
    public var isLeaving: Bool?
    /// The highest feature level that it knows; nil from releases that know only the first.
    public var featureLevel: Int?
    /// The key that orders to it must carry; a new leader does not know it yet.
    public var givenKey: OrderKey?
    /// How far the log of its first data directory has come, like `LogAge.reached`; nil from older
    /// releases.
    public var logReached: UInt64?
    /// Its further data directories; nil if it has only one.
    public var moreDirectories: [FurtherDirectory]?
    /// Its listeners for Kafka clients; nil if it has only the usual one, and from older releases.
    public var listeners: [ListenerAddress]?
    /// Its clock, in Unix milliseconds; nil from older releases.
    public var unixMilliseconds: Int64?
    /// True if a write to one of its disks does not return; otherwise nil, as from older releases.
    public var hasHangingWrites: Bool?
    /// True if all its disks are full; otherwise nil, as from older releases.
    public var hasFullDisks: Bool?
    /// Its data directories whose disks are full, or were and still have far less room than
    /// another; nil if there are none, as from older releases.
    public var fullDirectories: [DirectoryID]?
    /// The moving groups that it leads and whose copy there has lost entries; nil if there are
    /// none, as from older releases.
    public var waitingMoves: [RaftGroupID]?
    /// Its data directories that were let in as older copies in this session; nil if there are
    /// none, as from older releases.
    public var acceptedCopies: [DirectoryID]?

    /// Makes a value from its fields.
    public init(
        session: SessionID,
        metadataVersion: MetadataVersion,
        digest: String,
        groups: [HostedReplica]? = nil,
        isLeaving: Bool? = nil,
        featureLevel: Int? = nil,
        givenKey: OrderKey? = nil,
        logReached: UInt64? = nil,
        moreDirectories: [FurtherDirectory]? = nil,
        listeners: [ListenerAddress]? = nil,
        unixMilliseconds: Int64? = nil,
        hasHangingWrites: Bool? = nil,
        hasFullDisks: Bool? = nil,
        fullDirectories: [DirectoryID]? = nil,
        waitingMoves: [RaftGroupID]? = nil,
        acceptedCopies: [DirectoryID]? = nil
    ) {
        self.session = session
        self.metadataVersion = metadataVersion
        self.digest = digest
        self.groups = groups
        self.isLeaving = isLeaving
        self.featureLevel = featureLevel
        self.givenKey = givenKey
        self.logReached = logReached
        self.moreDirectories = moreDirectories
        self.listeners = listeners
        self.unixMilliseconds = unixMilliseconds
        self.hasHangingWrites = hasHangingWrites
        self.hasFullDisks = hasFullDisks
        self.fullDirectories = fullDirectories
        self.waitingMoves = waitingMoves
        self.acceptedCopies = acceptedCopies
    }

    private enum CodingKeys: String, CodingKey {
        case session
        case metadataVersion = "metadata_version"
        case digest
        case groups
        case isLeaving = "leaving"
        case featureLevel = "feature_level"
        case givenKey = "given_order_key"
        case logReached = "log_reached"
        case moreDirectories = "more_directories"
        case listeners
        case unixMilliseconds = "unix_ms"
        case hasHangingWrites = "hanging_writes"
        case hasFullDisks = "full_disks"
        case fullDirectories = "full_directories"
        case waitingMoves = "waiting_moves"
        case acceptedCopies = "accepted_copies"
    }
}

/// A replica that a broker runs.
public struct HostedReplica: Codable, Equatable, Sendable {
    /// The group.
    public var group: RaftGroupID
    /// The replica.
    public var node: NodeID
    /// Whether its data are damaged: then it neither votes nor acknowledges entries.
    public var isSuspect: Bool

    /// Makes a value from its fields.
    public init(group: RaftGroupID, node: NodeID, isSuspect: Bool = false) {
        self.group = group
        self.node = node
        self.isSuspect = isSuspect
    }

    private enum CodingKeys: String, CodingKey {
        case group
        case node
        case isSuspect = "suspect"
    }

    /// Reads the fields; missing ones get their defaults.
    public init(from decoder: any Decoder) throws {
        let fields = try decoder.container(keyedBy: CodingKeys.self)
        group = try fields.decode(RaftGroupID.self, forKey: .group)
        node = try fields.decode(NodeID.self, forKey: .node)
        isSuspect = try fields.decodeIfPresent(Bool.self, forKey: .isSuspect) ?? false
    }

    /// Writes the fields; `suspect` only if it is true, because there are many replicas.
    public func encode(to encoder: any Encoder) throws {
        var fields = encoder.container(keyedBy: CodingKeys.self)
        try fields.encode(group, forKey: .group)
        try fields.encode(node, forKey: .node)
        if isSuspect { try fields.encode(isSuspect, forKey: .isSuspect) }
    }
}

/// The answer to a heartbeat.
public struct BrokerHeartbeatResponse: Codable, Equatable, Sendable {
    /// Whether the next heartbeat must contain all replicas.
    public var wantGroups: Bool
    /// The version of the controller leader's metadata.
    public var metadataVersion: MetadataVersion
    /// Whether the leader's orders carry the broker's key; nil from older releases.
    public var showsKey: Bool?
    /// The leader's clock, in Unix milliseconds; nil from older releases.
    public var unixMilliseconds: Int64?
    /// The time that the clocks of most online brokers have reached, in Unix milliseconds; -1 until
    /// the leader has heard enough of them, nil from older releases.
    public var brokersMilliseconds: Int64?
    /// The time that most of those clocks have not passed; nil if unknown, and from older releases.
    public var brokersLatestMilliseconds: Int64?
    /// True if pushes do not reach the broker, which has to ask who leads; otherwise nil.
    public var missesPushes: Bool?

    /// Makes a value from its fields.
    public init(
        wantGroups: Bool,
        metadataVersion: MetadataVersion,
        showsKey: Bool? = nil,
        unixMilliseconds: Int64? = nil,
        brokersMilliseconds: Int64? = nil,
        brokersLatestMilliseconds: Int64? = nil,
        missesPushes: Bool? = nil
    ) {
        self.wantGroups = wantGroups
        self.metadataVersion = metadataVersion
        self.showsKey = showsKey
        self.unixMilliseconds = unixMilliseconds
        self.brokersMilliseconds = brokersMilliseconds
        self.brokersLatestMilliseconds = brokersLatestMilliseconds
        self.missesPushes = missesPushes
    }

    private enum CodingKeys: String, CodingKey {
        case wantGroups = "want_groups"
        case metadataVersion = "metadata_version"
        case showsKey = "shows_order_key"
        case unixMilliseconds = "unix_ms"
        case brokersMilliseconds = "brokers_unix_ms"
        case brokersLatestMilliseconds = "brokers_latest_unix_ms"
        case missesPushes = "misses_pushes"
    }
}

/// Reports which partitions a broker leads, and how far their reassignments have come.
public struct ReportLeadersRequest: InterBrokerRequest {
    /// The answer to this request.
    public typealias Response = ReportLeadersResponse

    /// The number before the frame.
    public static let type = InterBrokerRequestType.reportLeaders

    /// The session: one run of the broker's process.
    public var session: SessionID
    /// The replicas that lead.
    public var leaders: [LeaderReport]
    /// The members of groups that the broker leads and that have a reassignment in progress.
    public var members: [MembersReport]

    /// Makes a value from its fields.
    public init(session: SessionID, leaders: [LeaderReport], members: [MembersReport] = []) {
        self.session = session
        self.leaders = leaders
        self.members = members
    }

    private enum CodingKeys: String, CodingKey {
        case session
        case leaders
        case members
    }

    /// Reads the fields; missing ones get their defaults.
    public init(from decoder: any Decoder) throws {
        let fields = try decoder.container(keyedBy: CodingKeys.self)
        session = try fields.decode(SessionID.self, forKey: .session)
        leaders = try fields.decode([LeaderReport].self, forKey: .leaders)
        members = try fields.decodeIfPresent([MembersReport].self, forKey: .members) ?? []
    }
}

/// The members that a group has committed; never those of a joint configuration.
public struct MembersReport: Codable, Equatable, Sendable {
    /// The group.
    public var group: RaftGroupID
    /// The version of the target that the group had accepted before.
    public var targetVersion: MetadataVersion
    /// Who votes.
    public var voters: [NodeID]
    /// Who receives entries without voting.
    public var learners: [NodeID]

    /// Makes a value from its fields.
    public init(
        group: RaftGroupID,
        targetVersion: MetadataVersion,
        voters: [NodeID],
        learners: [NodeID]
    ) {
        self.group = group
        self.targetVersion = targetVersion
        self.voters = voters
        self.learners = learners
    }

    private enum CodingKeys: String, CodingKey {
        case group
        case targetVersion = "target_version"
        case voters
        case learners
    }
}

/// The reports were accepted.
public struct ReportLeadersResponse: Codable, Equatable, Sendable {
    /// Makes a value; it has no fields.
    public init() {}
}
