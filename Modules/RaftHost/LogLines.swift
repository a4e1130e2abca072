import Logging
import Model
import Raft
import RaftLog
import Systemd

/// The events of Raft groups that an operator may want to read.
enum LogLines {
    static func metadata(_ replica: Replica, _ event: MessageID? = nil) -> Logger.Metadata {
        var fields: Logger.Metadata = [
            "MARTLET_GROUP": "\(replica.id)",
            "MARTLET_TOPIC": "\(replica.log.identity.topicName)",
            "MARTLET_PARTITION": "\(replica.log.identity.partition)",
            "MARTLET_TERM": "\(replica.leadership.term)",
        ]
        if let event { fields["message-id"] = "\(event)" }
        return fields
    }

    static func leads(_ replica: Replica, _ logger: Logger) {
        let (notes, reason) = (replica.notes, replica.notes.campaign)
        let former = name(notes.former, of: replica)
        let cause =
            switch reason {
            case .handover: "\(former) handed over"
            case .gone: "\(former) is gone"
            case .silent: "\(former) was silent"
            case .none: "no leader was known"
            }
        var fields = metadata(replica, .leaderElected)
        fields["MARTLET_REASON"] = "\(reason.rawValue)"
        if notes.former != .none { fields["MARTLET_FORMER_LEADER"] = "\(notes.former.owner)" }
        logger.info(
            "Leading Raft group \(replica.id) in term \(replica.leadership.term): \(cause)",
            metadata: fields
        )
    }

    static func lostLeadership(
        _ replica: Replica,
        _ loss: LeadershipNotes.Loss,
        to successor: NodeID?,
        _ logger: Logger
    ) {
        let cause =
            switch loss {
            case .handover: "handed over to \(name(successor ?? .none, of: replica))"
            case .quorum: "no majority of its members was heard"
            case .removed: "this replica is no member any more"
            case .term: "another member has begun a newer term"
            }
        var fields = metadata(replica, .leaderLost)
        fields["MARTLET_REASON"] = "\(loss.rawValue)"
        if let successor { fields["MARTLET_SUCCESSOR"] = "\(successor.owner)" }
        logger.info(
            """
            No longer leading Raft group \(replica.id) (term \(replica.leadership.term)): \(cause)
            """,
            metadata: fields
        )
    }

    static func leavesSlowDisk(_ replica: Replica, for successor: NodeID, _ logger: Logger) {
        logger.warning(
            """
            Handing Raft group \(replica.id) over to \(name(successor, of: replica)): the disk \
            here is seconds behind those of the other replicas
            """,
            metadata: metadata(replica)
        )
    }

    static func judgedLink(_ verdict: LinkWatch.Verdict, _ logger: Logger) {
        switch verdict {
        case .leaving:
            logger.warning(
                """
                Handing leaderships over: the network link from here is full, and carries far \
                less than a peer sends. See A SLOW NETWORK in martlet-operations(7)
                """,
                metadata: ["message-id": "\(MessageID.linkSlow)"]
            )
        case .waiting: break
        case .sound: logger.notice("Taking leaderships again: the network link gets another try")
        }
    }

    static func leavesUnreadableLog(_ replica: Replica, for successor: NodeID, _ logger: Logger) {
        logger.warning(
            """
            Handing Raft group \(replica.id) over to \(name(successor, of: replica)): reads of \
            its log here have been failing or hanging for seconds
            """,
            metadata: metadata(replica)
        )
    }

    static func leavesWithoutMetadata(_ replica: Replica, for successor: NodeID, _ logger: Logger) {
        logger.warning(
            """
            Handing Raft group \(replica.id) over to \(name(successor, of: replica)): this broker \
            has no metadata, and hears no controller leader
            """,
            metadata: metadata(replica)
        )
    }

    static func quorumLost(_ replica: Replica, _ logger: Logger) {
        logger.warning(
            """
            Raft group \(replica.id) has lost its quorum: a majority of its voters \
            (\(list(replica.configuration.voters))) has not answered this leader
            """,
            metadata: metadata(replica, .quorumLost)
        )
    }

    /// What an operator calls the daemon that holds a replica.
    static func name(_ node: NodeID, of replica: Replica) -> String {
        "\(replica.id == .metadata ? "controller" : "broker") \(node.owner)"
    }

    static func diverged(_ replica: Replica, at index: LogIndex, _ logger: Logger) {
        logger.error(
            """
            Raft group \(replica.id) differs from its leader at index \(index) with the same \
            term: damaged data; this replica stops voting and acknowledging
            """,
            metadata: metadata(replica, .replicaSuspect)
        )
    }

    static func outvoted(_ replica: Replica, at index: LogIndex, _ logger: Logger) {
        logger.error(
            """
            Raft group \(replica.id) has gone on from older copies: its leader lacks entry \
            \(index), which was committed here. This replica stops voting and acknowledging, and \
            is filled anew. Its records end at offset \(replica.log.nextOffset); those that the \
            older copies lacked are lost
            """,
            metadata: metadata(replica, .replicaSuspect)
        )
    }

    static func malformed(_ replica: Replica, _ error: RaftLogError, _ logger: Logger) {
        logger.error(
            """
            Raft group \(replica.id) was sent entries that fit no log (\(error)); this replica \
            stops voting and acknowledging
            """,
            metadata: metadata(replica, .replicaSuspect)
        )
    }

    static func membersChanged(_ replica: Replica, at index: LogIndex, _ logger: Logger) {
        let configuration = replica.configuration
        var text = "voters \(list(configuration.voters))"
        if !configuration.votersOutgoing.isEmpty {
            text += ", leaving \(list(configuration.votersOutgoing))"
        }
        if !configuration.learners.isEmpty {
            text += ", learners \(list(configuration.learners))"
        }
        logger.info(
            "Members of Raft group \(replica.id) from index \(index) on: \(text)",
            metadata: metadata(replica)
        )
    }

    static func membersDiffer(
        _ replica: Replica,
        _ members: ConfState,
        at index: LogIndex,
        _ logger: Logger
    ) {
        logger.error(
            """
            Raft group \(replica.id) has other members than its log says before index \(index) \
            (voters \(list(replica.configuration.voters)) instead of \(list(members.voters))): \
            damaged data; this replica stops voting and acknowledging
            """,
            metadata: metadata(replica, .replicaSuspect)
        )
    }

    private static func list(_ nodes: [NodeID]) -> String {
        nodes.map { "\($0.owner).\($0.incarnation)" }.joined(separator: " ")
    }

    static func unreadableConfChange(
        _ replica: Replica,
        _ error: any Error,
        _ logger: Logger
    ) {
        logger.error(
            "Raft group \(replica.id) skips a change of members that nobody can read: \(error)",
            metadata: metadata(replica)
        )
    }

    static func blankState(of group: RaftGroupID, _ error: RaftLogError, _ logger: Logger) {
        logger.warning(
            """
            Raft group \(group) goes on with a blank state: \(error). Its records are there; \
            what idempotent producers have sent before them is no longer known. If this is the \
            only copy, delayed messages that were written before its first record may be lost, \
            and share groups may get its records again
            """
        )
    }

    static func firstStateDamaged(_ replica: Replica, _ reason: String, _ logger: Logger) {
        logger.error(
            """
            The first state of Raft group \(replica.id) cannot be read (\(reason)). No record is \
            lost. It is fetched from another replica if one has it. Otherwise put this one file \
            back from a backup, or wait until the log is next trimmed or compacted
            """,
            metadata: metadata(replica)
        )
    }

    static func firstStateRepaired(_ replica: Replica, _ logger: Logger) {
        logger.notice(
            "The first state of Raft group \(replica.id) is whole again",
            metadata: metadata(replica)
        )
    }

    static func snapshotLost(_ replica: Replica, to node: NodeID, _ logger: Logger) {
        logger.warning(
            """
            Raft group \(replica.id) has heard nothing of the snapshot sent to replica \
            \(node.owner).\(node.incarnation); it is sent again unless it is still on its way
            """,
            metadata: metadata(replica)
        )
    }

    static func stepFailed(_ replica: Replica, _ error: any Error, _ logger: Logger) {
        logger.debug(
            "Raft group \(replica.id) refused a message: \(error)",
            metadata: metadata(replica)
        )
    }

    static func damaged(_ replica: Replica, _ reason: String, _ logger: Logger) {
        let outlook =
            replica.log.isSoleVoter
            ? "there is no other copy to replace it: martlet cluster doctor says what to do"
            : "waits to be replaced"
        let advice =
            replica.log.canBeSalvaged
            ? ". If the partition gets no leader, martlet topic recover can keep its records" : ""
        logger.error(
            """
            Raft group \(replica.id) has damaged data here (\(reason)); this replica neither votes \
            nor acknowledges, and \(outlook)\(advice)
            """,
            metadata: metadata(replica, .replicaSuspect)
        )
    }

    static func followsNoMore(_ logger: Logger) {
        logger.warning(
            """
            The disk is full: replicas here take no more of clients' records from their leaders, \
            and catch up when there is room
            """,
            metadata: ["message-id": "\(MessageID.diskFull)"]
        )
    }

    static func entryDamaged(_ replica: Replica, _ entry: DamagedEntry, _ logger: Logger) {
        let records =
            entry.nextOffset > entry.baseOffset
            ? "offsets \(entry.baseOffset) to \(entry.nextOffset - 1)" : "no records"
        let which =
            entry.last == entry.index
            ? "Entry \(entry.index)" : "Each entry from \(entry.index) to \(entry.last)"
        let identity = replica.log.identity
        var lost = "there is no other copy: readers get an error there and can go on behind it"
        if entry.mayBeWhole {
            lost = "there is no other copy, but it may be whole: readers wait. Look at the disk"
        } else if replica.stateMachine.holdsClientRecords {
            if entry.nextOffset == entry.baseOffset {
                lost = "there is no other copy: readers go on, but new copies stop there"
            }
            lost += ". \(wayOut(of: entry, in: replica))"
        } else if replica.stateMachine.keepsRecords, !replica.stateMachine.holdsClientRecords {
            lost = """
                there is no other copy: the coordinator goes on, but may have forgotten this \
                change; see "internal topics" in martlet-operations(7). To get rid of the damage: \
                martlet topic trim \(identity.topicName) --partition \(identity.partition) \
                --before end
                """
        }
        let state = entry.mayBeWhole ? "unreadable" : "damaged"
        let outcome = replica.isOnlyCopy ? lost : "it is fetched from another replica"
        var fields = metadata(replica, replica.isOnlyCopy ? .entryLost : .entryDamaged)
        fields["MARTLET_OFFSET"] = "\(entry.baseOffset)"
        logger.error(
            """
            \(which) of Raft group \(replica.id) \
            (\(identity.topicName)-\(identity.partition), \(records)) is \
            \(state) in \(entry.path): \(entry.reason); \(outcome)
            """,
            metadata: fields
        )
    }

    static func rowsRestored(_ replica: Replica, _ path: String, _ logger: Logger) {
        logger.warning(
            """
            The index \(path) of Raft group \(replica.id) was missing or cut short. It is made \
            again from its records, and none of them is lost
            """,
            metadata: metadata(replica, .entryMended)
        )
    }

    static func entriesRepaired(
        _ replica: Replica,
        _ rows: [EntryRow],
        from node: NodeID,
        _ logger: Logger
    ) {
        let first = rows[0].index
        let which = rows.count == 1 ? "Entry \(first)" : "\(rows.count) entries from \(first) on"
        logger.notice(
            """
            \(which) of Raft group \(replica.id) \(rows.count == 1 ? "is" : "are") whole again, as \
            \(name(node, of: replica)) has \(rows.count == 1 ? "it" : "them")
            """,
            metadata: metadata(replica, .entryRepaired)
        )
    }

    static func entriesSkipped(_ replica: Replica, from node: NodeID, _ logger: Logger) {
        logger.notice(
            """
            Raft group \(replica.id) is whole again up to entry \(replica.applied): it has taken \
            the snapshot of \(name(node, of: replica)) in the place of damaged entries
            """,
            metadata: metadata(replica, .entryRepaired)
        )
    }

    static func moreDamage(
        _ replica: Replica,
        _ count: (damaged: Int, repaired: Int),
        _ logger: Logger
    ) {
        logger.error(
            """
            In the last minute \(count.damaged) more entries of Raft group \(replica.id) \
            (\(replica.log.identity.topicName)-\(replica.log.identity.partition)) were found \
            damaged, and \(count.repaired) more were repaired
            """,
            metadata: metadata(replica, replica.isOnlyCopy ? .entryLost : .entryDamaged)
        )
    }

    static func baseDamaged(_ replica: Replica, _ reason: String, _ logger: Logger) {
        let outcome =
            replica.isOnlyCopy
            ? "there is no other copy: readers get an error there and can go on behind it. "
                + "Moves and compactions may wait: see A BROKEN DISK in martlet-operations(7)"
            : "they are fetched from another replica"
        logger.error(
            """
            Records of Raft group \(replica.id) that log cleaning has left cannot be read \
            (\(reason)); \(outcome)
            """,
            metadata: metadata(replica, replica.isOnlyCopy ? .entryLost : .entryDamaged)
        )
    }

    static func baseLost(_ replica: Replica, _ lost: DamagedEntry, _ logger: Logger) {
        logger.warning(
            """
            A replica that joins Raft group \(replica.id) gets no records from offset \
            \(lost.baseOffset) to \(lost.nextOffset - 1): they cannot be read in the only copy
            """,
            metadata: metadata(replica, .entryLost)
        )
    }

    /// - Parameter node: nil if all of them could be read here.
    static func baseTaken(_ replica: Replica, from node: NodeID?, _ logger: Logger) {
        let source =
            node.map { "from \(name($0, of: replica))" } ?? "written again: all can be read"
        logger.info(
            "Raft group \(replica.id) has the cleaned records before its log \(source)",
            metadata: metadata(replica)
        )
    }

    /// Says once that the log cannot begin behind an entry that others have cleaned away.
    static func cannotBegin(_ replica: Replica, behind entry: LogIndex, _ logger: Logger) {
        guard !replica.repairs.hasToldOfPlace else { return }
        replica.repairs.hasToldOfPlace = true
        logger.warning(
            """
            Entry \(entry) of Raft group \(replica.id) is damaged, and all other replicas have \
            cleaned it away; readers get an error there until a segment ends behind it
            """,
            metadata: metadata(replica, .entryDamaged)
        )
    }

    /// Says once that another replica's records cannot replace damaged ones yet.
    static func baseRefused(
        _ replica: Replica,
        from node: NodeID,
        _ cleanedEnd: Offset,
        needed: Offset,
        _ logger: Logger
    ) {
        guard !replica.repairs.hasToldOfRefusal else { return }
        replica.repairs.hasToldOfRefusal = true
        logger.warning(
            """
            Raft group \(replica.id) does not take the cleaned records before its log from \
            \(name(node, of: replica)): they are cleaned only up to offset \(cleanedEnd), and \
            aborted records before offset \(needed) could come back; the damage stays until \
            another replica has cleaned that far
            """,
            metadata: metadata(replica)
        )
    }

    static func baseNotTaken(
        _ replica: Replica,
        from node: NodeID,
        _ error: any Error,
        _ logger: Logger
    ) {
        logger.warning(
            """
            Raft group \(replica.id) cannot take the cleaned records before its log from \
            \(name(node, of: replica)): \(error); it is tried again
            """,
            metadata: metadata(replica)
        )
    }

    static func entryMended(_ replica: Replica, _ entry: DamagedEntry, _ logger: Logger) {
        var fields = metadata(replica, .entryMended)
        fields["MARTLET_OFFSET"] = "\(entry.baseOffset)"
        logger.notice(
            """
            Entry \(entry.index) of Raft group \(replica.id) \
            (\(replica.log.identity.topicName)-\(replica.log.identity.partition)) is whole, but \
            \(entry.reason) in \(entry.path); that is written again
            """,
            metadata: fields
        )
    }

    static func coldReadFailed(_ replica: Replica, _ error: any Error, _ logger: Logger) {
        logger.error(
            "Raft group \(replica.id) cannot read its log: \(error)",
            metadata: metadata(replica)
        )
    }

    static func snapshotNotSaved(_ replica: Replica, _ reason: String, _ logger: Logger) {
        logger.error(
            "Raft group \(replica.id) cannot save a snapshot: \(reason)",
            metadata: metadata(replica)
        )
    }

    static func writeFailed(_ error: any Error, _ logger: Logger) {
        logger.critical(
            "The write-ahead log failed and nothing more is acknowledged: \(error)",
            metadata: ["message-id": "\(MessageID.storageFailed)"]
        )
    }
}
