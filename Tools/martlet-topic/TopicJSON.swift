import KafkaClient
import Model

/// What `topic list --json` prints of a topic; the names of the fields are an interface.
struct ListedTopic: Encodable {
    var name: String
    var partitions: Int
    var replicas: Int
    var isInternal: Bool

    init(_ topic: TopicDescription, copies: Int16) {
        name = topic.name
        partitions = topic.partitions.count
        replicas = Int(copies)
        isInternal = topic.isInternal
    }
}

/// What `topic describe --json` prints of a topic; the names of the fields are an interface.
struct DescribedTopic: Encodable {
    struct Partition: Encodable {
        var partition: Int32
        /// -1 without one.
        var leader: Int32
        var leaderEpoch: Int32
        var replicas: [Int32]
        var inSync: [Int32]
        var offline: [Int32]
        /// The size of one copy, in bytes.
        var size: Int64?
        var error: String?
        /// Only with `--disks`.
        var copies: [Copy]?
    }

    /// Where a copy lies.
    struct Copy: Encodable {
        var broker: Int32
        var directory: String
        /// In bytes.
        var size: Int64
    }

    var name: String
    var id: String?
    var isInternal: Bool
    var settings: [String: String]
    /// The names of the `settings` that are the brokers', and not the topic's own.
    var inheritedSettings: [String]
    var partitions: [Partition]

    init(
        _ topic: TopicDescription,
        _ settings: [ConfigDescription],
        _ sizes: [PartitionName: Int64],
        _ directories: [DirectoryDescription]?
    ) {
        name = topic.name
        id = topic.id == .zero ? nil : "\(topic.id)"
        isInternal = topic.isInternal
        self.settings = [:]
        inheritedSettings = settings.filter(\.isFromBrokers).map(\.name)
        for setting in settings { self.settings[setting.name] = setting.value ?? "" }
        partitions = topic.partitions.map { partition in
            let name = PartitionName(topic.name, partition.id)
            return Partition(
                partition: partition.id,
                leader: partition.leader,
                leaderEpoch: partition.leaderEpoch,
                replicas: partition.replicas,
                inSync: partition.inSync,
                offline: partition.offline,
                size: sizes[name],
                error: partition.error.map { "\($0)" },
                copies: directories?.compactMap { directory in
                    directory.copies[name].map {
                        Copy(broker: directory.broker, directory: directory.path, size: $0)
                    }
                }
            )
        }
    }
}
