import KafkaProtocol
import Model

/// A thing that a request names, to be compared with the others that it names.
struct NamedReference: Hashable {
    var name: String?
    var id = UniqueID.zero
    var type: Int8 = 0
}

extension MetadataRequest.MetadataRequestTopic {
    /// The topic that is meant.
    var reference: NamedReference { NamedReference(name: name, id: topicId) }
}

extension DescribeConfigsRequest.DescribeConfigsResource {
    /// The resource that is meant.
    var reference: NamedReference { NamedReference(name: resourceName, type: resourceType) }
}
