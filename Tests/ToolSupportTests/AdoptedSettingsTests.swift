import KafkaClient
import Testing
import ToolSupport

@Suite struct AdoptedSettingsTests {
    @Test func `the settings that a mirror leaves out are named`() {
        let named = ClusterClient.settingsToSetLater(among: [
            "martlet.delay.enable": "true", "message.timestamp.type": "LogAppendTime",
            "message.timestamp.after.max.ms": "\(Int64.max)", "retention.ms": "5",
        ])
        #expect(named == ["martlet.delay.enable", "message.timestamp.type=LogAppendTime"])
    }

    @Test func `an older Kafka's limit for times is named as this cluster takes it`() {
        let named = ClusterClient.settingsToSetLater(among: [
            "message.timestamp.difference.max.ms": "9", "message.timestamp.after.max.ms": "5",
        ])
        #expect(named == ["message.timestamp.after.max.ms=5", "message.timestamp.before.max.ms=9"])
    }

    @Test func `a copy with a chosen number of replicas does not gain more by itself`() {
        let own = ["martlet.replication.factor": "auto", "retention.ms": "5"]
        #expect(ClusterClient.settings(own, forReplicationFactor: 1) == ["retention.ms": "5"])
        #expect(ClusterClient.settings(own, forReplicationFactor: nil) == own)
    }
}
