import InterBrokerProtocol
import Metadata
import Model

// What holds on all brokers: their settings, those of groups, and the quotas of clients.
extension ClusterController {
    /// Kafka's limits for moving replicas, which no broker has.
    private static let throttles: Set<String> = [
        "follower.replication.throttled.rate", "leader.replication.throttled.rate",
        "replica.alter.log.dirs.io.max.bytes.per.second",
    ]

    /// Changes settings of all brokers.
    func alterBrokers(_ change: ConfigChange, validateOnly: Bool) async throws(RequestFailure) {
        // kafka-reassign-partitions deletes them after every move, also if it has set none.
        if change.set.isEmpty, Self.throttles.isSuperset(of: change.removed) { return }
        guard change.name.isEmpty else {
            throw RequestFailure(
                .invalidRequest,
                """
                Only what holds for all brokers can be changed here: name none (kafka-configs: \
                --entity-default). The rest stands in the settings file of broker \(change.name).
                """
            )
        }
        let metadata = store.metadata
        try require(FeatureLevel.brokerConfigs, in: metadata)
        let delta = ConfigDelta(
            set: TopicConfigs(change.set.map { ConfigEntry($0.key, $0.value) }),
            removed: change.removed.sorted()
        )
        for key in delta.removed where BrokerConfig.named(key) == nil {
            throw RequestFailure(.invalidRequest, BrokerConfig.unknown(key))
        }
        for entry in delta.set.entries where BrokerConfig.named(entry.key) == nil {
            throw RequestFailure(.invalidRequest, BrokerConfig.unknown(entry.key))
        }
        // Only the new values: an earlier release may have accepted the others.
        try TopicValidation.validateLengths(of: delta.set)
        var configs = metadata.brokerConfigs
        delta.apply(to: &configs)
        if let refusal = BrokerConfig.refusal(of: configs) {
            throw RequestFailure(.invalidConfig, refusal)
        }
        let defaults = BrokerConfig.topicDefaults(in: configs)
        if TopicValidation.changesLags(from: metadata.topicDefaults, to: defaults) {
            for topic in metadata.topics {
                try TopicValidation.validateLags(of: topic.name, topic.configs, defaults: defaults)
            }
        }
        guard !validateOnly, configs != metadata.brokerConfigs else { return }
        try await commitOrThrow(.changeBrokerConfigs(delta))
    }

    /// Changes settings of a group, which need not exist.
    func alterGroup(_ change: ConfigChange, validateOnly: Bool) async throws(RequestFailure) {
        let metadata = store.metadata
        try require(FeatureLevel.groupConfigs, in: metadata)
        let bytesMax = ClusterMetadata.configuredGroupBytesMax
        guard (1...bytesMax).contains(change.name.utf8.count) else {
            throw RequestFailure(
                .invalidRequest,
                "The name of a group with settings has 1 to \(bytesMax) bytes."
            )
        }
        for key in change.removed + change.set.keys.sorted() where GroupConfig.named(key) == nil {
            throw RequestFailure(.invalidConfig, GroupConfig.unknown(key))
        }
        let before = metadata.configs(ofGroup: change.name)
        let delta = ConfigDelta(
            set: TopicConfigs(change.set.map { ConfigEntry($0.key, $0.value) }),
            removed: before.entries.map(\.key).filter { change.removed.contains($0) }
        )
        var configs = before
        delta.apply(to: &configs)
        if let refusal = GroupConfig.refusal(of: configs) {
            throw RequestFailure(.invalidConfig, refusal)
        }
        guard !validateOnly, configs != before else { return }
        try await commitOrThrow(
            .changeGroupConfigs(GroupConfigChange(group: change.name, configs: delta))
        )
    }

    /// Changes how much clients may ask of each broker.
    func alterClientQuotas(
        _ request: ControllerAlterClientQuotasRequest
    ) async throws(Refusal) -> ControllerAlterClientQuotasResponse {
        _ = try requireLeaderState()
        var results: [NamedResult] = []
        for alteration in request.quotas {
            do throws(RequestFailure) {
                let change = try validated(alteration)
                if !request.validateOnly {
                    try await commitOrThrow(.changeClientQuota(change))
                }
                results.append(NamedResult(name: "", errorCode: 0))
            } catch {
                results.append(
                    NamedResult(name: "", errorCode: error.code.rawValue, message: error.message)
                )
            }
        }
        await waitForBrokers(until: clock.now + configuration.announceWaitMax)
        return ControllerAlterClientQuotasResponse(quotas: results)
    }

    private func validated(
        _ alteration: QuotaAlteration
    ) throws(RequestFailure) -> ClientQuotaChange {
        try require(FeatureLevel.clientQuotas, in: store.metadata)
        let entity = QuotaEntity(
            user: alteration.user.map { QuotaSubject(name: $0.name) },
            clientID: alteration.clientID.map { QuotaSubject(name: $0.name) },
            address: alteration.address.map { QuotaSubject(name: $0.name) }
        )
        if entity.address != nil { try require(FeatureLevel.addressQuotas, in: store.metadata) }
        guard (entity.user == nil && entity.clientID == nil) == (entity.address != nil) else {
            throw RequestFailure(
                .invalidRequest,
                "A quota is for a user, a client id or both, or for an address."
            )
        }
        for name in [entity.user, entity.clientID, entity.address].compactMap(\.?.name)
        where name.isEmpty || name.utf8.count > QuotaSubject.nameBytesMax {
            throw RequestFailure(
                .invalidRequest,
                "A name in a quota has 1 to \(QuotaSubject.nameBytesMax) bytes."
            )
        }
        var entries: [ConfigEntry] = []
        for (key, value) in alteration.set {
            let kind = try quotaKind(key, of: entity)
            if let refusal = kind.refusal(of: value) {
                throw RequestFailure(.invalidRequest, refusal)
            }
            entries.append(ConfigEntry(key, kind.text(of: value)))
        }
        for key in alteration.removed { _ = try quotaKind(key, of: entity) }
        return ClientQuotaChange(
            entity: entity,
            limits: ConfigDelta(set: TopicConfigs(entries), removed: alteration.removed.sorted())
        )
    }

    private func quotaKind(
        _ key: String,
        of entity: QuotaEntity
    ) throws(RequestFailure) -> QuotaKind {
        if let kind = QuotaKind(rawValue: key), entity.mayLimit(kind) { return kind }
        let known = QuotaKind.allCases.filter(entity.mayLimit).map(\.rawValue)
        let clients = entity.address == nil ? "users and client ids" : "addresses"
        throw RequestFailure(
            .invalidRequest,
            "Martlet does not limit \(key) of \(clients), only \(known.joined(separator: ", "))."
        )
    }

    /// Throws if an older daemon could not read what is asked for.
    func require(
        _ level: Int,
        in metadata: ClusterMetadata
    ) throws(RequestFailure) {
        guard metadata.featureLevel < level else { return }
        throw RequestFailure(
            .unsupportedVersion,
            "This needs \(FeatureLevel.requirement(of: level))."
        )
    }
}
