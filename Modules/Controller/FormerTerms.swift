import Model

/// The last terms of deleted topics, so that a new topic of the same name can begin after them.
///
/// librdkafka keeps leader epochs by the name of a topic, and believes no leader of an earlier one
/// (its issue 4898). And by a later epoch a consumer notices that its position is of no use now.
///
/// This is soft state: without it a new topic begins with term 1, which harms no data.
struct FormerTerms: Equatable {
    /// At least so many of the last names are kept, and at most twice as many.
    static let namesMin = 5_000

    private var recent: [TopicName: Term] = [:]
    private var older: [TopicName: Term] = [:]

    /// The last term of any partition that a deleted topic of this name had; nil if not known.
    subscript(name: TopicName) -> Term? { recent[name] ?? older[name] }

    /// Notes the last term of a partition that was deleted.
    mutating func note(_ term: Term, of name: TopicName) {
        // Replicas and tools would take the new topic for a recovered one.
        guard term > 0, !term.followsRecovery else { return }
        let last = max(term, self[name] ?? 0)
        recent[name] = last
        if recent.count >= Self.namesMin { (older, recent) = (recent, [:]) }
    }
}
