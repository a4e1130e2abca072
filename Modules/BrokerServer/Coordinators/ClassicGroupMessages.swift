import Model
import NIOCore

/// What a JoinGroup request says.
struct JoinRequest: Sendable {
    var memberID: String
    var instanceID: String?
    var clientID: String
    var clientHost: String
    var sessionTimeout: TimeAmount
    var rebalanceTimeout: TimeAmount
    var protocolType: String
    var protocols: [MemberProtocol]
    /// The id that the member gets if it has none; unique, drawn by the caller.
    var freshMemberID: String
    /// Whether a client without an id must come back with the one it is given (JoinGroup 4).
    var mustReturnWithID: Bool
    /// Whether the client understands SkipAssignment (JoinGroup 9).
    var understandsSkip: Bool
    /// How many partitions a topic has; 0 if there is no such topic, or the client may not see it.
    var partitionCount: @Sendable (TopicName) -> Int = { _ in 0 }
    /// Since when its connection is trusted: see `ConnectionTrust`.
    var trustedSince = NIODeadline.distantPast
}

/// A member as its leader gets to see it.
struct JoinedMember: Equatable, Sendable {
    let memberID: String
    let instanceID: String?
    let metadata: [UInt8]
}

/// The answer to a JoinGroup.
struct JoinAnswer: Equatable, Sendable {
    var error: KafkaError?
    var generation: Int32 = -1
    var protocolType: String?
    var protocolName: String?
    var leader = ""
    var skipsAssignment = false
    var memberID: String
    /// Filled for the leader only.
    var members: [JoinedMember] = []
}

/// What a SyncGroup request says.
struct SyncRequest: Sendable {
    var memberID: String
    var instanceID: String?
    var generation: Int32
    var protocolType: String?
    var protocolName: String?
    /// From the leader: each member's assignment.
    var assignments: [(memberID: String, assignment: [UInt8])]
}

/// The answer to a SyncGroup.
struct SyncAnswer: Equatable, Sendable {
    var error: KafkaError?
    var protocolType: String?
    var protocolName: String?
    var assignment: [UInt8] = []
}

/// One of the members that a LeaveGroup names.
struct LeavingMember: Equatable, Sendable {
    var memberID: String
    var instanceID: String?
}

/// What a group asks `OffsetsPartition` to do, in order.
enum ClassicGroupAction: Equatable, Sendable {
    case answerJoin(WaitingRequestID, JoinAnswer)
    case answerSync(WaitingRequestID, SyncAnswer)
    /// Write the group's record; `ClassicGroup.stored` must be called with the number afterwards.
    case store(StoredClassicGroup, StoreID)
    /// Tell the journal of members that have missed a deadline.
    case noteRemoval([LateMember])
    /// Tell the journal that a member or the assignments did not fit into the group.
    case noteTooLarge(members: Int)
}

/// The number of a write that a group waits for.
struct StoreID: Hashable, Sendable {
    let rawValue: UInt64
}

/// A group as its record in `__consumer_offsets` holds it.
struct StoredClassicGroup: Equatable, Sendable {
    struct Member: Equatable, Sendable {
        var id: String
        var instanceID: String?
        var clientID: String
        var clientHost: String
        var rebalanceTimeoutMilliseconds: Int32
        var sessionTimeoutMilliseconds: Int32
        var subscription: [UInt8]
        var assignment: [UInt8]
    }

    var protocolType: String
    var generation: Int32
    var protocolName: String?
    var leader: String?
    /// When the group entered its state, in milliseconds since 1970.
    var stateTimestamp: Int64
    var members: [Member]
}
