import KafkaProtocol
import Model
import Testing

@testable import ClusterView
@testable import KafkaClient

/// Broker 1 does not know the feature level that the cluster uses.
@Suite struct OutdatedBrokerTests {
    private func features(level: Int16, newest: Int16) throws -> FeatureDescription {
        var supported = ApiVersionsResponse.SupportedFeatureKey()
        (supported.name, supported.maxVersion) = (FeatureDescription.name, newest)
        var used = ApiVersionsResponse.FinalizedFeatureKey()
        (used.name, used.maxVersionLevel) = (FeatureDescription.name, level)
        var response = ApiVersionsResponse()
        response.supportedFeatures = [supported]
        if level > 0 { response.finalizedFeatures = [used] }
        let told = FeatureDescription(response)
        return try #require(told)
    }

    private func leaderless(among ids: [Int32]) -> ClusterReport {
        let brokers: [BrokerDescription] = ids.map { id in
            var broker = BrokerDescription(id: id, address: Address(host: "h", port: Int(id)))
            broker.condition = BrokerCondition()
            broker.condition?.lacksControllers = id == 1
            return broker
        }
        let partition = PartitionDescription(
            id: 0,
            leader: -1,
            leaderEpoch: 1,
            replicas: [1, 2, 3],
            inSync: [],
            offline: []
        )
        let topic = TopicDescription(
            name: "t",
            id: .zero,
            isInternal: false,
            partitions: [partition]
        )
        let quorum = QuorumDescription(leader: 1, epoch: 1, committed: 9, controllers: [])
        return ClusterReport(
            cluster: ClusterDescription(controllerID: 1, brokers: brokers, topics: [topic]),
            moves: [],
            controllers: .success(quorum),
            copiesMin: [:],
            leavingBrokers: [],
            addresses: [:]
        )
    }

    @Test(arguments: [true, false])
    func `the release is named first, and no recovery is advised`(isListed: Bool) throws {
        var report = leaderless(among: isListed ? [1, 2, 3] : [2, 3])
        // One that cannot read its copy of the metadata tells no level in use.
        let old = try features(level: isListed ? 10 : 0, newest: 10)
        let new = try features(level: 11, newest: 11)
        report.noteReleases([1: old, 2: new, 3: new])
        let findings = Finding.all(report)
        try #require(findings.count == 2)
        // Without metadata, nothing shows that it is this cluster's broker 1.
        #expect(findings[0].what.hasPrefix("Broker 1 runs a release that is too old") == isListed)
        #expect(findings[0].advice.hasPrefix("It may belong to another cluster") == !isListed)
        #expect(findings[0].what.contains("too old"))
        #expect(findings[0].advice.contains("Install Martlet 0.11.0 or later"))
        #expect(findings[1].advice.hasPrefix("Do not recover anything: first upgrade broker 1"))
        #expect(report.verdict.contains("the release of 1 broker is too old"))
    }

    @Test func `an older release is no finding before the level rises`() throws {
        var report = leaderless(among: [1, 2, 3])
        let old = try features(level: 10, newest: 10)
        let new = try features(level: 10, newest: 11)
        report.noteReleases([1: old, 2: new, 3: new])
        #expect(report.outdatedBrokers.isEmpty)
    }
}
