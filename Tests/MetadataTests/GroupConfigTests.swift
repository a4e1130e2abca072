import Metadata
import Model
import Testing

/// The settings of consumer groups and share groups.
@Suite struct GroupConfigTests {
    private func configs(_ values: [String: String]) -> TopicConfigs {
        TopicConfigs(values.map { ConfigEntry($0.key, $0.value) })
    }

    private func change(
        _ group: String,
        _ set: [String: String] = [:],
        removed: [String] = []
    ) -> MetadataCommand {
        let delta = ConfigDelta(set: configs(set), removed: removed)
        return .changeGroupConfigs(GroupConfigChange(group: group, configs: delta))
    }

    @Test func `every key reaches its own field, and other groups keep the defaults`() throws {
        var cluster = Cluster.withBrokers(1)
        let values = [
            "consumer.session.timeout.ms": "901", "consumer.heartbeat.interval.ms": "101",
            "share.session.timeout.ms": "902", "share.heartbeat.interval.ms": "102",
            "share.record.lock.duration.ms": "1003", "share.auto.offset.reset": "earliest",
            "share.isolation.level": "read_committed", "share.delivery.count.limit": "4",
            "share.partition.max.record.locks": "7",
        ]
        #expect(GroupConfig.all.map(\.name) == values.keys.sorted())
        #expect(cluster.apply(change("g", values)) == [.groupConfigsChanged("g")])
        #expect(cluster.apply(change("g", values)) == [])
        let set = try ClusterMetadata(json: cluster.metadata.json).groupSettings(of: "g")
        #expect([set.consumerSessionTimeoutMs, set.consumerHeartbeatIntervalMs] == [901, 101])
        #expect([set.shareSessionTimeoutMs, set.shareHeartbeatIntervalMs] == [902, 102])
        #expect(set.shareRecordLockDurationMs == 1_003 && set.shareAutoOffsetReset == .earliest)
        #expect(set.shareReadsCommitted && set.shareDeliveryCountLimit == 4)
        #expect(set.sharePartitionMaxRecordLocks == 7)
        let other = cluster.metadata.groupSettings(of: "f")
        #expect(other.shareRecordLockDurationMs == 30_000 && other.shareAutoOffsetReset == .latest)
        cluster.apply(change("g", removed: Array(values.keys)))
        #expect(cluster.metadata.groupConfigs.isEmpty)
        #expect(!String(decoding: cluster.metadata.json, as: UTF8.self).contains("group_configs"))
    }

    @Test(arguments: [
        ("share.record.lock.duration.ms", "999"), ("share.delivery.count.limit", "x"),
        ("share.isolation.level", "all"), ("share.auto.offset.reset", "none"),
        ("retention.ms", "1"),
        ("share.session.timeout.ms", "5000"), ("consumer.heartbeat.interval.ms", "45000"),
        ("share.delivery.count.limit", String(repeating: "0", count: 100) + "1"),
    ])
    func `a wrong value is refused by its key and changes nothing`(key: String, value: String) {
        let reason = GroupConfig.refusal(of: configs([key: value]))
        #expect(reason?.contains(key) == true)
        var cluster = Cluster.withBrokers(1)
        let effects = cluster.apply(change("g", [key: value]))
        #expect(effects == [.refused(.invalidGroupConfigs(reason ?? ""))])
        #expect(cluster.metadata.groupConfigs.isEmpty)
    }

    @Test func `durations are read as ISO 8601 writes them`() {
        let good: [String: Int64] = [
            "P1D": 86_400_000, "PT1H30M": 5_400_000, "p1dt2s": 86_402_000, "PT0.25S": 250,
        ]
        for (text, time) in good {
            #expect(ShareOffsetReset("by_duration:\(text)") == .byDuration(milliseconds: time))
        }
        for text in ["", "P", "PT", "P1H", "PT1S1M", "PT1.5H", "PT-1S", "P1", "P9999999999D", "1D"]
        {
            #expect(ShareOffsetReset("by_duration:\(text)") == nil, "\(text)")
        }
    }

    @Test func `only so many groups have settings, and those can still change`() {
        var cluster = Cluster.withBrokers(1)
        let values = ["share.auto.offset.reset": "earliest"]
        for number in 0..<ClusterMetadata.configuredGroupsMax {
            cluster.apply(change("g\(100_000 + number)", values))
        }
        #expect(cluster.apply(change("more", values)) == [.refused(.tooManyConfiguredGroups)])
        let again = change("g100000", ["share.delivery.count.limit": "2"])
        #expect(cluster.apply(again) == [.groupConfigsChanged("g100000")])
    }

    @Test func `a change needs level 9, and the audit names the group`() throws {
        let command = change("g", ["share.delivery.count.limit": "2"])
        #expect(command.level == 9)
        #expect(try MetadataCommand(json: command.json) == command)
        let record = command.record(in: ClusterMetadata(), version: 1, from: CommandOrigin())
        #expect(record?.text == "Changed the settings of group g: share.delivery.count.limit is 2")
        #expect(record?.resource == "Group g")
    }
}
