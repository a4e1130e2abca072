import KafkaProtocol

/// What a cluster uses of its releases' features.
public struct FeatureDescription: Equatable, Sendable {
    /// Its name in Kafka's requests.
    static let name = "martlet.version"

    /// The level that the cluster uses.
    public let level: Int
    /// The highest level that the broker that answered knows.
    public let newest: Int

    /// Reads what a broker tells of itself; nil if it tells nothing of levels.
    init?(_ response: ApiVersionsResponse) {
        guard let supported = response.supportedFeatures.first(where: { $0.name == Self.name }),
            let used = response.finalizedFeatures.first(where: { $0.name == Self.name })
        else { return nil }
        level = Int(used.maxVersionLevel)
        newest = Int(supported.maxVersion)
    }
}

extension ApiVersionsRequest {
    /// The request of this client; brokers tell it more than others, because of its name.
    static var own: ApiVersionsRequest {
        var request = ApiVersionsRequest()
        request.clientSoftwareName = "martlet"
        request.clientSoftwareVersion = "0.1"
        return request
    }
}

extension ClusterClient {
    /// The cluster's feature level as the asked broker knows it; nil if the broker does not tell.
    ///
    /// - Invariant: as it was when the connection was opened.
    public func features() async throws(KafkaClientError) -> FeatureDescription? {
        try await once { core, done in
            core.anyConnection { result in done(result.map(\.features)) }
        }
    }

    /// Lets the cluster use the features up to a level, or only asks whether it could.
    public func updateFeatures(
        to level: Int,
        validateOnly: Bool
    ) async throws(KafkaClientError) {
        var update = UpdateFeaturesRequest.FeatureUpdateKey()
        update.feature = FeatureDescription.name
        update.maxVersionLevel = Int16(clamping: level)
        var request = UpdateFeaturesRequest()
        request.featureUpdates = [update]
        request.validateOnly = validateOnly
        let _: UpdateFeaturesResponse = try await askBroker(
            .updateFeatures,
            request,
            changes: !validateOnly
        ) {
            ($0.errorCode, $0.errorMessage)
        }
    }
}
