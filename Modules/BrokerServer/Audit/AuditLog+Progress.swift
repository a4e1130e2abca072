import Logging
import Model
import Systemd

// What makes consumers skip or repeat messages. The controllers know nothing of it.
extension AuditLog {
    /// The most partitions or topics that a line names; more might not fit into it.
    private static let detailsMax = 50

    /// Offsets of a group were set by a client that is no member; nothing is said without details.
    ///
    /// - Parameter hadOffsets: false if the group may be new, so that its name may be made up.
    func offsetsSet(
        _ details: [String],
        of group: String,
        operation: String,
        by requester: Requester,
        hadOffsets: Bool = true
    ) {
        guard !details.isEmpty else { return }
        tell(
            .offsetsChanged,
            "set offsets of group \(BrokerLogLines.quoted(group)): \(Self.list(details))",
            operation,
            .group(group),
            by: requester,
            exists: hadOffsets
        )
    }

    /// Offsets of a group were deleted in these topics or partitions, if there are any.
    func offsetsDeleted(
        _ details: [String],
        of group: String,
        operation: String,
        by requester: Requester
    ) {
        guard !details.isEmpty else { return }
        let name = BrokerLogLines.quoted(group)
        let what = "deleted offsets of group \(name): \(Self.list(details))"
        tell(.offsetsChanged, what, operation, .group(group), by: requester)
    }

    /// A group was deleted, with all its offsets.
    func groupDeleted(_ group: String, by requester: Requester) {
        let what = "deleted group \(BrokerLogLines.quoted(group))"
        tell(.offsetsChanged, what, "DeleteGroups", .group(group), by: requester)
    }

    /// An open transaction was aborted because another client has taken its id.
    func transactionAborted(_ id: String, producer: Int64, by requester: Requester) {
        let name = BrokerLogLines.quoted(id)
        let what = "taken the id \(name) and aborted the transaction of producer \(producer)"
        tell(.transactionEndedByClient, what, "InitProducerId", .transactionalID(id), by: requester)
    }

    /// A client has ended transactions in single partitions, if there are any.
    func markersWritten(
        _ written: [(TransactionMarker, String, Int32)],
        by requester: Requester
    ) {
        guard let topic = written.first?.1 else { return }
        let details = written.map { marker, topic, partition -> String in
            let end = marker.isCommit ? "commit" : "abort"
            return "\(end) of producer \(marker.producerID) in \(topic)-\(partition)"
        }
        let what = "ended transactions: \(Self.list(details))"
        tell(.transactionEndedByClient, what, "WriteTxnMarkers", .topic(topic), by: requester)
    }

    /// A partition has lost all records before the one that is its first now.
    func recordsDeleted(of partition: Partition, by requester: Requester) {
        let name = "\(partition.topic)-\(partition.id)"
        let start = partition.logStartOffset
        let what = "deleted the records of partition \(name) before offset \(start)"
        let topic = AccessResource.topic(partition.topic)
        // Kafka Streams purges these all the time: that gets no lines for each partition, and
        // takes none from real trims.
        let isPurge = topic.name.hasSuffix("-repartition")
        let operation = isPurge ? AuditEvent.purgeOperation : "DeleteRecords"
        let number: Int32? = isPurge ? nil : partition.id
        tell(.recordsDeleted, what, operation, topic, by: requester, partition: number)
    }

    /// A client has ended the wait of held messages, if any were found.
    ///
    /// - Parameters:
    ///   - verb: what it has done with them, such as `cancelled`.
    ///   - details: the ids or names that it has asked for.
    func heldMessagesDecided(
        _ verb: String,
        _ details: [String],
        operation: String,
        found count: Int,
        in place: (topic: String, partition: Int32),
        by requester: Requester
    ) {
        guard count > 0 else { return }
        let messages: String = count == 1 ? "1 held message" : "\(count) held messages"
        let what = """
            \(verb) \(messages) of partition \(place.topic)-\(place.partition); the request \
            named \(Self.list(details))
            """
        let topic = AccessResource.topic(place.topic)
        let number = place.partition
        tell(.heldMessagesDecided, what, operation, topic, by: requester, partition: number)
    }

    private static func list(_ details: [String]) -> String {
        let rest = details.count > detailsMax ? " and \(details.count - detailsMax) more" : ""
        return details.prefix(detailsMax).joined(separator: ", ") + rest
    }

    private func tell(
        _ event: MessageID,
        _ what: String,
        _ operation: String,
        _ resource: AccessResource,
        by requester: Requester,
        partition: Int32? = nil,
        exists: Bool = true
    ) {
        let address = requester.address ?? "?"
        // The log pipeline keeps this field for a minute, and a name may have 32 KiB.
        let name = String(resource.description.unicodeScalars.prefix(300))
        var fields: Logger.Metadata = [
            "message-id": "\(event)", "MARTLET_PRINCIPAL": "\(requester.principal)",
            "MARTLET_ADDRESS": "\(address)", "MARTLET_OPERATION": "\(operation)",
            "MARTLET_RESOURCE": "\(name)",
        ]
        if resource.kind == .topic { fields["MARTLET_TOPIC"] = "\(resource.name)" }
        if let partition { fields["MARTLET_PARTITION"] = "\(partition)" }
        if exists { fields[AuditEvent.existsField] = "1" }
        logger.notice("\(requester.principal) at \(address) has \(what)", metadata: fields)
    }
}
