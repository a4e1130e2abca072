import KafkaProtocol
public import Model

/// What a cluster uses of its releases' features.
public struct FeatureDescription: Equatable, Sendable {
    /// Its name in Kafka's requests.
    static let name = "martlet.version"

    /// The level that the cluster uses; 0 if the broker has no metadata.
    public let level: Int
    /// The highest level that the broker that answered knows.
    public let newest: Int

    /// Reads what a broker tells of itself; nil if it tells nothing of levels.
    init?(_ response: ApiVersionsResponse) {
        guard let supported = response.supportedFeatures.first(where: { $0.name == Self.name })
        else { return nil }
        let used = response.finalizedFeatures.first { $0.name == Self.name }
        level = Int(used?.maxVersionLevel ?? 0)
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
        let told: FeatureDescription? = try await once { core, done in
            core.anyConnection { result in done(result.map(\.features)) }
        }
        return told?.level == 0 ? nil : told
    }

    /// What each of some brokers tells of feature levels; those that tell nothing are left out.
    ///
    /// - Invariant: as it was when the connections were opened.
    public func features(of brokers: [Int32: Address]) async -> [Int32: FeatureDescription] {
        var found: [Int32: FeatureDescription] = [:]
        for (id, address) in brokers { found[id] = try? await features(at: address) }
        return found
    }

    private func features(at address: Address) async throws(KafkaClientError) -> FeatureDescription?
    {
        try await once { core, done in
            core.connection(to: address) { result in done(result.map(\.features)) }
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
