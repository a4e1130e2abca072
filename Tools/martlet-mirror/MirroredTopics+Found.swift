import KafkaClient
import Model

extension MirroredTopics {
    /// What there is to copy.
    struct Found: Equatable {
        /// All partitions, in order.
        var partitions: [PartitionName] = []
        /// The id that each topic has there; `zero` where a broker does not tell.
        var sourceIDs: [String: UniqueID] = [:]
        /// The same here.
        var targetIDs: [String: UniqueID] = [:]

        /// Both ids of a topic, as they are noted.
        func ids(of topic: String) -> [String] {
            let both: [UniqueID] = [sourceIDs[topic] ?? .zero, targetIDs[topic] ?? .zero]
            return both.map { $0 == .zero ? "" : "\($0)" }
        }
    }
}
