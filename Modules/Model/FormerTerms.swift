/// The last terms of deleted topics, so that a new topic of the same name can begin after them.
///
/// librdkafka keeps leader epochs by the name of a topic, and believes no leader of an earlier one
/// (its issue 4898). And by a later epoch a consumer notices that its position is of no use now.
///
/// This is soft state. The controller leader and each broker have their own, so that it outlasts
/// the restart of any of them. Without it a new topic begins with term 1, which harms no record.
public struct FormerTerms: Equatable, Sendable {
    /// At least so many of the last names are kept, and at most twice as many.
    public static let namesMin = 5_000

    private var recent: [TopicName: Term] = [:]
    private var older: [TopicName: Term] = [:]

    /// No deletion is known yet.
    public init() {}

    /// The last term of any partition that a deleted topic of this name had; nil if not known.
    public subscript(name: TopicName) -> Term? { recent[name] ?? older[name] }

    /// Notes the last term of a partition that was deleted.
    public mutating func note(_ term: Term, of name: TopicName) {
        // Replicas and tools would take the new topic for a recovered one.
        guard term > 0, !term.followsRecovery else { return }
        let last = max(term, self[name] ?? 0)
        recent[name] = last
        if recent.count >= Self.namesMin { (older, recent) = (recent, [:]) }
    }
}
