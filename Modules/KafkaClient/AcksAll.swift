/// The setting that says how many copies `acks=all` waits for.
public let minInsyncReplicas = "min.insync.replicas"

extension TopicDescription {
    /// Why no write with `acks=all` can succeed, however well all brokers are; nil if one can.
    ///
    /// - Parameters:
    ///   - copiesMin: what ``minInsyncReplicas`` is for the topic; nil if that is unknown.
    ///   - copies: how many a partition is going to have; nil for the present ones.
    public func refusalOfAcksAll(copiesMin: Int?, copies: Int? = nil) -> String? {
        guard !isInternal, let copiesMin,
            let copies = copies ?? partitions.map(\.replicas.count).min(), copies < copiesMin
        else { return nil }
        return "with acks=all: \(minInsyncReplicas) is \(copiesMin), and there "
            + (copies == 1 ? "is 1 copy" : "are \(copies) copies")
    }
}
