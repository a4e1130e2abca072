import Logging
import NIOCore

extension OffsetsPartition {
    /// Tells that a classic group has met a limit: the error that its clients get names none.
    func noteTooLarge(_ group: String, members: Int) {
        let now = clock().uptime
        // Clients try again at once, and must not be able to fill the journal.
        guard now >= nextSizeNote else { return }
        nextSizeNote = now + .minutes(1)
        wasTooLarge(self, group, members)
    }
}

extension BrokerLogLines {
    static func tooLarge(
        _ group: String,
        members: Int,
        _ settings: ConsumerGroupSettings,
        _ logger: Logger
    ) {
        logger.warning(
            """
            Group \(quoted(group)) would be too large, so a member or an assignment is refused. \
            It has \(members) of \(settings.membersMax) members (group_max_size), and their \
            subscriptions and assignments must fit into \(settings.groupBytesMax) bytes. \
            Use several groups, or see martlet-clients(7)
            """
        )
    }
}
