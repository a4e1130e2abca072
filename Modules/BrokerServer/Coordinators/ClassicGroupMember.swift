import NIOCore

/// A way of assigning partitions that a member supports, and the data that it sends for it.
struct MemberProtocol: Equatable, Sendable {
    let name: String
    let metadata: [UInt8]

    /// The bytes of its name and its data.
    var byteCount: Int { name.utf8.count + metadata.count }

    /// The bytes of the largest one.
    static func largest(of protocols: [MemberProtocol]) -> Int {
        protocols.reduce(0) { max($0, $1.byteCount) }
    }
}

/// The number of a request that waits for its answer.
struct WaitingRequestID: Hashable, Sendable {
    let rawValue: UInt64
}

/// A member of a consumer group, as the coordinator knows it.
struct ClassicGroupMember: Equatable, Sendable {
    /// The identity that the coordinator gave it; changes when a static member comes back.
    var id: String
    /// The identity that a static member brought along (`group.instance.id`).
    let instanceID: String?
    var clientID: String
    var clientHost: String
    var sessionTimeout: TimeAmount
    var rebalanceTimeout: TimeAmount
    /// In the member's order of preference.
    var protocols: [MemberProtocol]
    /// Whether `protocols` may lack some: it was loaded, and only the protocol in use is stored.
    var mayOfferMore = false
    var assignment: [UInt8] = []
    /// The parked JoinGroup.
    var join: WaitingRequestID?
    /// The parked SyncGroup.
    var sync: WaitingRequestID?
    /// Whether it has never been part of a generation.
    var isNew = true
    /// Whether it has asked for its assignment in this generation.
    var hasSynced = false
    /// The generation of the group's record, as long as the member is known only from there.
    var storedGeneration: Int32?
    /// When the session ends, unless something is heard before.
    var deadline: NIODeadline
    /// Since when the connection of its last join is trusted: see `ConnectionTrust`.
    var trustedSince = NIODeadline.distantPast

    /// Whether silence is expected: a client that waits for an answer sends no heartbeats.
    var isWaiting: Bool { !isNew && (join != nil || sync != nil) }

    /// What the member says under a protocol's name; empty if it does not offer it.
    func metadata(for name: String?) -> [UInt8] {
        protocols.first { name?.hasBytes(of: $0.name) == true }?.metadata ?? []
    }

    /// Roughly what the member occupies in memory.
    var byteCount: Int { protocols.reduce(bytesWithoutProtocols) { $0 + $1.byteCount } }

    /// Roughly the most that it occupies in the group's record, which holds only one protocol.
    var storedByteCount: Int { bytesWithoutProtocols + MemberProtocol.largest(of: protocols) }

    private var bytesWithoutProtocols: Int {
        let count = id.utf8.count + clientID.utf8.count + clientHost.utf8.count + assignment.count
        return count + (instanceID?.utf8.count ?? 0) + 32
    }
}

/// A client that was given a member id and has not joined with it yet.
struct PendingMember: Equatable, Sendable {
    let id: String
    let deadline: NIODeadline
}
