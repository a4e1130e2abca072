import KafkaProtocol

/// How much some clients may ask of each broker.
public struct QuotaDescription: Equatable, Sendable {
    /// The user, the client id or the address that a quota is for.
    public enum Subject: Equatable, Sendable {
        /// One of them.
        case name(String)
        /// Each one that no quota names.
        case others
    }

    /// The user; nil for any.
    public var user: Subject?
    /// The client id; nil for any.
    public var clientID: Subject?
    /// The address that they connect from; nil for any.
    public var address: Subject?
    /// The limits by Kafka's names, such as `producer_byte_rate`.
    public var limits: [String: Double]
}

// What holds for all brokers, and for their clients.
extension ClusterClient {
    /// Asks what is configured for all brokers; with a broker's number, for all that it has.
    public func brokerConfigs(
        of broker: Int32? = nil
    ) async throws(KafkaClientError) -> [ConfigDescription] {
        let request = Self.configsRequest(ofBroker: broker)
        if broker != nil { _ = try? await once { core, done in core.describe([], done) } }
        let response: DescribeConfigsResponse = try await retrying { [request] core, done in
            // Only the broker itself knows what its settings file says.
            core.connection(to: broker.flatMap { core.brokers[$0] }) { result in
                switch result {
                case .failure(let error): done(.failure(error))
                case .success(let connection):
                    core.call(.describeConfigs, request, over: connection, done)
                }
            }
        }
        return try Self.settings(in: response.results.first)
    }

    /// Asks each broker once for its settings; those that do not tell are left out.
    public func brokerConfigs(
        at brokers: [BrokerDescription]
    ) async -> [Int32: [ConfigDescription]] {
        await withTaskGroup(of: (Int32, [ConfigDescription]?).self) { group in
            for broker in brokers {
                group.addTask { (broker.id, try? await self.ownConfigs(of: broker)) }
            }
            var all: [Int32: [ConfigDescription]] = [:]
            for await (id, configs) in group { all[id] = configs }
            return all
        }
    }

    private func ownConfigs(
        of broker: BrokerDescription
    ) async throws(KafkaClientError) -> [ConfigDescription] {
        let request = Self.configsRequest(ofBroker: broker.id)
        let answer: DescribeConfigsResponse =
            try await ask(broker.address, .describeConfigs, request)
        return try Self.settings(in: answer.results.first)
    }

    private static func configsRequest(ofBroker broker: Int32?) -> DescribeConfigsRequest {
        var resource = DescribeConfigsRequest.DescribeConfigsResource()
        resource.resourceType = Self.brokerResource
        resource.resourceName = broker.map(String.init) ?? ""
        resource.configurationKeys = nil
        var request = DescribeConfigsRequest()
        request.resources = [resource]
        return request
    }

    /// Changes what is configured for all brokers, or only asks whether it could be done.
    public func alterBrokers(
        set: [(name: String, value: String)],
        reset: [String] = [],
        validateOnly: Bool = false
    ) async throws(KafkaClientError) {
        let outcomes = try await alterConfigs(
            of: [""],
            type: Self.brokerResource,
            set: set,
            reset: reset,
            validateOnly: validateOnly
        )
        if let error = outcomes.first?.error { throw error }
    }

    /// Kafka's number for brokers among all that can be configured.
    private static let brokerResource: Int8 = 4

    /// Asks for all quotas.
    public func quotas() async throws(KafkaClientError) -> [QuotaDescription] {
        let response: DescribeClientQuotasResponse = try await retrying { core, done in
            core.anyConnection { result in
                switch result {
                case .failure(let error): done(.failure(error))
                case .success(let connection):
                    let request = DescribeClientQuotasRequest()
                    core.call(.describeClientQuotas, request, over: connection, done)
                }
            }
        }
        if let error = KafkaClientError(code: response.errorCode, message: response.errorMessage) {
            throw error
        }
        return (response.entries ?? []).map { entry in
            var quota = QuotaDescription(limits: [:])
            for part in entry.entity {
                let subject = part.entityName.map { QuotaDescription.Subject.name($0) } ?? .others
                switch part.entityType {
                case "user": quota.user = subject
                case "ip": quota.address = subject
                default: quota.clientID = subject
                }
            }
            for value in entry.values { quota.limits[value.key] = value.value }
            return quota
        }
    }

    /// Changes limits of some clients, or only asks whether it could be done.
    ///
    /// Limits that are named nowhere stay as they are.
    public func alterQuota(
        user: QuotaDescription.Subject?,
        clientID: QuotaDescription.Subject?,
        address: QuotaDescription.Subject? = nil,
        set: [(name: String, value: Double)],
        reset: [String] = [],
        validateOnly: Bool = false
    ) async throws(KafkaClientError) {
        typealias Entry = AlterClientQuotasRequest.EntryData
        var entry = Entry()
        for (type, subject) in [("user", user), ("client-id", clientID), ("ip", address)] {
            guard let subject else { continue }
            var part = Entry.EntityData()
            part.entityType = type
            if case .name(let name) = subject { part.entityName = name }
            entry.entity.append(part)
        }
        entry.ops = set.map { name, value in
            var step = Entry.OpData()
            (step.key, step.value) = (name, value)
            return step
        }
        entry.ops += reset.map { name in
            var step = Entry.OpData()
            (step.key, step.remove) = (name, true)
            return step
        }
        var request = AlterClientQuotasRequest()
        request.entries = [entry]
        request.validateOnly = validateOnly
        let response: AlterClientQuotasResponse = try await atController(
            .alterClientQuotas,
            request,
            changes: !validateOnly
        ) { $0.entries.map(\.errorCode) }
        let result = response.entries.first ?? AlterClientQuotasResponse.EntryData()
        if let error = KafkaClientError(code: result.errorCode, message: result.errorMessage) {
            throw error
        }
    }
}
