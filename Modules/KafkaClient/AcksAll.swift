/// The setting that says how many copies `acks=all` waits for.
public let minInsyncReplicas = "min.insync.replicas"

extension TopicDescription {
    /// Why no write with `acks=all` can succeed, however well all brokers are; nil if one can.
    ///
    /// - Parameter copiesMin: what ``minInsyncReplicas`` is for the topic; nil if that is unknown.
    public func refusalOfAcksAll(copiesMin: Int?) -> String? {
        guard !isInternal, let copiesMin, let copies = partitions.map(\.replicas.count).min(),
            copies < copiesMin
        else { return nil }
        return "with acks=all: \(minInsyncReplicas) is \(copiesMin), and there "
            + (copies == 1 ? "is 1 copy" : "are \(copies) copies")
    }
}
