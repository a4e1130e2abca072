import Model

/// Who a member is, and what it wants to read.
struct MemberSubscription: Equatable, Sendable {
    /// What is known of a member that uses JoinGroup and SyncGroup.
    struct Classic: Equatable, Sendable {
        var sessionTimeoutMilliseconds: Int32
        var protocols: [MemberProtocol]
    }

    var instanceID: String?
    var rackID: String?
    var clientID = ""
    var clientHost = ""
    /// Sorted, each once.
    var topics: [String] = []
    var pattern: String?
    var rebalanceTimeoutMilliseconds: Int32 = -1
    var assignor: GroupAssignor?
    var classic: Classic?

    /// Roughly what it occupies in memory and in records.
    var byteCount: Int {
        var count = 128 + clientID.utf8.count + clientHost.utf8.count
        for text in [instanceID, rackID, pattern] { count += text?.utf8.count ?? 0 }
        for topic in topics { count += topic.utf8.count + 16 }
        for one in classic?.protocols ?? [] { count += one.name.utf8.count + one.metadata.count }
        return count
    }

    /// The names that are kept of those that a client has sent: sorted, each once.
    ///
    /// A name that is not ASCII can never be a topic's, and would be slow in every look-up.
    /// With one beyond 32,767 bytes, Java's client could not read the description of the group.
    static func keptTopics(of names: [String]) -> [String] {
        let ascii: [String] = names.filter { name in
            name.utf8.count <= Int16.max && name.utf8.allSatisfy { $0 < 0x80 }
        }
        return Set(ascii).sortedByBytes()
    }
}

/// The partitions that a member holds, each with the epoch in which it got it.
struct MemberAssignment: Equatable, Sendable {
    /// The member's epoch; `MemberHeartbeat.away` for a static member that is to come back.
    var epoch: Int32 = 0
    /// The one before, which a member still has if an answer was lost.
    var previousEpoch: Int32 = 0
    /// What it may read.
    var assigned: [GroupPartition: Int32] = [:]
    /// What it was told to give up, and may still be reading.
    var revoking: [GroupPartition: Int32] = [:]
    /// Whether it waits for partitions that others still hold.
    var isWaiting = false
}

/// For which epoch of a group its targets were computed, and when.
struct AssignmentStamp: Equatable, Sendable {
    var epoch: Int32 = 0
    /// Milliseconds since 1970.
    var timestamp: Int64 = 0
}

/// The topics that a pattern matches, whoever may see them.
struct PatternMatches: Equatable, Sendable {
    var topics: [String]
    /// Of the metadata that were looked through.
    var version: MetadataVersion
    /// Milliseconds since 1970.
    var timestamp: Int64
}

/// What one record says of a `ModernGroup`; nil in place of the value is a tombstone.
enum ModernRecord: Equatable, Sendable {
    /// The group exists as long as this record does.
    case epoch(Int32?)
    case stamp(AssignmentStamp?)
    case subscription(member: String, MemberSubscription?)
    case target(member: String, Set<GroupPartition>?)
    case assignment(member: String, MemberAssignment?)
    case pattern(String, PatternMatches?)
    /// The topics in which a share group may have state, as they were when it first got them.
    case shareTopics([GroupTopic]?)
}

/// A `ModernGroup` as its records have it.
struct StoredModernGroup: Equatable, Sendable {
    let kind: ModernGroupKind
    var epoch: Int32 = 0
    var stamp = AssignmentStamp()
    var subscriptions: [String: MemberSubscription] = [:]
    var targets: [String: Set<GroupPartition>] = [:]
    var assignments: [String: MemberAssignment] = [:]
    var patterns: [String: PatternMatches] = [:]
    var shareTopics: [GroupTopic] = []

    /// Takes the next committed record.
    mutating func apply(_ record: ModernRecord) {
        switch record {
        case .epoch(let value): epoch = value ?? 0
        case .stamp(let value): stamp = value ?? AssignmentStamp()
        case .subscription(let member, let value): subscriptions[member] = value
        case .target(let member, let value): targets[member] = value
        case .assignment(let member, let value): assignments[member] = value
        case .pattern(let pattern, let value): patterns[pattern] = value
        case .shareTopics(let value): shareTopics = value ?? []
        }
        subscriptions.shrinkIfSparse()
        targets.shrinkIfSparse()
        assignments.shrinkIfSparse()
        patterns.shrinkIfSparse()
    }

    /// The records that lead to this state, in order.
    var records: [ModernRecord] {
        var records: [ModernRecord] = [.epoch(epoch), .stamp(stamp)]
        for member in subscriptions.keys.sortedByBytes() {
            records.append(.subscription(member: member, subscriptions[member]))
            if let target = targets[member] { records.append(.target(member: member, target)) }
            if let held = assignments[member] { records.append(.assignment(member: member, held)) }
        }
        records += patterns.keys.sortedByBytes().map { .pattern($0, patterns[$0]) }
        if !shareTopics.isEmpty { records.append(.shareTopics(shareTopics)) }
        return records
    }
}
