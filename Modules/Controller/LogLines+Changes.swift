import Logging
import Metadata
import Systemd

// Who changed what.
extension LogLines {
    /// A logger for the lines about a change: they say who wanted it, and no log level hides them.
    static func audit(_ change: ChangeRecord, _ logger: Logger) -> Logger {
        let who = (principal: change.principal, address: change.address)
        var lines = audit(change.operation, of: change.resource, by: who, logger)
        lines[metadataKey: AuditEvent.changeField] = "\(change.version)"
        return lines
    }

    /// The same for something that the controllers do not keep.
    static func audit(
        _ operation: String,
        of resource: String,
        by who: (principal: String?, address: String?),
        _ logger: Logger
    ) -> Logger {
        var audit = logger
        audit.logLevel = min(logger.logLevel, .info)
        audit[metadataKey: "MARTLET_OPERATION"] = "\(operation)"
        audit[metadataKey: "MARTLET_RESOURCE"] = "\(resource)"
        if let principal = who.principal {
            audit[metadataKey: "MARTLET_PRINCIPAL"] = "\(principal)"
        }
        if let address = who.address { audit[metadataKey: "MARTLET_ADDRESS"] = "\(address)" }
        return audit
    }

    /// The line about a change, word for word as the controllers keep it.
    ///
    /// `martlet audit` compares the two.
    static func changed(_ change: ChangeRecord, _ logger: Logger) {
        let event: MessageID
        switch change.kind {
        case .topicCreated: event = .topicCreated
        case .topicDeleted: event = .topicDeleted
        case .topicAltered: event = .topicAltered
        case .settingChanged: event = .settingChanged
        case .quotaChanged: event = .quotaChanged
        case .userChanged: event = .userChanged
        case .accessRulesChanged: event = .accessRulesChanged
        // The functions that carry it out write lines of their own.
        case .clusterChanged: return
        }
        var fields: Logger.Metadata = ["message-id": "\(event)"]
        if let topic = change.topic { fields["MARTLET_TOPIC"] = "\(topic)" }
        logger.info("\(change.text)", metadata: fields)
    }
}
