import Testing

@testable import ClusterView
@testable import KafkaClient

@Suite struct DifferingSettingsTests {
    private func said(_ name: String, _ values: [Int32: String]) -> [String] {
        var configs = values.mapValues {
            [ConfigDescription(name: name, value: $0, isDefault: false)]
        }
        // A broker of an older release.
        configs[9] = []
        return Finding.differingSettings(configs).map(\.what)
    }

    @Test func `only differences in common settings are named`() {
        let name = "martlet.common.check_backs"
        let expected = "The brokers differ in check_backs: orders on broker 1,3; none on broker 2."
        #expect(said(name, [1: "orders", 2: "", 3: "orders"]) == [expected])
        #expect(said(name, [1: "orders", 2: "orders"]).isEmpty)
        #expect(said("broker.id", [1: "1", 2: "2"]).isEmpty)
    }

    @Test func `controllers are compared in the keys that they tell`() {
        var quorum = QuorumDescription(leader: 1, epoch: 1, committed: 0, controllers: [])
        quorum.settings = [1: ["a": "1", "b": "1"], 2: ["a": "2", "b": "1"], 3: ["a": "1"]]
        let found = Finding.differingSettings(of: quorum)
        let expected = "The controllers differ in a: 1 on controller 1,3; 2 on controller 2."
        #expect(found.map(\.what) == [expected])
        #expect(found.first?.advice == "Correct the settings, and restart controllerd there.")
    }
}
