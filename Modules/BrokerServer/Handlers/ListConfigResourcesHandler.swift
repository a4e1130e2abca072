import KafkaProtocol
import Metadata
import Model

/// ListConfigResources: the names of everything that can be configured.
///
/// Of groups, those are listed that have settings.
/// Version 0 lists subscriptions to clients' metrics alone, of which there are none.
enum ListConfigResourcesHandler {
    /// Kafka's numbers of the kinds that there are: topics, brokers, their loggers, clients'
    /// metrics and groups.
    private static let (topics, brokers, groups): (Int8, Int8, Int8) = (2, 4, 32)
    private static let known: Set<Int8> = [topics, brokers, 8, 16, groups]

    static func handle(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try ListConfigResourcesRequest(reading: &reader, version: request.version)
        guard request.allowsOrRefuses(.describeConfigs, as: ListConfigResourcesResponse.self) else {
            return
        }
        var response = ListConfigResourcesResponse()
        let wanted = body.resourceTypes.isEmpty ? known : Set(body.resourceTypes)
        if !wanted.isSubset(of: known) {
            response.errorCode = KafkaError.unsupportedVersion.rawValue
        } else if request.version > 0 {
            if wanted.contains(topics) {
                let names = broker.metadata.topics.map(\.name.text)
                response.configResources += resources(names, topics)
            }
            if wanted.contains(brokers) {
                let names = broker.metadata.onlineBrokers.map { "\($0.id)" }
                response.configResources += resources(names, brokers)
            }
            if wanted.contains(groups) {
                let names = broker.metadata.cluster.groupConfigs.map(\.group)
                response.configResources += resources(names, groups)
            }
        }
        broker.longRequests.answer(request, items: response.configResources.count, response)
    }

    private static func resources(
        _ names: [String],
        _ type: Int8
    ) -> [ListConfigResourcesResponse.ConfigResource] {
        names.map { name in
            var resource = ListConfigResourcesResponse.ConfigResource()
            (resource.resourceName, resource.resourceType) = (name, type)
            return resource
        }
    }
}
