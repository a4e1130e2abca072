import KafkaClient
import Model

/// From which topics the copies in a cluster have got their records, as the noted positions tell.
///
/// Topics are known by their ids. Nothing is known of those whose brokers tell none.
struct Origins {
    /// By the id of a copy: the ids of its originals, and whether records have come from each.
    private var originals: [String: [String: Bool]] = [:]
    /// The ids of original and copy, where a mirror has written records of the one to the other.
    private var written: Set<[String]> = []

    init(_ positions: [CopyPosition] = []) {
        for position in positions {
            let ids = position.topics
            guard ids.count == 2, !ids.contains("") else { continue }
            let hasRecords = position.target != 0 || originals[ids[1]]?[ids[0]] == true
            originals[ids[1], default: [:]][ids[0]] = hasRecords
            if position.map != OffsetMap() { written.insert(ids) }
        }
    }

    /// Whether a mirror has begun to copy the one topic into the other.
    func contains(copy: UniqueID, of original: UniqueID) -> Bool {
        originals["\(copy)"]?["\(original)"] != nil
    }

    /// Whether a mirror has written records of the one topic into the other.
    func hasWritten(to copy: UniqueID, from original: UniqueID) -> Bool {
        written.contains(["\(original)", "\(copy)"])
    }

    /// Whether a copy has records of a deleted original, and no new one is copied yet.
    ///
    /// It asks anew, since settings that were just read may be those of a new topic already.
    func hasLostOriginal(
        _ copy: TopicDescription,
        in source: ClusterClient
    ) async throws(KafkaClientError) -> Bool {
        guard originals["\(copy.id)"]?.values.contains(true) == true else { return false }
        let present = try await source.describe(topics: [copy.name]).topics.first
        return !contains(copy: copy.id, of: present?.id ?? .zero)
    }
}
