import KafkaProtocol
import Metadata
import Model

/// ListConfigResources: the names of everything that can be configured.
///
/// Of groups, those are listed that have settings.
/// Version 0 lists subscriptions to clients' metrics alone, of which there are none.
enum ListConfigResourcesHandler {
    private typealias Kind = ConfigResourceType

    private static let known: Set<Int8> = [
        Kind.topic, Kind.broker, Kind.brokerLogger, Kind.clientMetrics, Kind.group,
    ]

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
            if wanted.contains(Kind.topic) {
                let names = broker.metadata.topics.map(\.name.text)
                response.configResources += resources(names, Kind.topic)
            }
            if wanted.contains(Kind.broker) {
                let names = broker.metadata.onlineBrokers.map { "\($0.id)" }
                response.configResources += resources(names, Kind.broker)
            }
            if wanted.contains(Kind.group) {
                let names = broker.metadata.cluster.groupConfigs.map(\.group)
                response.configResources += resources(names, Kind.group)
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
