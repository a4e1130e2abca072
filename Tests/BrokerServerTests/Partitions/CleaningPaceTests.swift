import KafkaProtocol
import Metadata
import Model
import Testing

@testable import BrokerServer

@Suite struct CleaningPaceTests {
    @Test func `several logs are cleaned in a second, but none of them twice`() throws {
        let manual = try ManualBroker()
        defer { manual.close() }
        let (shard, names) = (manual.broker.shard, ["a", "b", "c"])
        manual.controller.commit(.setFeatureLevel(FeatureLevel.newest))
        for name in names { manual.createTopic(name) }
        let client = try manual.connect()
        let configs = TopicConfigs([
            ConfigEntry("cleanup.policy", "compact"), ConfigEntry("min.cleanable.dirty.ratio", "0"),
        ])
        func makeAllDue() throws {
            for name in names {
                let request = ServingTests.produceRequest(name, 0, testBatch(["x"]))
                manual.receive(TestClient.frame(.produce, 9, request), on: client)
                manual.settle()
                let partition = try #require(shard.table.partition(name, 0))
                partition.endSegment(now: 1)
                manual.settle()
                partition.compaction = CompactionRules(configs)
            }
        }
        func cleaningsInRestOfSecond() -> Int {
            (1...9).count { (tick: UInt64) in
                manual.settle()
                shard.tick(tick, isLed: false)
                return shard.upkeep.isCleaning
            }
        }
        try makeAllDue()
        shard.upkeep.cleanLogs()
        try #require(shard.upkeep.isCleaning)
        manual.settle()
        try makeAllDue()
        #expect(cleaningsInRestOfSecond() == 2)
    }
}
