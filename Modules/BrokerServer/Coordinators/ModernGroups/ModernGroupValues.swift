import Metadata
import Model
import NIOCore

/// The kinds of group whose coordinator assigns the partitions; the raw values are Kafka's.
enum ModernGroupKind: String, Sendable {
    /// Each partition has one reader (KIP-848).
    case consumer
    /// Members read partitions together (KIP-932).
    case share
}

/// A partition as such groups name it: by its topic's id.
struct GroupPartition: Hashable, Comparable, Sendable {
    let topic: TopicID
    let partition: Int32

    static func < (lhs: GroupPartition, rhs: GroupPartition) -> Bool {
        lhs.topic == rhs.topic ? lhs.partition < rhs.partition : lhs.topic < rhs.topic
    }
}

extension Sequence<GroupPartition> {
    /// The partitions as messages list them: topic by topic, in order.
    var byTopic: [(topic: TopicID, partitions: [Int32])] {
        var topics: [(topic: TopicID, partitions: [Int32])] = []
        for one in sorted() {
            if topics.last?.topic != one.topic { topics.append((one.topic, [])) }
            topics[topics.count - 1].partitions.append(one.partition)
        }
        return topics
    }
}

extension Set<GroupPartition> {
    /// Collects the partitions that a message lists topic by topic.
    init(byTopic topics: [(id: UniqueID, partitions: [Int32])]) {
        self.init()
        for (id, partitions) in topics {
            for number in partitions {
                insert(GroupPartition(topic: TopicID(id), partition: number))
            }
        }
    }
}

/// What a group has to know of a topic.
struct GroupTopic: Equatable, Sendable {
    let id: TopicID
    let name: String
    let partitionCount: Int32
}

/// The topics of the cluster at one moment.
protocol TopicCatalog: Sendable {
    /// Another one whenever a topic has changed.
    var version: MetadataVersion { get }
    /// The names of the topics that a pattern may match.
    var matchableNames: [String] { get }
    /// The topic with this name.
    func groupTopic(named name: String) -> GroupTopic?
    /// The topic with this id.
    func groupTopic(_ id: TopicID) -> GroupTopic?
}

extension ClusterMetadata: TopicCatalog {
    var matchableNames: [String] { topics.filter { !$0.name.isInternal }.map(\.name.text) }

    func groupTopic(named name: String) -> GroupTopic? { topic(named: name).map(GroupTopic.init) }

    func groupTopic(_ id: TopicID) -> GroupTopic? { topic(id).map(GroupTopic.init) }
}

extension GroupTopic {
    fileprivate init(_ info: TopicInfo) {
        let count = Int32(clamping: info.partitions.count)
        self.init(id: info.topicID, name: info.name.text, partitionCount: count)
    }
}

/// How often the members of a group send heartbeats, and how long they may be silent.
struct GroupTiming: Equatable, Sendable {
    var sessionTimeout = TimeAmount.seconds(45)
    var heartbeatInterval = TimeAmount.seconds(5)
    /// The interval of members that may inherit partitions; nil if the group has set its own.
    var quickInterval: TimeAmount?
}

extension GroupTiming {
    /// The times that the settings of a group give to its kind.
    ///
    /// - Parameter quickInterval: counts unless the group has set an interval.
    init(_ configs: TopicConfigs, _ kind: ModernGroupKind, quickInterval: TimeAmount) {
        let settings = configs.entries.isEmpty ? .defaults : GroupSettings(configs)
        let key =
            kind == .share ? "share.heartbeat.interval.ms" : "consumer.heartbeat.interval.ms"
        let (timeout, interval) =
            switch kind {
            case .consumer:
                (settings.consumerSessionTimeoutMs, settings.consumerHeartbeatIntervalMs)
            case .share: (settings.shareSessionTimeoutMs, settings.shareHeartbeatIntervalMs)
            }
        self.init(
            sessionTimeout: .milliseconds(Int64(timeout)),
            heartbeatInterval: .milliseconds(Int64(interval)),
            quickInterval: configs[key] == nil ? quickInterval : nil
        )
    }

    /// The shortest interval with which so many members send 1,000 heartbeats a second at most.
    ///
    /// The others hear that a member has left only in the answer to a heartbeat, and its partitions
    /// rest until then. That answer cannot be held back until there is news: commits use the same
    /// connection and would wait behind it, and clients do not confirm an assignment meanwhile.
    ///
    /// It grows by doubling, since the Java client logs each change.
    static func quickInterval(forMembers count: Int) -> TimeAmount {
        var milliseconds = 200
        while milliseconds < count { milliseconds *= 2 }
        return .milliseconds(Int64(milliseconds))
    }
}

/// What a group is told with each input, since it has no clock and no metadata.
struct GroupContext: Sendable {
    let now: CoordinatorTime
    let timing: GroupTiming
    let topics: any TopicCatalog
}

/// Which topics a member may know of.
struct TopicVisibility: Sendable {
    /// Equal for members with the same rights, and another one when the rules have changed.
    var key = ""
    /// Whether the member may describe the topic with this name.
    var includes: @Sendable (String) -> Bool = { _ in true }
}

/// What a ConsumerGroupHeartbeat or a ShareGroupHeartbeat says; nil is "as before".
struct MemberHeartbeat: Sendable {
    /// The epoch with which a member joins.
    static let joining: Int32 = 0
    /// The epoch with which a member leaves.
    static let leaving: Int32 = -1
    /// The epoch with which a static member leaves that wants its partitions back.
    static let away: Int32 = -2

    var memberID: String
    var epoch: Int32
    var instanceID: String?
    var rackID: String?
    var clientID = ""
    var clientHost = ""
    var rebalanceTimeoutMilliseconds: Int32?
    var topics: [String]?
    /// Empty if the member has no pattern any more.
    var pattern: String?
    var assignor: GroupAssignor?
    /// The partitions that the member reads.
    var owned: Set<GroupPartition>?
    var visibility = TopicVisibility()
    /// Since when its connection is trusted: see `ConnectionTrust`.
    var trustedSince = NIODeadline.distantPast
}

/// The answer to a heartbeat.
struct MemberAnswer: Equatable, Sendable {
    var memberID: String
    var epoch: Int32
    /// When the next heartbeat is due.
    var interval: TimeAmount
    /// The partitions that the member may read; nil if it knows them.
    var assignment: Set<GroupPartition>?
}

/// Why a heartbeat is refused.
struct GroupRefusal: Error, Equatable, Sendable {
    let error: KafkaError
    /// Words for the client's log.
    let message: String?

    init(_ error: KafkaError, _ message: String? = nil) {
        self.error = error
        self.message = message
    }
}
