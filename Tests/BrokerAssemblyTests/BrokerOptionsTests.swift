import BrokerServer
import Model
import NIOCore
import Settings
import Testing

@testable import BrokerAssembly

@Suite struct BrokerOptionsTests {
    private func settings(_ lines: String = "") throws -> BrokerSettings {
        try BrokerSettings.parse("broker_id: 0\ncontrollers: [\"1@127.0.0.1:9190\"]\n" + lines)
    }

    @Test func `consumer groups have Kafka's times unless the settings name others`() throws {
        let usual = try settings().brokerOptions.consumerGroups
        #expect(usual.initialRebalanceDelay == .seconds(3))
        #expect(usual.sessionTimeoutMin == .seconds(6))
        #expect(usual.sessionTimeoutMax == .minutes(30))
        let lines = """
            group_initial_rebalance_delay_ms: 0
            group_min_session_timeout_ms: 1000
            group_max_session_timeout_ms: 2000
            """
        let changed = try settings(lines).brokerOptions.consumerGroups
        #expect(changed.initialRebalanceDelay == .zero)
        #expect(changed.sessionTimeoutMin == .seconds(1))
        #expect(changed.sessionTimeoutMax == .seconds(2))
    }

    @Test func `settings that may take more memory than the unit allows are named`() throws {
        #expect(
            try settings("tail_cache_bytes: 1GiB").memoryShortage(limit: 1 << 30) == """
                it may have 1024 MiB of memory and may need 1648 (the program 48, \
                client_memory_bytes 256, tail_cache_bytes 1024, compaction_memory_bytes 64, \
                producers or transactions or share groups 256): raise MemoryMax= of the unit, or \
                lower these settings; the last part follows client_memory_bytes
                """
        )
    }

    @Test func `what partitions remember counts towards the memory that a broker needs`() throws {
        let fixed = try settings("client_memory_bytes: 256MiB")
        #expect(fixed.memoryShortage(limit: 687 << 20) != nil)
        #expect(fixed.memoryShortage(limit: 688 << 20) == nil)
    }

    @Test(arguments: [352, 512, 1024, 65_536])
    func `the default settings fit into every usual limit of memory`(mebibytes: Int) throws {
        #expect(try settings().memoryShortage(limit: mebibytes << 20) == nil)
    }

    @Test func `common settings hide the differences that are meant`() throws {
        let one = try settings("rack: a\nsuper_users: [\"User:x\", \"User:y\"]\n").brokerOptions
        let two = try settings("rack: b\nsuper_users: [\"User:y\", \"User:x\"]\n").brokerOptions
        #expect(one.commonSettings == two.commonSettings)
        #expect(one.commonSettings["offsets_retention_minutes"] == "10080")
        #expect(one.commonSettings["transaction_max_timeout_ms"] == "900000")
    }

    @Test func `number, rack and disks reach the broker`() throws {
        let options = try settings("rack: east\ndata_directories: [/a, /b]\n").brokerOptions
        #expect(options.brokerID == 0)
        #expect(options.rack == "east")
        #expect(options.dataDirectories == ["/a", "/b"])
    }

    @Test func `a broker has as many shards as are set, else one for each core but one`() throws {
        #expect(try settings("shards: 3\n").shardMap.count == 3)
        #expect((1...max(1, System.coreCount - 1)).contains(try settings().shardMap.count))
    }
}
