import ClusterView
import KafkaClient
import Metadata
import Model

/// What `--json` prints of a cluster; the names of the fields are an interface.
struct ClusterJSON: Encodable {
    struct Broker: Encodable {
        var id: Int32
        var address: String
        var rack: String?
        var leads: Int
        var holds: Int
        /// How many of its copies are not in sync.
        var behind: Int
        var remarks: [String]
        var release: String?
    }

    struct Controller: Encodable {
        var id: Int32
        var address: String?
        var isLeader: Bool
        var isVoter: Bool
        var isActive: Bool
        var release: String?
    }

    /// Partitions of one topic that lack something.
    struct Shortage: Encodable {
        var topic: String
        var partitions: [Int32]
        var brokers: [Int32]

        init(_ shortage: ClusterReport.Shortage) {
            topic = shortage.topic
            partitions = shortage.partitions
            brokers = shortage.brokers
        }
    }

    /// A partition whose copies are being moved.
    struct Move: Encodable {
        var topic: String
        var partition: Int32
        /// The old and the new copies.
        var replicas: [Int32]
        var adding: [Int32]
        var removing: [Int32]

        init(_ move: ReassignmentDescription) {
            (topic, partition) = (move.partition.topic, move.partition.partition)
            (replicas, adding, removing) = (move.replicas, move.adding, move.removing)
        }
    }

    /// A data directory of a broker; sizes are in bytes.
    struct Disk: Encodable {
        var broker: Int32
        var directory: String
        var copies: Int
        var bytes: Int64
        var freeBytes: Int64?
        var totalBytes: Int64?
        var isMissing: Bool
    }

    var clusterID: String?
    var health: HealthJSON
    var brokers: [Broker]
    var brokersAway: [Int32]
    var brokersDecommissioned: [Int32]
    /// Another machine may start with one of these numbers.
    var brokersReplaceable: [Int32]
    var controllers: [Controller]
    var withoutLeader: [Shortage]
    var underReplicated: [Shortage]
    var moves: [Move]
    /// Topics with fewer copies than the brokers could hold.
    var fewCopies: [String]
    /// Topics whose `min.insync.replicas` is above their number of copies.
    var notWritable: [String]
    /// Only with `--disks`.
    var disks: [Disk]?

    init(_ report: ClusterReport) {
        clusterID = report.cluster.clusterID
        health = HealthJSON(report)
        brokers = Self.brokers(report)
        brokersAway = Set(report.brokersAway).union(report.addresses.keys)
            .subtracting(brokers.map(\.id)).sorted()
        brokersDecommissioned = report.leavingBrokers
        brokersReplaceable = report.cluster.releasedBrokers
        let quorum = try? report.controllers.get()
        controllers = (quorum?.controllers ?? []).map {
            Controller(
                id: $0.id,
                address: $0.address?.description,
                isLeader: $0.id == quorum?.leader,
                isVoter: $0.isVoter,
                isActive: $0.isActive,
                release: $0.release
            )
        }
        withoutLeader = report.leaderless.map(Shortage.init)
        underReplicated = report.underReplicated.map(Shortage.init)
        moves = report.moves.map(Move.init)
        fewCopies = report.thinTopics.map(\.name)
        notWritable = report.cluster.topics
            .filter { $0.refusalOfAcksAll(copiesMin: report.copiesMin[$0.name]) != nil }
            .map(\.name)
        disks = report.directories?.map {
            Disk(
                broker: $0.broker,
                directory: $0.path,
                copies: $0.copies.count,
                bytes: $0.copies.values.reduce(0, +),
                freeBytes: $0.freeBytes,
                totalBytes: $0.totalBytes,
                isMissing: $0.isMissing
            )
        }
    }

    static func brokers(_ report: ClusterReport) -> [Broker] {
        let partitions = report.cluster.topics.flatMap(\.partitions)
        let remarks = report.remarks
        return report.cluster.brokers.map { broker in
            Broker(
                id: broker.id,
                address: broker.address.description,
                rack: broker.rack,
                leads: partitions.count { $0.leader == broker.id },
                holds: partitions.count { $0.replicas.contains(broker.id) },
                behind: partitions.count {
                    $0.replicas.contains(broker.id) && !$0.inSync.contains(broker.id)
                },
                remarks: remarks.first { $0.broker == broker.id }?.remarks ?? [],
                release: broker.condition?.release
            )
        }
    }
}

/// What `--json` prints of the health; the names of the fields are an interface.
struct HealthJSON: Encodable {
    /// `healthy`, `degraded`, `partly down` or `down`.
    var state: String
    var partitions: Int
    var underReplicated: Int
    var withoutLeader: Int
    var remarks: [String]

    init(_ report: ClusterReport) {
        let health = report.health
        state = health.word
        partitions = health.partitions
        underReplicated = health.underReplicated
        withoutLeader = health.withoutLeader
        remarks = health.remarks
    }
}
