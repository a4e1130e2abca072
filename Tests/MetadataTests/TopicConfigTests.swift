import Metadata
import Testing

@Suite struct TopicConfigTests {
    @Test func `every default is a legal value of its key, and names are in order`() {
        for config in TopicConfig.all {
            #expect(config.refusal(of: config.defaultValue) == nil, "\(config.name)")
            #expect(TopicConfig.named(config.name) == config)
        }
        #expect(TopicConfig.all.map(\.name) == TopicConfig.all.map(\.name).sorted())
    }

    @Test func `illegal values are refused and named`() {
        #expect(TopicConfig.compressionType.refusal(of: "brotli") != nil)
        #expect(TopicConfig.compressionGzipLevel.refusal(of: "0") != nil)
        #expect(TopicConfig.compressionZstdLevel.refusal(of: "23") != nil)
        #expect(TopicConfig.messageTimestampType.refusal(of: "logappendtime") != nil)
        #expect(TopicConfig.maxMessageBytes.refusal(of: "-1") != nil)
        #expect(TopicConfig.minInsyncReplicas.refusal(of: "0") != nil)
        #expect(TopicConfig.cleanupPolicy.refusal(of: "delete,compact") == nil)
        #expect(TopicConfig.cleanupPolicy.refusal(of: "delete,") != nil)
        #expect(TopicConfig.minCleanableDirtyRatio.refusal(of: "1.5") != nil)
        #expect(TopicConfig.minCleanableDirtyRatio.refusal(of: "0.5\0junk") != nil)
        #expect(TopicConfig.retentionMs.refusal(of: "-1") == nil)
        // Kafka has a lower bound only for the time.
        #expect(TopicConfig.retentionMs.refusal(of: "-2") != nil)
        #expect(TopicConfig.retentionBytes.refusal(of: "-2") == nil)
        #expect(
            TopicConfig.refusal(of: TopicConfigs([ConfigEntry("retention.years", "1")]))
                == "Unknown topic config name: retention.years"
        )
    }

    @Test func `a setting of something that Martlet lacks is refused as that`() {
        #expect(
            TopicConfig.refusal(of: TopicConfigs([ConfigEntry("remote.storage.enable", "true")]))
                == "remote.storage.enable=true is refused: Martlet has no tiered storage"
        )
    }

    @Test func `whoever is refused reads what is expected, and the example is legal`() {
        for (config, value, expected) in [
            (
                TopicConfig.retentionMs, "7d",
                "a whole number of milliseconds from -1 on, such as 604800000 for 7 days"
            ),
            (
                .segmentBytes, "3GiB",
                "a whole number of bytes from 14 to 2147483647, such as 1048576 for 1 MiB"
            ),
            (
                .retentionBytes, "1GB",
                "a whole number of bytes or -1 for no limit, such as 1048576 for 1 MiB"
            ),
            (.compressionLz4Level, "18", "a whole number from 1 to 17"),
            (.minCleanableDirtyRatio, "50%", "a number from 0 to 1, such as 0.5"),
            (.preallocate, "yes", "one of true, false"),
            (.uncleanLeaderElectionEnable, "true", "false"),
            (.cleanupPolicy, "none", "delete, compact, or several of them separated by commas"),
        ] {
            let start = "Invalid value \(value) for configuration \(config.name): expected "
            #expect(config.refusal(of: value) == start + expected)
        }
        for config in TopicConfig.all {
            if config.name.hasSuffix(".ms") { #expect(config.refusal(of: "604800000") == nil) }
            if config.name.hasSuffix(".bytes") { #expect(config.refusal(of: "1048576") == nil) }
        }
    }

    @Test func `a promise that would not be kept is refused`() {
        for (key, value) in [
            ("unclean.leader.election.enable", "true"), ("max.message.bytes", "100000000"),
        ] {
            let refusal = TopicConfig.refusal(of: TopicConfigs([ConfigEntry(key, value)]))
            #expect(refusal?.contains(key) == true)
        }
        for (key, value) in [
            ("min.insync.replicas", "2"), ("max.message.bytes", "67092480"), ("flush.ms", "5"),
            ("flush.messages", "1"), ("preallocate", "true"), ("file.delete.delay.ms", "0"),
            ("segment.index.bytes", "4096"), ("index.interval.bytes", "1"), ("retention.ms", "-1"),
        ] {
            #expect(TopicConfig.refusal(of: TopicConfigs([ConfigEntry(key, value)])) == nil)
        }
    }

    @Test func `what older releases do not act on waits until all brokers do`() {
        let level = FeatureLevel.recordSettings
        for (key, value) in [
            ("message.timestamp.type", "LogAppendTime"), ("compression.type", "zstd"),
            ("compression.gzip.level", "9"),
        ] {
            let configs = TopicConfigs([ConfigEntry(key, value)])
            let refusal = TopicConfig.refusal(of: configs, featureLevel: level - 1)
            #expect(refusal?.hasPrefix("\(key)=\(value) needs Martlet 0.4.0 or later") == true)
            #expect(TopicConfig.refusal(of: configs, featureLevel: level) == nil)
        }
        let old = TopicConfigs([
            ConfigEntry("compression.type", "producer"), ConfigEntry("retention.ms", "1"),
        ])
        #expect(TopicConfig.refusal(of: old, featureLevel: 1) == nil)
    }

    @Test func `a level belongs to its codec`() {
        var configs = TopicConfigs([
            ConfigEntry("compression.gzip.level", "2"), ConfigEntry("compression.zstd.level", "19"),
        ])
        #expect(configs.compressionType == nil && configs.compressionLevel == nil)
        for (type, level) in [
            ("gzip", 2), ("lz4", 9), ("zstd", 19), ("snappy", nil), ("uncompressed", nil),
        ] as [(String, Int?)] {
            configs["compression.type"] = type
            #expect(configs.compressionType == type && configs.compressionLevel == level)
        }
    }

    @Test func `an old topic's settings that do nothing are named`() {
        let configs = TopicConfigs([
            ConfigEntry("unclean.leader.election.enable", "true"), ConfigEntry("flush.ms", "5"),
            ConfigEntry("cleanup.policy", "delete"), ConfigEntry("cleanup.speed", "1"),
        ])
        #expect(configs.keysWithoutEffect == ["cleanup.speed", "unclean.leader.election.enable"])
    }

    @Test func `a topic is compacted once every daemon can do it`() {
        let level = FeatureLevel.cleanedLogs
        for policy in ["compact", "compact,delete", "delete,compact"] {
            let configs = TopicConfigs([ConfigEntry("cleanup.policy", policy)])
            #expect(TopicConfig.refusal(of: configs, featureLevel: level) == nil)
            let refusal = TopicConfig.refusal(of: configs, featureLevel: level - 1)
            #expect(refusal?.contains("cleanup.policy=\(policy) needs Martlet 0.4.0") == true)
            let isOurs = TopicConfig.refusal(of: configs, isInternal: true, featureLevel: 1) == nil
            #expect(isOurs)
        }
        let lags = TopicConfigs([
            ConfigEntry("min.compaction.lag.ms", "9"), ConfigEntry("max.compaction.lag.ms", "8"),
        ])
        #expect(TopicConfig.refusal(of: lags)?.contains("min.compaction.lag.ms (9) >") == true)
    }

    @Test func `what is not set has the value that is in force`() {
        var configs = TopicConfigs.defaults
        #expect(configs.maxMessageBytes == 1_048_588)
        #expect(configs.retentionMs == -1)
        #expect(configs.isDeleted && !configs.isCompacted)
        configs["cleanup.policy"] = "compact"
        configs["max.message.bytes"] = "100"
        configs["retention.bytes"] = "5"
        #expect(configs.isCompacted && !configs.isDeleted && configs.maxMessageBytes == 100)
        #expect(
            configs.entries.map(\.key) == [
                "cleanup.policy", "max.message.bytes", "retention.bytes",
            ]
        )
        configs["cleanup.policy"] = nil
        configs["no.such"] = nil
        #expect(configs.isDeleted && configs.entries.count == 2)
    }
}

@Suite struct DelayConfigTests {
    @Test func `the keys of delays wait until every daemon knows them`() {
        for (key, value) in [("martlet.delay.enable", "false"), ("martlet.retry.max", "2")] {
            let configs = TopicConfigs([ConfigEntry(key, value)])
            #expect(TopicConfig.refusal(of: configs, featureLevel: 8)?.contains("0.9.0") == true)
            #expect(TopicConfig.refusal(of: configs, featureLevel: FeatureLevel.delays) == nil)
        }
    }

    @Test func `a topic names neither an address, nor a command, nor an internal topic`() {
        #expect(TopicConfig.martletHalfCheck.refusal(of: "http://host/") != nil)
        #expect(TopicConfig.martletHalfCheck.refusal(of: "/bin/sh") != nil)
        #expect(TopicConfig.martletDeadLetterTopic.refusal(of: "__consumer_offsets") != nil)
        #expect(TopicConfig.martletDeadLetterTopic.refusal(of: "jobs.dead") == nil)
    }
}
