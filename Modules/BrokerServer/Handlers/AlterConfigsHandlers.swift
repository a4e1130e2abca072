import InterBrokerProtocol
import KafkaProtocol
import Metadata
import Model
import NIOCore

/// IncrementalAlterConfigs and AlterConfigs: change what is configured for topics, groups and all
/// brokers, while they run.
///
/// Both become one order for the controller leader, which answers once the brokers know of it.
enum AlterConfigsHandlers {
    /// Changes the keys that are named, and leaves the others as they are.
    static func incremental(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try IncrementalAlterConfigsRequest(reading: &reader, version: request.version)
        let alterations = body.resources.map { resource in
            Alteration(
                resourceType: resource.resourceType,
                name: resource.resourceName,
                steps: resource.configs.map { ($0.name, $0.configOperation, $0.value) }
            )
        }
        alter(broker, request, alterations, validateOnly: body.validateOnly) { results in
            var response = IncrementalAlterConfigsResponse()
            response.responses = zip(alterations, results).map { alteration, result in
                var answer = IncrementalAlterConfigsResponse.AlterConfigsResourceResponse()
                answer.resourceType = alteration.resourceType
                answer.resourceName = alteration.name
                answer.errorCode = result.errorCode
                answer.errorMessage = result.errorCode == 0 ? nil : result.message
                return answer
            }
            request.answer { response.write(to: &$0, version: request.version) }
        }
    }

    /// Sets the keys that are named, and returns all others to their defaults.
    static func replace(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try AlterConfigsRequest(reading: &reader, version: request.version)
        let alterations = body.resources.map { resource in
            Alteration(
                resourceType: resource.resourceType,
                name: resource.resourceName,
                steps: resource.configs.map { ($0.name, Operation.set.rawValue, $0.value) },
                replacesAll: true
            )
        }
        alter(broker, request, alterations, validateOnly: body.validateOnly) { results in
            var response = AlterConfigsResponse()
            response.responses = zip(alterations, results).map { alteration, result in
                var answer = AlterConfigsResponse.AlterConfigsResourceResponse()
                answer.resourceType = alteration.resourceType
                answer.resourceName = alteration.name
                answer.errorCode = result.errorCode
                answer.errorMessage = result.errorCode == 0 ? nil : result.message
                return answer
            }
            request.answer { response.write(to: &$0, version: request.version) }
        }
    }

    /// Has the controllers change what can be changed; results come in the order of the request.
    private static func alter(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ alterations: [Alteration],
        validateOnly: Bool,
        _ done: @escaping ([NamedResult]) -> Void
    ) {
        var results = alterations.map { NamedResult(name: $0.name, errorCode: 0) }
        var changes: [(place: Int, change: ConfigChange)] = []
        var seen: Set<String> = []
        for (place, alteration) in alterations.enumerated() {
            do throws(ConfigRefusal) {
                if let error = request.configError(
                    .alterConfigs,
                    alteration.resourceType,
                    alteration.name
                ) {
                    throw ConfigRefusal(error, AccessDenial.message)
                }
                guard seen.insert("\(alteration.resourceType) \(alteration.name)").inserted else {
                    throw ConfigRefusal(.invalidRequest, "Each resource may be named only once.")
                }
                let change = try alteration.change(in: broker.metadata)
                let target = change.set[TopicConfig.martletDeadLetterTopic.name]
                if let refusal = request.refusal(ofDeadLetterTopic: target, for: change.name) {
                    throw ConfigRefusal(refusal.error, refusal.message)
                }
                if change.resourceType == ConfigResourceType.topic,
                    let text = broker.refusal(
                        ofCheck: change.set[TopicConfig.martletHalfCheck.name]
                    )
                {
                    throw ConfigRefusal(.invalidConfig, text)
                }
                changes.append((place, change))
            } catch {
                results[place].errorCode = error.code.rawValue
                results[place].message = error.message
            }
        }
        guard let controllers = broker.controllers, !changes.isEmpty else { return done(results) }
        let order = ControllerAlterConfigsRequest(
            resources: changes.map(\.change),
            validateOnly: validateOnly
        )
        controllers.forward(order, items: \.resources, outcomes: \.resources, of: request) {
            result in
            for (number, (place, _)) in changes.enumerated() {
                switch result {
                case .success(let response) where number < response.resources.count:
                    results[place] = response.resources[number]
                case .failure(let refusal):
                    results[place].errorCode = refusal.clientError.rawValue
                    results[place].message = refusal.clientMessage
                case .success:
                    results[place].errorCode = KafkaError.requestTimedOut.rawValue
                    results[place].message = "the controllers did not answer"
                }
            }
            done(results)
        }
    }
}

extension KafkaRequest {
    /// Why the client may not see or change what is configured for a resource; nil if it may.
    ///
    /// - Parameter type: a `ConfigResourceType`; all except topics and groups belong to the
    ///   cluster.
    func configError(_ operation: AccessOperation, _ type: Int8, _ name: String) -> KafkaError? {
        switch type {
        case ConfigResourceType.topic:
            allows(operation, .topic(name)) ? nil : .topicAuthorizationFailed
        case ConfigResourceType.group:
            allows(operation, .group(name)) ? nil : .groupAuthorizationFailed
        default: allows(operation, .cluster) ? nil : .clusterAuthorizationFailed
        }
    }
}

/// Why a configuration is not changed.
private struct ConfigRefusal: Error {
    var code: KafkaError
    var message: String

    init(_ code: KafkaError, _ message: String) {
        self.code = code
        self.message = message
    }
}

/// What is done to a key, as Kafka numbers it.
private enum Operation: Int8 {
    case set = 0
    case delete = 1
    case append = 2
    case subtract = 3
}

/// The changes that a client wants for one resource.
private struct Alteration {
    var resourceType: Int8
    var name: String
    var steps: [(key: String, operation: Int8, value: String?)]
    /// Whether keys that are not named return to their defaults.
    var replacesAll = false

    private var isBroker: Bool { resourceType == ConfigResourceType.broker }
    private var isGroup: Bool { resourceType == ConfigResourceType.group }

    /// The same for the controllers.
    func change(in metadata: MetadataCache) throws(ConfigRefusal) -> ConfigChange {
        guard resourceType == ConfigResourceType.topic || isBroker || isGroup else {
            throw ConfigRefusal(
                .invalidRequest,
                "Only topics, groups and brokers can be configured."
            )
        }
        guard !isGroup || GroupName.isAllowed(name) else {
            throw ConfigRefusal(.invalidGroupID, GroupName.refusal)
        }
        guard Set(steps.map(\.key)).count == steps.count else {
            throw ConfigRefusal(.invalidRequest, "Each key may be named only once.")
        }
        var change = ConfigChange(resourceType: resourceType, name: name)
        for step in steps {
            guard let operation = Operation(rawValue: step.operation) else {
                throw ConfigRefusal(.invalidRequest, "Unknown operation \(step.operation).")
            }
            guard operation != .delete else {
                change.removed.append(step.key)
                continue
            }
            guard let given = step.value else {
                throw ConfigRefusal(.invalidRequest, "\(step.key) needs a value.")
            }
            guard let value = plain(given, of: step.key) else { continue }
            guard operation != .set else {
                change.set[step.key] = value
                continue
            }
            // Splitting long lists would hold up this event loop, and then the controller.
            guard value.utf8.count <= ConfigSpelling.bytesMax else {
                throw ConfigRefusal(.invalidConfig, "The value of \(step.key) is too long.")
            }
            let list = ListChange(key: step.key, texts: value, adds: operation == .append)
            change.set[step.key] = list.applied(to: try self.list(step.key, in: metadata.cluster))
            change.lists = (change.lists ?? []) + [list]
        }
        if replacesAll, isBroker {
            change.removed = BrokerConfig.all.map(\.name).filter { change.set[$0] == nil }
        } else if replacesAll, isGroup {
            change.removed = GroupConfig.all.map(\.name).filter { change.set[$0] == nil }
        } else if replacesAll {
            // Clients of Kafka name all keys that they know; Martlet's own they do not.
            change.removed = TopicConfig.all.filter { !$0.isMartletsOwn }.map(\.name)
                .filter { change.set[$0] == nil }
        }
        return change
    }

    /// A value as it is stored; nil if there is nothing to store.
    private func plain(_ value: String, of key: String) -> String? {
        guard isBroker || isGroup else { return ConfigSpelling.plain(value, ofTopicKey: key) }
        return ConfigSpelling.plain(value, isBroker ? BrokerConfig.named(key)?.values.kind : nil)
    }

    /// The value of a list, as far as this broker knows it.
    private func list(_ key: String, in metadata: ClusterMetadata) throws(ConfigRefusal) -> String {
        let config = isBroker ? BrokerConfig.named(key)?.values : TopicConfig.named(key)
        guard let config, config.kind == .list, !isGroup else {
            throw ConfigRefusal(.invalidConfig, "\(key) is no list: it can only be set or deleted.")
        }
        let present =
            isBroker
            ? metadata.brokerConfigs[key] : metadata.configs(ofTopic: name)?[config.name]
        return present ?? config.defaultValue
    }
}
