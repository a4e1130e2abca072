import InterBrokerProtocol
import Logging
import Metadata
import Model
import NIOCore
import Raft
import RaftHost
import RaftLog
import Synchronization
import Systemd

/// Something that hurts clients while all partitions have leaders and copies.
enum Trouble: Equatable, Sendable {
    /// A partition of `__consumer_offsets` is full, or refuses a group that wants to grow.
    case groups(PartitionID)
    /// A partition of `__transaction_state` refuses new ids, or long lists of partitions.
    case transactionalIDs(PartitionID)
    /// All partitions hold too many open or aborted transactions; this is one of the fullest.
    case transactions(topic: String, partition: Int32)
    /// A partition has no place for another share group.
    case shareGroups(topic: String, partition: Int32)
    /// All share groups have too many unfinished records; this is one of the fullest partitions.
    case shareRecords(topic: String, partition: Int32)
    /// The broker holds as many delayed messages as it may.
    case delayedMessages
    /// Delayed messages keep old segments of a partition, and the disk has no room to move them.
    case unmovedMessages(topic: String, partition: Int32)
    /// New copies of a partition wait for delayed messages that no copy has; the first of these.
    case damagedMessages(topic: String, partition: Int32, ids: [UInt64])
    /// New connections are refused, from whichever address.
    case connections(ConnectionLimits.Refusal)
    /// Short requests or produces wait, because other clients hold the memory.
    case clientMemory
    /// The cleaning of a partition fails again and again.
    case compaction(topic: String, partition: Int32)
    /// A copy cannot catch up, since the compacted records that it fetches find no room.
    case unfetchedRecords(topic: String, partition: Int32)
    /// The broker's own certificates for these purposes have expired.
    case certificates([String])
    /// The controllers lack changes of the metadata that this broker has got from them.
    case olderControllers
    /// The controller leader has told of newer metadata for a minute, and none have come.
    case staleMetadata
    /// Reads from a data directory have been under way for ten seconds.
    case hangingReads(directory: String)
    /// A write or a sync in a data directory has been under way for ten seconds.
    case hangingWrites(directory: String)
    /// Records of a partition that is led here have waited 20 seconds for a majority.
    case lateWrites(topic: String, partition: Int32)
    /// The file system of a data directory no longer says how much room it has.
    case unknownRoom(directory: String)
    /// The only copy of a partition was started without any whole state.
    case lostState(topic: String, partition: Int32)
    /// Only copies were started from a write-ahead log that may lack their newest records.
    case lostRecords(directory: String)
    /// A copy has committed entries on its disk, and has applied none for a minute.
    case stalledCopy(topic: String, partition: Int32)
    /// The new copy of a partition that is led here has not answered for a minute.
    case stalledMove(topic: String, partition: Int32, broker: BrokerID)
    /// A transaction cannot end: it has a partition that the controllers have forgotten.
    case stalledTransaction
    /// A copy has had other members than the metadata for a minute, while no replicas move.
    case otherMembers(topic: String, partition: Int32)
    /// Groups or transactions need this topic, and the brokers cannot hold its copies.
    case internalTopic(String)
    /// The last reload has refused the settings file.
    case refusedSettings

    /// The labels of the metric `martlet_troubles`.
    enum Kind: String, CaseIterable {
        case groups
        case transactionalIDs = "transactional_ids"
        case transactions
        case shareGroups = "share_groups"
        case delayedMessages = "delayed_messages"
        case connections
        case clientMemory = "client_memory"
        case compaction
        case certificate
        case olderControllers = "older_controllers"
        case staleMetadata = "stale_metadata"
        case hangingReads = "hanging_reads"
        case hangingWrites = "hanging_writes"
        case lateWrites = "late_writes"
        case unknownRoom = "unknown_room"
        case lostState = "lost_state"
        case lostRecords = "lost_records"
        case stalledCopy = "stalled_copy"
        case stalledMove = "stalled_move"
        case stalledTransaction = "stalled_transaction"
        case otherMembers = "other_members"
        case internalTopic = "internal_topic"
        case refusedSettings = "refused_settings"
        // Of these two `ClusterHealth` tells by itself.
        case damagedData = "damaged_data"
        case missingDirectory = "missing_directory"
    }

    var kind: Kind {
        switch self {
        case .groups: .groups
        case .transactionalIDs: .transactionalIDs
        case .transactions: .transactions
        case .shareGroups, .shareRecords: .shareGroups
        case .delayedMessages, .unmovedMessages, .damagedMessages: .delayedMessages
        case .connections: .connections
        case .clientMemory: .clientMemory
        case .compaction, .unfetchedRecords: .compaction
        case .certificates: .certificate
        case .olderControllers: .olderControllers
        case .staleMetadata: .staleMetadata
        case .hangingReads: .hangingReads
        case .hangingWrites: .hangingWrites
        case .lateWrites: .lateWrites
        case .unknownRoom: .unknownRoom
        case .lostState: .lostState
        case .lostRecords: .lostRecords
        case .stalledCopy: .stalledCopy
        case .stalledMove: .stalledMove
        case .stalledTransaction: .stalledTransaction
        case .otherMembers: .otherMembers
        case .internalTopic: .internalTopic
        case .refusedSettings: .refusedSettings
        }
    }

    /// The topic of clients that it names, if any.
    var topic: String? {
        switch self {
        case .shareGroups(let topic, _), .compaction(let topic, _), .lostState(let topic, _): topic
        case .stalledCopy(let topic, _), .otherMembers(let topic, _): topic
        case .unmovedMessages(let topic, _), .stalledMove(let topic, _, _): topic
        case .lateWrites(let topic, _), .transactions(let topic, _): topic
        case .shareRecords(let topic, _), .unfetchedRecords(let topic, _): topic
        case .damagedMessages(let topic, _, _): topic
        default: nil
        }
    }

    /// What is wrong, as a part of a status line.
    var what: String {
        switch self {
        case .groups(let number):
            "\(TopicName.consumerOffsets.text)-\(number) has no room for more or larger groups"
        case .transactionalIDs(let number):
            "\(TopicName.transactionState.text)-\(number) refuses new transactional ids or "
                + "transactions with many partitions"
        case .transactions(let topic, let number):
            "its partitions hold too many open or aborted transactions, such as \(topic)-\(number)"
        case .shareGroups(let topic, let number): "\(topic)-\(number) refuses new share groups"
        case .shareRecords(let topic, let number):
            "share groups have too many unfinished messages, such as in \(topic)-\(number)"
        case .delayedMessages: "there is no room for more delayed messages and retries"
        case .unmovedMessages(let topic, let number):
            "there is no room on its disk to move the delayed messages of \(topic)-\(number)"
        case .damagedMessages(let topic, let number, _):
            "damaged delayed messages of \(topic)-\(number) would hold up new copies"
        case .connections(let refusal): "new clients are refused: \(refusal)"
        case .clientMemory: "requests wait, because client_memory_bytes is used up"
        case .compaction(let topic, let number): "\(topic)-\(number) cannot be compacted"
        case .unfetchedRecords(let topic, let number):
            "its copy of \(topic)-\(number) stays behind: the compacted records find no room"
        case .certificates(let purposes):
            "its \(purposes.joined(separator: " and its ")) certificate "
                + "\(purposes.count == 1 ? "has" : "have") expired"
        case .olderControllers: "the controllers have forgotten changes that this broker knows"
        case .staleMetadata: "it cannot fetch the newest metadata in time"
        case .hangingReads(let directory): "reads from \(directory) do not return in time"
        case .hangingWrites(let directory): "writes to \(directory) do not return in time"
        case .lateWrites(let topic, let number):
            "records of \(topic)-\(number) wait 20 seconds or more for most of its copies"
        case .unknownRoom(let directory): "it cannot find out how much room \(directory) has"
        case .lostState(let topic, let number):
            "\(topic)-\(number) has lost its saved state, and any delayed messages in it"
        case .lostRecords(let directory):
            "partitions whose only copy is in \(directory) may have lost their newest records"
        case .stalledCopy(let topic, let number):
            "its copy of \(topic)-\(number) has stopped applying committed records"
        case .stalledMove(let topic, let number, let broker):
            "a move waits: the new copy of \(topic)-\(number) on broker \(broker) does not "
                + "answer here"
        case .stalledTransaction:
            "a transaction cannot end, because the controllers have forgotten one of its topics"
        case .otherMembers(let topic, let number):
            "its copy of \(topic)-\(number) knows other members than the controllers"
        case .internalTopic(let name): "clients wait for \(name), which cannot be created"
        case .refusedSettings: "its settings file was refused at the last reload"
        }
    }

    private static let olderControllersAdvice =
        "They seem to run on an older copy of their data. Change no topics now. Stop all "
        + "controllers, move their data directories away, and begin again from what the "
        + "brokers know: martlet cluster recover-controllers"

    /// The command that cancels delayed messages.
    private static func cancel(_ ids: [UInt64], of topic: String, _ partition: Int32) -> String {
        let place = topic.hasPrefix("-") ? "-- \(topic)" : topic
        let list = ids.map { String($0) }.joined(separator: " ")
        return "To cancel them: martlet delayed cancel \(place)/\(partition) \(list)"
    }

    /// What an operator does about it.
    var advice: String {
        switch self {
        case .groups:
            "The broker's journal names the largest groups. Stop the client that makes them, and "
                + "delete those that nobody needs: martlet group list --state Empty; "
                + "martlet group delete NAME. If they are large and needed, raise "
                + "offsets_partition_memory_bytes on all brokers."
        case .transactionalIDs:
            "martlet txn list shows the ids; a producer should keep its own when it starts again. "
                + "Unused ones go after transactional_id_expiration_minutes, which can be lowered. "
                + "martlet txn describe ID shows the partitions of a transaction."
        case .transactions:
            "The fullest refuse new ones, now or soon. Stop the client that makes them (martlet "
                + "txn list), and let old records go: aborted ones stay as long as these. Or "
                + "raise client_memory_bytes: see MEMORY in brokerd(8)."
        case .shareGroups:
            "Delete those that nobody needs: martlet group list --kind share; "
                + "martlet group delete NAME"
        case .shareRecords:
            "Groups get fewer at a time meanwhile. Delete those that nobody needs (martlet group "
                + "list --kind share), or raise client_memory_bytes: see MEMORY in brokerd(8). "
                + "Groups that fetch without joining are not listed: their unfinished messages "
                + "go when the topic's old records are deleted."
        case .delayedMessages:
            "martlet delayed list TOPIC shows them. Cancel some, or raise delayed_messages_max. "
                + "This is said for up to a minute after there is room again."
        case .unmovedMessages(let topic, _):
            "Until then the partition's old segments are not deleted or compacted. Make room for "
                + "a copy of them, and in a compacted topic for a compaction, too. They are shown "
                + "by martlet delayed list \(topic)"
        case .damagedMessages(let topic, let number, let ids):
            """
            No copy that answers can read them. If a copy is away, start it. Otherwise they are \
            lost, and must be cancelled; then more may be named. This is said for up to a minute \
            after the last one has gone. \(Self.cancel(ids, of: topic, number))
            """
        case .connections:
            "ss -Htn on its machine shows who is connected. Stop clients that leave connections "
                + "open, add brokers, or raise LimitNOFILE= if that is the limit."
        case .clientMemory:
            "Raise that setting, or add brokers. Waiting fetches of many partitions hold this "
                + "memory, and so do unread answers: ss -Htn on its machine shows who has some."
        case .compaction:
            "Its log grows meanwhile. The broker's journal says why; a cleaning needs free room "
                + "on the disk."
        case .unfetchedRecords:
            "Make room on its disk for these records and 5 % of the disk besides, or choose "
                + "another broker with martlet cluster reassign. It tries again by itself. This "
                + "is said until a minute after the copy has them."
        case .certificates: CertificateReport.renewalAdvice
        case .olderControllers: Self.olderControllersAdvice
        case .stalledTransaction:
            Self.olderControllersAdvice + ". Until then martlet txn list shows the transaction "
                + "in PrepareCommit or PrepareAbort."
        case .staleMetadata:
            "It goes on with the topics, users and access rules that it knows. Unless its journal "
                + "says that it cannot understand the metadata, look at the network from the "
                + "controllers to it: see A SLOW NETWORK in martlet-operations(7)."
        case .hangingReads:
            "Consumers of older records wait. Look at the disk: dmesg; iostat -x 1; smartctl -a. "
                + "If it lasts and this broker still leads, stop it, so that others take over."
        case .hangingWrites:
            "Producers wait, unless most copies lie on sound disks. Look at the disk: dmesg; "
                + "iostat -x 1; smartctl -a. If several brokers say so, look at what they share."
        case .lateWrites:
            "Producers time out or get NOT_ENOUGH_REPLICAS, perhaps in other partitions too. "
                + "Look at the disks of all brokers with a copy (slow syncs in their journals; "
                + "iostat -x 1), and at the network between them. If these are sound, producers "
                + "send more than they carry. This is said for a minute after it has ended."
        case .unknownRoom:
            "It does not notice in time when that disk fills up, and ends when its write-ahead "
                + "log needs a new file. Look at the file system on its machine: df; dmesg."
        case .lostState:
            "Its records are there. The broker's journal says \"blank state\" of each such "
                + "partition. martlet delayed list TOPIC shows what still waits: send the rest "
                + "again. Look at the disk: dmesg; smartctl -a. This is said until a restart of "
                + "the broker finds a whole state; one is saved whenever a segment ends."
        case .lostRecords:
            "The broker's start has missed a part of the write-ahead log. The offsets of lost "
                + "records are used again. Check what producers, groups and transactions did last "
                + "before that start. Look at the disk: dmesg; smartctl -a. This is said until "
                + "the broker is restarted."
        case .stalledCopy:
            "They are stored, but this copy cannot serve them. If the broker's journal tells of "
                + "slow syncs, or of reads that fail or hang, see to its disk. Otherwise it is a "
                + "fault of the program: restart the broker, and please report it with the journal."
        case .stalledMove:
            """
            If the controllers report that the other broker does not run its new copy, follow \
            their advice: the network is not the cause. Otherwise the journals of both brokers \
            say what becomes of their Raft streams. Each must reach the other's peer address: \
            look at firewalls, peer_allow_list, certificates and the MTU. The move then goes on \
            by itself. martlet cluster status shows all moves, and martlet cluster reassign \
            changes or cancels them.
            """
        case .otherMembers:
            "If the copy is still catching up, wait. Otherwise it counts wrong majorities, and "
                + "acknowledged records can be lost. Do not reassign the partition, but replace "
                + "this copy: see other_members in martlet-operations(7)."
        case .internalTopic:
            "The broker's journal says why. Start more brokers, or look at the settings "
                + "offsets_topic_replication_factor, transaction_topic_replication_factor and "
                + "partitions_per_broker_max."
        case .refusedSettings: TroubleReport.refusedSettingsAdvice
        }
    }
}

/// The troubles that a broker has had of late; of each kind the last one.
///
/// Whoever meets one notes it, again and again while it lasts. Nobody has to say that it is over.
///
/// - Thread: any.
final class Troubles: Sendable {
    /// For how long a trouble counts after it was noted.
    static let life = TimeAmount.minutes(1)

    private let noted = Mutex<[Trouble.Kind: (trouble: Trouble, time: NIODeadline)]>([:])

    func note(_ trouble: Trouble, at now: NIODeadline = .now()) {
        noted.withLock { $0[trouble.kind] = (trouble, now) }
    }

    /// Lets a trouble count no longer that is known to be over.
    func end(_ kind: Trouble.Kind) { noted.withLock { $0[kind] = nil } }

    /// Those that count, in the order of their kinds.
    func current(at now: NIODeadline = .now()) -> [Trouble] {
        noted.withLock { noted in
            guard !noted.isEmpty else { return [] }
            noted = noted.filter { now - $0.value.time < Self.life }
            return Trouble.Kind.allCases.compactMap { noted[$0]?.trouble }
        }
    }
}

extension Shard {
    /// Notes reads that take too long, if only by waiting for their turn; once a second.
    func lookAtReaders() {
        guard others.number == 0 else { return }
        for directory in manager.directories {
            let path = directory.path
            if readerWatches[path, default: HangWatch()].look(current: directory.readsUnderWay) {
                shared.limits.troubles.note(.hangingReads(directory: path))
            }
        }
    }

    /// Hands over the partitions of a directory in which one read is stuck; once a second.
    ///
    /// A long queue of reads is no reason for that: it would only move to the next leader.
    func leaveStuckReaders(jobs: (LogDirectory) -> [UInt64?] = { $0.runningReads }) {
        for directory in manager.directories {
            stuckReaders[directory.path, default: StuckWatch()].look(at: jobs(directory))
            guard stuckReaders[directory.path]?.isStuck == true else { continue }
            shared.limits.troubles.note(.hangingReads(directory: directory.path))
            manager.leaveHangingReads(in: directory.directoryID)
            for partition in table.all where !partition.leadership.isLeader {
                while let (_, refuse) = partition.readingFetches.popFirst() { refuse() }
            }
        }
    }

    /// Notes writes that hang; once a second.
    func lookAtWriters() {
        guard others.number == 0 else { return }
        let hanging = manager.directories.filter {
            writerWatches[$0.path, default: HangWatch()].look(current: $0.writesUnderWay)
        }
        // The broker does not count as serving meanwhile, so this must not outlast its cause.
        guard let first = hanging.first else { return shared.limits.troubles.end(.hangingWrites) }
        shared.limits.troubles.note(.hangingWrites(directory: first.path))
    }

    /// Notes a disk whose room is unknown; once a second.
    func lookAtRoom() {
        guard others.number == 0 else { return }
        guard let path = manager.directoriesOfUnknownRoom.first else {
            return shared.limits.troubles.end(.unknownRoom)
        }
        shared.limits.troubles.note(.unknownRoom(directory: path))
    }

    /// Notes copies whose members have differed from the metadata at seven looks in a row.
    ///
    /// Releases up to 0.10.15 could forget a change of members in a crash. Such a copy is not
    /// silenced: it may only lag, or the metadata may be older ones.
    private func lookAtMembers() {
        for partition in table.all {
            guard hearsControllers, let replica = partition.replica, !replica.isSuspect,
                let known = info(of: replica.id), known.reassignment == nil,
                known.replica(replica.nodeID) != nil,
                replica.configuration != ConfState(voters: known.replicas.map(\.node))
            else {
                partition.looksWithOtherMembers = 0
                continue
            }
            // Without a leader it cannot learn of a change.
            guard partition.leadership.leader != .none else { continue }
            partition.looksWithOtherMembers += 1
            guard partition.looksWithOtherMembers >= 7 else { continue }
            let trouble = Trouble.otherMembers(topic: partition.topic, partition: partition.id)
            shared.limits.troubles.note(trouble)
        }
    }

    /// Ends the trouble of an internal topic once it exists: any broker may have created it.
    func lookAtInternalTopics() {
        let troubles = shared.limits.troubles
        for case .internalTopic(let name) in troubles.current()
        where shared.metadata.topic(named: name) != nil {
            troubles.end(.internalTopic)
        }
    }

    /// Notes the troubles that last without anybody asking for something; every ten seconds.
    func lookForTroubles() {
        let troubles = shared.limits.troubles
        if let number = coordinator.partitionWithoutRoom(since: .seconds(15)) {
            troubles.note(.groups(number))
        }
        if delays.isFull { troubles.note(.delayedMessages) }
        lookAtMembers()
        if let partition = table.all.first(where: \.failsToClean) {
            troubles.note(.compaction(topic: partition.topic, partition: partition.id))
        }
        if let one = table.all.first(where: { $0.replica?.lacksRoomForCleanedRecords == true }) {
            troubles.note(.unfetchedRecords(topic: one.topic, partition: one.id))
        }
        guard others.number == 0 else { return }
        let expired = options.certificates().filter { $0.isOwnAndExpired(at: unixMilliseconds) }
        // Whoever has just renewed them must not be told for a minute to do it again.
        guard !expired.isEmpty else { return troubles.end(.certificate) }
        troubles.note(.certificates(expired.map(\.purpose)))
    }
}

extension BrokerLogLines {
    static func troubleBegan(_ trouble: Trouble, _ logger: Logger) {
        logger.warning(
            "This broker needs attention: \(trouble.what). \(trouble.advice)",
            metadata: ["message-id": "\(MessageID.troubleBegan)"]
        )
    }

    static func troubleEnded(_ trouble: Trouble, _ logger: Logger) {
        logger.notice("This is not seen any more: \(trouble.what)")
    }
}
