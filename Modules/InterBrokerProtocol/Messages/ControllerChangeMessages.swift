public import Model

/// Adds a controller, or replaces one that has lost its data.
public struct AddControllerRequest: InterBrokerRequest {
    /// The answer to this request.
    public typealias Response = ControllerChangeResponse

    /// The number before the frame.
    public static let type = InterBrokerRequestType.addController

    /// The controller.
    public var id: ControllerID
    /// The id that its data directory must have; nil accepts any.
    public var directoryID: DirectoryID?
    /// Its peer address.
    public var address: String
    /// How long to wait until it votes; milliseconds, 0 does not wait.
    public var timeoutMs: Int32

    /// Makes a value from its fields.
    public init(
        id: ControllerID,
        directoryID: DirectoryID? = nil,
        address: String,
        timeoutMs: Int32 = 0
    ) {
        self.id = id
        self.directoryID = directoryID
        self.address = address
        self.timeoutMs = timeoutMs
    }

    private enum CodingKeys: String, CodingKey {
        case id = "controller_id"
        case directoryID = "directory_id"
        case address
        case timeoutMs = "timeout_ms"
    }
}

/// Removes a controller.
public struct RemoveControllerRequest: InterBrokerRequest {
    /// The answer to this request.
    public typealias Response = ControllerChangeResponse

    /// The number before the frame.
    public static let type = InterBrokerRequestType.removeController

    /// The controller.
    public var id: ControllerID
    /// The id that its data directory must have; nil accepts any.
    public var directoryID: DirectoryID?
    /// How long to wait until it is removed; milliseconds, 0 does not wait.
    public var timeoutMs: Int32

    /// Makes a value from its fields.
    public init(id: ControllerID, directoryID: DirectoryID? = nil, timeoutMs: Int32 = 0) {
        self.id = id
        self.directoryID = directoryID
        self.timeoutMs = timeoutMs
    }

    private enum CodingKeys: String, CodingKey {
        case id = "controller_id"
        case directoryID = "directory_id"
        case timeoutMs = "timeout_ms"
    }
}

/// The result of a change of the controllers.
public struct ControllerChangeResponse: Codable, Equatable, Sendable {
    /// Kafka's error code; 0 if it is done or, with `isFinished` false, under way.
    public var errorCode: Int16
    /// A sentence for people.
    public var message: String
    /// Whether the change is complete; if not, it continues by itself.
    public var isFinished: Bool

    /// Makes a value from its fields.
    public init(errorCode: Int16, message: String = "", isFinished: Bool = false) {
        self.errorCode = errorCode
        self.message = message
        self.isFinished = isFinished
    }

    private enum CodingKeys: String, CodingKey {
        case errorCode = "error_code"
        case message
        case isFinished = "finished"
    }
}

/// Asks the controller leader for a description of all controllers.
public struct DescribeControllersRequest: InterBrokerRequest {
    /// The answer to this request.
    public typealias Response = DescribeControllersResponse

    /// The number before the frame.
    public static let type = InterBrokerRequestType.describeControllers

    /// Makes a value; it has no fields.
    public init() {}
}

/// The controllers as their leader knows them.
public struct DescribeControllersResponse: Codable, Equatable, Sendable {
    /// The controller that leads.
    public var leaderID: ControllerID
    /// Its epoch.
    public var epoch: ControllerEpoch
    /// The last committed entry of the metadata log.
    public var committed: LogIndex
    /// The leader's clock; milliseconds since 1970.
    public var unixMilliseconds: Int64
    /// Every replica, in order of nodes.
    public var controllers: [ControllerDescription]
    /// What is wrong with controllers' disks and with daemons' clocks; nil from older releases.
    public var troubles: [TroubleReport]?

    /// Makes a value from its fields.
    public init(
        leaderID: ControllerID,
        epoch: ControllerEpoch,
        committed: LogIndex,
        unixMilliseconds: Int64,
        controllers: [ControllerDescription],
        troubles: [TroubleReport]? = nil
    ) {
        self.leaderID = leaderID
        self.epoch = epoch
        self.committed = committed
        self.unixMilliseconds = unixMilliseconds
        self.controllers = controllers
        self.troubles = troubles
    }

    private enum CodingKeys: String, CodingKey {
        case leaderID = "leader_id"
        case epoch
        case committed
        case unixMilliseconds = "unix_ms"
        case controllers
        case troubles
    }
}

/// One replica of the controllers' group.
public struct ControllerDescription: Codable, Equatable, Sendable {
    /// The replica.
    public var node: NodeID
    /// Its data directory, if it is known.
    public var directoryID: DirectoryID?
    /// Its peer address.
    public var address: String
    /// Whether it votes.
    public var isVoter: Bool
    /// Whether it was heard recently.
    public var isActive: Bool
    /// The last entry that it is known to have; 0 if none.
    public var match: LogIndex
    /// Why no new connection to it can be made; nil if nothing is known, and from older releases.
    public var refusal: String?
    /// The release that it ran a few seconds ago; nil if that is not known.
    public var release: String?
    /// Its ``ControllerCondition/settings`` a few seconds ago; nil if they are not known.
    public var settings: [String: String]?

    /// Makes a value from its fields.
    public init(
        node: NodeID,
        directoryID: DirectoryID? = nil,
        address: String,
        isVoter: Bool,
        isActive: Bool,
        match: LogIndex,
        refusal: String? = nil,
        release: String? = nil,
        settings: [String: String]? = nil
    ) {
        self.node = node
        self.directoryID = directoryID
        self.address = address
        self.isVoter = isVoter
        self.isActive = isActive
        self.match = match
        self.refusal = refusal
        self.release = release
        self.settings = settings
    }

    private enum CodingKeys: String, CodingKey {
        case node = "node_id"
        case directoryID = "directory_id"
        case address
        case isVoter = "voter"
        case isActive = "active"
        case match
        case refusal
        case release
        case settings
    }
}
