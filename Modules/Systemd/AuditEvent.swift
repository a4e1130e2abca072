/// The kinds of lines that belong to the audit: who did what, and who was not allowed to.
public enum AuditEvent: Sendable {
    /// The cluster was changed; every such line is written.
    case change
    /// A client was refused, which it can bring about as often as it likes; see ``RefusalLimit``.
    case refusal
    /// Offsets, transactions, held messages or records were changed; limited in the same way.
    case progress

    /// The field that every line about a change of the metadata has: the version that it made.
    public static let changeField = "MARTLET_CHANGE"
    /// The field of a refusal whose topic or user exists, so that the name is not made up.
    public static let existsField = "MARTLET_EXISTS"
    /// The operation of a line about deleted records of a repartition topic of Kafka Streams.
    public static let purgeOperation = "RepartitionPurge"

    /// The kind of a line, by its fields; nil if it does not belong to the audit.
    public init?(field: (String) -> String?) {
        let id = field("MESSAGE_ID")
        if id == MessageID.loginRefused.description || id == MessageID.accessDenied.description {
            self = .refusal
        } else if id == MessageID.offsetsChanged.description
            || id == MessageID.transactionEndedByClient.description
            || id == MessageID.heldMessagesDecided.description
            || id == MessageID.recordsDeleted.description
        {
            self = .progress
        } else if id == MessageID.certificateTaken.description
            || id == MessageID.partitionRecovered.description || field(Self.changeField) != nil
        {
            self = .change
        } else {
            return nil
        }
    }
}
