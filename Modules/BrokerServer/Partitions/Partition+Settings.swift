import Compaction
import Metadata
import Model
import NIOCore
import RaftLog

extension Shard {
    /// Lets a partition follow what is configured for its topic.
    func configure(_ partition: Partition) {
        let configs = shared.metadata.configs(ofTopic: partition.topic)
        // The name may still be that of a deleted topic.
        let isKnown = shared.metadata.topic(partition.identity.topicID) != nil
        partition.lacksSettingsSince = isKnown ? nil : partition.lacksSettingsSince ?? eventLoop.now
        partition.messageBytesMax = options.messageBytesMax(of: configs)
        if !partition.keepsState {
            let place = partition.identity.group.rawValue
            partition.retention.follow(configs ?? .defaults, place: place)
            partition.compaction = CompactionRules(configs ?? .defaults)
            if partition.compaction != nil {
                partition.retention.recordsMax = Int64(options.cleaningKeysMax / 2)
            }
        }
        if partition.holdsClientRecords {
            partition.copiesMin = (configs ?? .defaults).minInsyncReplicas
        }
        partition.recordRules = RecordRules(
            configs ?? .defaults,
            messageBytesMax: partition.messageBytesMax
        )
        // A partition may run before the metadata have its topic, and no message may come early.
        if configs == nil { partition.recordRules.delays = DelayRules(knowsSettings: false) }
        // Compaction would drop an acknowledged record that has no key.
        partition.recordRules.checksRecords =
            options.checksRecords || partition.recordRules.needsKeys
            || partition.recordRules.delays != nil
    }
}

extension Partition {
    /// Whether the metadata have the topic; they lack it after a start without a copy of them.
    ///
    /// Until then nothing may be given up by the default settings.
    var knowsSettings: Bool { produces.shard.shared.metadata.topic(named: topic) != nil }
}

extension Broker {
    /// Whether producers have to come again, since the settings of the topic are on their way.
    ///
    /// If the controllers stay away, the partition serves by the default settings.
    func awaitsSettings(of partition: Partition) -> Bool {
        guard let since = partition.lacksSettingsSince, let controllers else { return false }
        return controllers.standing == .led || eventLoop.now < since + .forControllers
    }
}

extension BrokerOptions {
    /// For how many keys the cleaning of a log has memory.
    var cleaningKeysMax: Int { compactionMemoryBytes / BatchCleaner.bytesPerKey }

    /// The largest message that a topic takes: as configured for it, or else for all topics, and
    /// never more than an entry of the log and a client's request carry.
    func messageBytesMax(of configs: TopicConfigs?) -> Int {
        let own = configs?[TopicConfig.maxMessageBytes.name].flatMap { Int($0) }
        return min(
            own ?? messageBytesMax,
            MessageSize.bytesMax,
            limits.messageBytesMax
        )
    }
}
