public import Model

extension MetadataCommand {
    /// What the audit says of this command, before it is applied; nil for what concerns nobody.
    ///
    /// Topics, settings, quotas and rights are always told. What the cluster also does by itself,
    /// such as moving replicas, is told only if a user wanted it.
    public func record(
        in metadata: ClusterMetadata,
        version: MetadataVersion,
        from origin: CommandOrigin
    ) -> ChangeRecord? {
        guard
            let change = topicChange(metadata) ?? settingChange ?? userChange(metadata)
                ?? (origin.requester == nil ? nil : clusterChange(metadata))
        else { return nil }
        return ChangeRecord(
            version: version,
            kind: change.kind,
            from: origin,
            change.operation,
            change.resource,
            change.text
        )
    }

    private typealias Description = (
        kind: ChangeRecord.Kind, operation: AccessOperation, resource: AccessResource, text: String
    )

    private static func partitions(_ count: Int) -> String {
        count == 1 ? "1 partition" : "\(count) partitions"
    }

    private func topicChange(_ metadata: ClusterMetadata) -> Description? {
        switch self {
        case .createTopic(let creation):
            let text = """
                Created topic \(creation.name) with \(Self.partitions(creation.assignments.count)) \
                and replication factor \(creation.assignments.first?.count ?? 0)
                """
            return (.topicCreated, .create, .topic(creation.name), text)
        case .createPartitions(let creation):
            guard let topic = metadata.topic(creation.topicID) else { return nil }
            let before = topic.partitions.count
            let text = """
                Topic \(topic.name) has \(before + creation.assignments.count) partitions now \
                instead of \(before)
                """
            return (.topicAltered, .alter, .topic(topic.name.text), text)
        case .deleteTopic(let id):
            guard let topic = metadata.topic(id) else { return nil }
            let text = "Deleted topic \(topic.name) with \(Self.partitions(topic.partitions.count))"
            return (.topicDeleted, .delete, .topic(topic.name.text), text)
        case .setTopicConfigs(let change):
            guard let topic = metadata.topic(change.topicID) else { return nil }
            let (before, after) = (topic.configs, change.configs)
            let added = after.entries.map(\.key).filter { before[$0] == nil }
            let keys = (before.entries.map(\.key) + added).sorted()
            // New settings may delete records at once, so both values are told.
            let changes = keys.filter { before[$0] != after[$0] }.map { key in
                let former = before[key] ?? "the default"
                return "\(key) is \(after[key] ?? "the default") instead of \(former)"
            }
            let text = "Changed the settings of topic \(topic.name): \(Self.list(changes))"
            return (.settingChanged, .alterConfigs, .topic(topic.name.text), text)
        default: return nil
        }
    }

    private var settingChange: Description? {
        switch self {
        case .changeBrokerConfigs(let delta):
            let text = "Changed the settings of all brokers: \(Self.describe(delta))"
            return (.settingChanged, .alterConfigs, .cluster, text)
        case .changeGroupConfigs(let change):
            let text =
                "Changed the settings of group \(change.group): \(Self.describe(change.configs))"
            return (.settingChanged, .alterConfigs, .group(change.group), text)
        case .changeClientQuota(let change):
            func name(_ subject: QuotaSubject) -> String { subject.name ?? "(any other)" }
            let clients = [
                change.entity.user.map { "user \(name($0))" },
                change.entity.clientID.map { "client id \(name($0))" },
                change.entity.address.map { "address \(name($0))" },
            ].compactMap(\.self).joined(separator: " and ")
            let text = "Changed the quota of \(clients): \(Self.describe(change.limits))"
            return (.quotaChanged, .alterConfigs, .cluster, text)
        case .changeAccessRules(let change):
            // Every rule is named, or one could be hidden among many. The leader sees to it that
            // those of one command fit into a line.
            func names(_ rules: [AccessRule]) -> String { Self.list(rules.map(\.description)) }
            let texts = [
                change.removed.isEmpty ? nil : "Deleted access rules: \(names(change.removed))",
                change.added.isEmpty ? nil : "Added access rules: \(names(change.added))",
            ]
            let text = texts.compactMap(\.self).joined(separator: "; ")
            return (.accessRulesChanged, .alter, .cluster, text)
        default: return nil
        }
    }

    private func userChange(_ metadata: ClusterMetadata) -> Description? {
        guard case .changeUser(let change) = self else { return nil }
        let name = change.name
        let former = metadata.user(name)?.credentials.map(\.mechanism) ?? []
        if change.set.isEmpty, former.allSatisfy({ change.removed.contains($0) }) {
            return (.userChanged, .delete, .user(name), "Deleted user \(name)")
        }
        let changes =
            change.set.map { "a new password for \($0.mechanism.rawValue)" }
            + change.removed.map { "none for \($0.rawValue)" }
        let text = "\(former.isEmpty ? "Created" : "Changed") user \(name): \(Self.list(changes))"
        return (.userChanged, former.isEmpty ? .create : .alter, .user(name), text)
    }

    /// One command adds a controller, replaces it, or only notes where a member is.
    private static func words(
        for placement: ControllerPlacement,
        _ metadata: ClusterMetadata
    ) -> String {
        let known = metadata.controllerReplicas(of: placement.id).filter { $0.state != .leaving }
        if known.isEmpty { return "Added controller \(placement.id)" }
        return known.contains(where: placement.isOf)
            ? "Noted that controller \(placement.id) is"
            : "Replaced controller \(placement.id) by an empty one"
    }

    private func clusterChange(_ metadata: ClusterMetadata) -> Description? {
        let text: String
        switch self {
        case .reassignPartition(let move):
            guard let partition = metadata.partition(move.group) else { return nil }
            let name = partition.topicPartition
            let target = move.brokers.map { "to brokers \(Self.list($0.map(\.description)))" }
            text = "Began to move partition \(name) \(target ?? "back to where it was")"
            return (.clusterChanged, .alter, .topic(partition.topic.text), text)
        case .emptyPartition(let emptying):
            guard let partition = metadata.partition(emptying.group) else { return nil }
            text = """
                Gave up all records of partition \(partition.topicPartition), which begins again \
                at offset \(emptying.origin.offset)
                """
            return (.clusterChanged, .alter, .topic(partition.topic.text), text)
        case .replaceReplicas(let lost):
            // Users cause this only by recovering one partition.
            guard let partition = lost.first.flatMap({ metadata.partition($0.group) }) else {
                return nil
            }
            text = """
                Gave up copies of partition \(partition.topicPartition) to recover it: \
                \(Self.list(lost.map { "on broker \($0.node.broker)" }))
                """
            return (.clusterChanged, .alter, .topic(partition.topic.text), text)
        case .placeController(let placement):
            text = "\(Self.words(for: placement, metadata)) at \(placement.address)"
        case .removeController(let id): text = "Removed controller \(id)"
        case .releaseBroker(let run): text = "Released the number of broker \(run.broker)"
        case .decommissionBroker(let id): text = "Decommissioned broker \(id)"
        case .recommissionBroker(let id): text = "Took back that broker \(id) is decommissioned"
        case .setFeatureLevel(let level): text = "Raised the feature level to \(level)"
        default: return nil
        }
        return (.clusterChanged, .alter, .cluster, text)
    }

    private static func describe(_ delta: ConfigDelta) -> String {
        list(
            delta.set.entries.map { "\($0.key) is \($0.value)" }
                + delta.removed.map { "\($0) is not set" }
        )
    }

    private static func list(_ parts: [String]) -> String { parts.joined(separator: ", ") }
}
