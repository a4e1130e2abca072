import InterBrokerProtocol
import KafkaProtocol
import Model
import Testing

@testable import BrokerServer

/// Kafka's requests about features.
@Suite struct FeatureTests {
    private func update(
        _ client: TestClient,
        feature: String = "martlet.version",
        level: Int16 = 2,
        type: Int8 = 1
    ) async throws -> UpdateFeaturesResponse {
        var update = UpdateFeaturesRequest.FeatureUpdateKey()
        update.feature = feature
        update.maxVersionLevel = level
        update.upgradeType = type
        var request = UpdateFeaturesRequest()
        request.featureUpdates = [update]
        return try await client.call(
            .updateFeatures,
            1,
            request,
            UpdateFeaturesResponse.self
        )
    }

    @Test func `the controllers decide on a level, and their words reach the client`() async throws
    {
        let broker = try await TestBroker.start()
        try await broker.reference.run { broker in
            (broker.controllers as? TestController)?.quorum = { request in
                guard let request = request as? ControllerUpdateFeaturesRequest else {
                    return nil
                }
                return ControllerUpdateFeaturesResponse(
                    refusal: request.level == 2 ? nil : "not yet"
                )
            }
        }
        let client = try await broker.client()
        #expect(try await update(client).errorCode == 0)
        let refused = try await update(client, level: 3)
        #expect(refused.errorCode == KafkaError.featureUpdateFailed.rawValue)
        #expect(refused.errorMessage == "not yet" && refused.results.first?.errorCode == 96)
        #expect(try await update(client, feature: "metadata.version").errorCode == 95)
        #expect(try await update(client, type: 2).errorCode == 96)
        try await broker.stop()
    }

    @Test func `only clients that can read tags are told of features`() async throws {
        let broker = try await TestBroker.start()
        let client = try await broker.client()
        var request = ApiVersionsRequest()
        request.clientSoftwareVersion = "1"
        for (name, isTold) in [("librdkafka", false), ("martlet", true)] {
            request.clientSoftwareName = name
            let answer = try await client.call(.apiVersions, 3, request, ApiVersionsResponse.self)
            #expect(answer.supportedFeatures.isEmpty != isTold, "\(name)")
        }
        try await broker.stop()
    }
}
