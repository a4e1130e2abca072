public import Model

/// Asks a daemon who it is, and which cluster and leader it knows.
public struct ControllerDiscoverRequest: InterBrokerRequest {
    /// The answer to this request.
    public typealias Response = ControllerDiscoverResponse

    /// The number before the frame.
    public static let type = InterBrokerRequestType.controllerDiscover

    /// Whether a controller is to tell of its certificates, too.
    public var wantsCertificates: Bool?
    /// Whether a controller is to tell of its disk and its clock, too.
    public var wantsCondition: Bool?

    /// Makes a value from its fields.
    public init(wantsCertificates: Bool? = nil, wantsCondition: Bool? = nil) {
        self.wantsCertificates = wantsCertificates
        self.wantsCondition = wantsCondition
    }

    private enum CodingKeys: String, CodingKey {
        case wantsCertificates = "wants_certificates"
        case wantsCondition = "wants_condition"
    }
}

/// What a daemon knows of the controllers.
public struct ControllerDiscoverResponse: Codable, Equatable, Sendable {
    /// The controller that answers; nil if a broker does.
    public var controllerID: ControllerID?
    /// Its cluster; nil if it does not belong to one yet.
    public var clusterID: ClusterID?
    /// The controller that leads, if it knows one.
    public var leaderID: ControllerID?
    /// The leader's peer address.
    public var leaderAddress: String?
    /// The newest controller epoch that it has seen; 0 if none.
    public var epoch: ControllerEpoch
    /// The controllers: number in decimal to peer address.
    public var members: [String: String]
    /// The controllers whose logs have ever held entries of the cluster; nil if its own is empty.
    public var joined: [ControllerID]?
    /// The data directory of the controller that answers.
    public var directoryID: DirectoryID?
    /// Its replica in the controllers' group; nil if its directory is empty.
    public var nodeID: NodeID?
    /// The members of the controllers' group; empty if it knows none.
    public var replicas: [ControllerPlace]
    /// The newest incarnation of each controller: number in decimal to incarnation.
    public var incarnations: [String: UInt32]
    /// The highest feature level that it knows; nil from releases that know only the first.
    public var featureLevel: Int?
    /// The certificates that it uses; nil unless they were asked for, and from older releases.
    public var certificates: [CertificateReport]?
    /// Its disk and its clock; nil unless they were asked for, and from older releases.
    public var condition: ControllerCondition?

    /// Makes a value from its fields.
    public init(
        controllerID: ControllerID? = nil,
        clusterID: ClusterID? = nil,
        leaderID: ControllerID? = nil,
        leaderAddress: String? = nil,
        epoch: ControllerEpoch = 0,
        members: [String: String] = [:],
        joined: [ControllerID]? = nil,
        directoryID: DirectoryID? = nil,
        nodeID: NodeID? = nil,
        replicas: [ControllerPlace] = [],
        incarnations: [String: UInt32] = [:],
        featureLevel: Int? = nil,
        certificates: [CertificateReport]? = nil,
        condition: ControllerCondition? = nil
    ) {
        self.controllerID = controllerID
        self.clusterID = clusterID
        self.leaderID = leaderID
        self.leaderAddress = leaderAddress
        self.epoch = epoch
        self.members = members
        self.joined = joined
        self.directoryID = directoryID
        self.nodeID = nodeID
        self.replicas = replicas
        self.incarnations = incarnations
        self.featureLevel = featureLevel
        self.certificates = certificates
        self.condition = condition
    }

    private enum CodingKeys: String, CodingKey {
        case controllerID = "controller_id"
        case clusterID = "cluster_id"
        case leaderID = "leader_id"
        case leaderAddress = "leader_address"
        case epoch
        case members
        case joined
        case directoryID = "directory_id"
        case nodeID = "node_id"
        case replicas
        case incarnations
        case featureLevel = "feature_level"
        case certificates
        case condition
    }

    /// Reads the fields; missing ones get their defaults.
    public init(from decoder: any Decoder) throws {
        let fields = try decoder.container(keyedBy: CodingKeys.self)
        controllerID = try fields.decodeIfPresent(ControllerID.self, forKey: .controllerID)
        clusterID = try fields.decodeIfPresent(ClusterID.self, forKey: .clusterID)
        leaderID = try fields.decodeIfPresent(ControllerID.self, forKey: .leaderID)
        leaderAddress = try fields.decodeIfPresent(String.self, forKey: .leaderAddress)
        epoch = try fields.decodeIfPresent(ControllerEpoch.self, forKey: .epoch) ?? 0
        members = try fields.decodeIfPresent([String: String].self, forKey: .members) ?? [:]
        joined = try fields.decodeIfPresent([ControllerID].self, forKey: .joined)
        directoryID = try fields.decodeIfPresent(DirectoryID.self, forKey: .directoryID)
        nodeID = try fields.decodeIfPresent(NodeID.self, forKey: .nodeID)
        replicas = try fields.decodeIfPresent([ControllerPlace].self, forKey: .replicas) ?? []
        incarnations =
            try fields.decodeIfPresent([String: UInt32].self, forKey: .incarnations) ?? [:]
        featureLevel = try fields.decodeIfPresent(Int.self, forKey: .featureLevel)
        certificates = try fields.decodeIfPresent([CertificateReport].self, forKey: .certificates)
        condition = try fields.decodeIfPresent(ControllerCondition.self, forKey: .condition)
    }
}

/// A member of the controllers' group and its data directory.
public struct ControllerPlace: Codable, Equatable, Sendable {
    /// The replica.
    public var node: NodeID
    /// The id of its data directory; nil for one of the first controllers.
    public var directoryID: DirectoryID?
    /// Its peer address.
    public var address: String
    /// Whether it is being removed.
    public var isLeaving: Bool

    /// Makes a value from its fields.
    public init(
        node: NodeID,
        directoryID: DirectoryID? = nil,
        address: String,
        isLeaving: Bool = false
    ) {
        self.node = node
        self.directoryID = directoryID
        self.address = address
        self.isLeaving = isLeaving
    }

    private enum CodingKeys: String, CodingKey {
        case node = "node_id"
        case directoryID = "directory_id"
        case address
        case isLeaving = "leaving"
    }

    /// Reads the fields; missing ones get their defaults.
    public init(from decoder: any Decoder) throws {
        let fields = try decoder.container(keyedBy: CodingKeys.self)
        node = try fields.decode(NodeID.self, forKey: .node)
        directoryID = try fields.decodeIfPresent(DirectoryID.self, forKey: .directoryID)
        address = try fields.decode(String.self, forKey: .address)
        isLeaving = try fields.decodeIfPresent(Bool.self, forKey: .isLeaving) ?? false
    }
}

/// Asks a controller whether it leads its cluster.
public struct ControllerVerifyRequest: InterBrokerRequest {
    /// The answer to this request.
    public typealias Response = ControllerVerifyResponse

    /// The number before the frame.
    public static let type = InterBrokerRequestType.controllerVerify

    /// Makes a value; it has no fields.
    public init() {}
}

/// A controller's description of itself.
public struct ControllerVerifyResponse: Codable, Equatable, Sendable {
    /// The controller that answers.
    public var controllerID: ControllerID
    /// Its cluster; nil if it does not belong to one yet.
    public var clusterID: ClusterID?
    /// Whether it leads, and a majority has confirmed that.
    public var isLeader: Bool
    /// The newest epoch that it has seen.
    public var epoch: ControllerEpoch

    /// Makes a value from its fields.
    public init(
        controllerID: ControllerID,
        clusterID: ClusterID? = nil,
        isLeader: Bool,
        epoch: ControllerEpoch
    ) {
        self.controllerID = controllerID
        self.clusterID = clusterID
        self.isLeader = isLeader
        self.epoch = epoch
    }

    private enum CodingKeys: String, CodingKey {
        case controllerID = "controller_id"
        case clusterID = "cluster_id"
        case isLeader = "is_leader"
        case epoch
    }
}
