import KafkaProtocol
import Metadata
import Model

/// DescribeConfigs: what is configured for topics, groups, this broker, and all brokers.
enum DescribeConfigsHandler {
    private typealias Result = DescribeConfigsResponse.DescribeConfigsResult
    private typealias Resource = DescribeConfigsRequest.DescribeConfigsResource

    static func handle(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try DescribeConfigsRequest(reading: &reader, version: request.version)
        var response = DescribeConfigsResponse()
        response.results = body.resources.once(by: \.reference).map { resource in
            var result = Result()
            result.resourceType = resource.resourceType
            result.resourceName = resource.resourceName
            if let error = request.configError(
                .describeConfigs,
                resource.resourceType,
                resource.resourceName
            ) {
                result.errorCode = error.rawValue
                return result
            }
            let settings: [DescribedSetting]
            switch resource.resourceType {
            case ConfigResourceType.topic: settings = describeTopic(resource, broker, &result)
            case ConfigResourceType.broker: settings = describeBroker(resource, broker, &result)
            case ConfigResourceType.group: settings = describeGroup(resource, broker, &result)
            default:
                settings = []
                result.errorCode = KafkaError.invalidRequest.rawValue
                result.errorMessage = "unsupported resource type \(resource.resourceType)"
            }
            // As in Kafka, an empty list asks for all keys, too.
            let keys = resource.configurationKeys ?? []
            result.configs = settings.filter { keys.isEmpty || keys.contains($0.name) }
                .map { entry($0, body) }
            return result
        }
        request.answer { response.write(to: &$0, version: request.version) }
    }

    private static func describeTopic(
        _ resource: Resource,
        _ broker: Broker,
        _ result: inout Result
    ) -> [DescribedSetting] {
        guard let topic = broker.metadata.topic(named: resource.resourceName) else {
            result.errorCode = broker.unknownTopicError.rawValue
            return []
        }
        return broker.settings(ofTopic: topic.configs, isInternal: topic.name.isInternal)
    }

    private static func describeGroup(
        _ resource: Resource,
        _ broker: Broker,
        _ result: inout Result
    ) -> [DescribedSetting] {
        guard !resource.resourceName.isEmpty else {
            result.errorCode = KafkaError.invalidRequest.rawValue
            result.errorMessage = "a group needs a name"
            return []
        }
        guard GroupName.isAllowed(resource.resourceName) else {
            result.errorCode = KafkaError.invalidGroupID.rawValue
            result.errorMessage = GroupName.refusal
            return []
        }
        let own = broker.metadata.cluster.configs(ofGroup: resource.resourceName)
        return GroupConfig.all.map { DescribedSetting($0, set: own[$0.name]) }
    }

    private static func describeBroker(
        _ resource: Resource,
        _ broker: Broker,
        _ result: inout Result
    ) -> [DescribedSetting] {
        // Without a name all brokers are meant: only what was changed for them.
        if resource.resourceName.isEmpty {
            return broker.changeableSettings.filter { $0.source == .allBrokers }
        }
        guard resource.resourceName == "\(broker.options.brokerID)" else {
            result.errorCode = KafkaError.invalidRequest.rawValue
            result.errorMessage = "this is broker \(broker.options.brokerID)"
            return []
        }
        return (broker.fixedSettings + broker.changeableSettings).sorted { $0.name < $1.name }
    }

    private static func entry(
        _ setting: DescribedSetting,
        _ body: DescribeConfigsRequest
    ) -> Result.DescribeConfigsResourceResult {
        var entry = Result.DescribeConfigsResourceResult()
        entry.name = setting.name
        entry.value = setting.value
        entry.readOnly = setting.isReadOnly
        entry.configSource = setting.source.rawValue
        entry.isDefault = setting.source == .defaultValue
        entry.configType = setting.kind.rawValue
        if body.includeDocumentation { entry.documentation = setting.documentation }
        if body.includeSynonyms {
            entry.synonyms = setting.origins.map { origin in
                var synonym = Result.DescribeConfigsResourceResult.DescribeConfigsSynonym()
                synonym.name = origin.name
                synonym.value = origin.value
                synonym.source = origin.source.rawValue
                return synonym
            }
        }
        return entry
    }
}
