import KafkaClient
import Logging
import Settings
import Systemd
import TLS

/// The activator's events; text, level and id stand here and nowhere else.
enum LogLines {
    static func assigned(_ count: Int, _ settings: ActivatorSettings, _ logger: Logger) {
        logger.info(
            "group \(settings.group) gives this member \(count) partitions of \(settings.topic)"
        )
    }

    static func trouble(_ error: KafkaClientError, isLasting: Bool, _ logger: Logger) {
        guard isLasting || error.isUnreachable else { return logger.info("trying again: \(error)") }
        logger.log(
            level: isLasting ? .error : .warning,
            "cannot read messages, trying again: \(error)",
            metadata: ["message-id": "\(MessageID.messagesNotRead)"]
        )
    }

    static func certificatesRefused(_ error: TLSError, _ logger: Logger) {
        logger.warning("the certificates stay as they were: \(error)")
    }

    static func earlierUnits(_ count: Int, _ logger: Logger) {
        logger.notice("stopping \(count) units of an earlier run; their messages will come again")
    }

    static func ended(
        _ message: SharedRecord,
        unit: String,
        _ outcome: Acknowledgement,
        _ how: String,
        _ logger: Logger
    ) {
        var fields = fields(message, unit: unit)
        fields["MARTLET_OUTCOME"] = "\(outcome)"
        switch outcome {
        case .accept: logger.info("\(unit): accepted: \(how)", metadata: fields)
        case .release: logger.info("\(unit): released: \(how)", metadata: fields)
        case .reject:
            fields["message-id"] = "\(MessageID.messageRejected)"
            logger.warning("\(unit): rejected: \(how)", metadata: fields)
        }
    }

    static func notStarted(
        _ message: SharedRecord,
        unit: String,
        _ how: String,
        pause: Duration,
        _ logger: Logger
    ) {
        var fields = fields(message, unit: unit)
        fields["message-id"] = "\(MessageID.unitNotStarted)"
        logger.error(
            "\(unit) could not run: \(how); releasing its message in \(pause.components.seconds) s",
            metadata: fields
        )
    }

    static func lost(
        _ message: SharedRecord,
        unit: String,
        _ how: String,
        _ reason: String,
        _ logger: Logger
    ) {
        var fields = fields(message, unit: unit)
        fields["MARTLET_OUTCOME"] = "lost"
        fields["message-id"] = "\(MessageID.messageLockLost)"
        logger.warning("\(unit): \(how); the message may come again: \(reason)", metadata: fields)
    }

    private static func fields(_ message: SharedRecord, unit: String) -> Logger.Metadata {
        [
            "MARTLET_UNIT": "\(unit)",
            "MARTLET_TOPIC": "\(message.partition.topic)",
            "MARTLET_PARTITION": "\(message.partition.partition)",
            "MARTLET_OFFSET": "\(message.record.offset)",
            "MARTLET_DELIVERY_COUNT": "\(message.deliveryCount)",
        ]
    }
}
