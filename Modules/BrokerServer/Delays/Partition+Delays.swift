import KafkaProtocol
import Model
import NIOCore
import Raft
import RaftHost
import RaftLog
import RecordBatch

// MARK: What the log says

extension Partition {
    /// The oldest entry with a message that is held back: the log keeps it, whatever else goes.
    public var firstNeededEntry: LogIndex? { delays?.held.firstNeededEntry }

    private func makeDelays() -> PartitionDelays {
        let made = delays ?? PartitionDelays(self, produces.shard.delays)
        delays = made
        return made
    }

    /// Learns of a note that has entered the log: it may stand for a producer's batch.
    func appendedNote(_ row: EntryRow, _ payload: Payload) {
        guard row.isCommand, row.length >= DelayNote.start + DelayNote.fixedBytes else { return }
        let bytes = payload.prefix(DelayNote.start + DelayNote.fixedBytes)
        guard let producer = DelayNote.readBeginning(bytes[DelayNote.start...])?.note.producer
        else { return }
        producers.append(producer, index: row.index.rawValue, baseOffset: -1)
    }

    /// Takes a committed command.
    ///
    /// - Returns: whether it is a note that moves messages.
    func applyToDelays(_ command: LogCommand, _ row: EntryRow) -> Bool {
        if case .endSegment = command {
            delays?.held.endSegment(at: row.index, offset: row.baseOffset)
        }
        guard case .note(let bytes) = command, let (note, headBytes) = DelayNote.read(bytes[...])
        else { return false }
        makeDelays().take(note, headBytes: headBytes, row)
        if case .move = note.steps.first { return true }
        guard let producer = note.producer else { return false }
        producers.commit(producer, index: row.index.rawValue, baseOffset: -1, timestamp: note.time)
        answerDuplicates(of: producer, baseOffset: -1)
        return false
    }

    /// Keeps the whole messages of a note that is damaged in the only copy.
    public func salvage(_ row: EntryRow, from remains: [UInt8]) {
        let held = delays?.held ?? HeldMessages()
        guard let found = DelayNote.salvage(remains, checksum: row.payloadCRC, held: held) else {
            return
        }
        makeDelays().take(found.note, headBytes: found.headBytes, row)
        // Otherwise the producer's repetition of that batch would add its messages again.
        guard let producer = found.note.producer else { return }
        let time: Int64 = found.note.time
        producers.commit(producer, index: row.index.rawValue, baseOffset: -1, timestamp: time)
    }

    /// Goes on from a saved state; false if its section cannot be read.
    func restoreDelays(_ section: [UInt8]?) -> Bool {
        guard let section else {
            delays?.restore(HeldMessages())
            return true
        }
        guard let held = HeldMessages.read(section) else { return false }
        makeDelays().restore(held)
        return true
    }
}

// MARK: Writing

extension Partition {
    /// Appends a batch of which some records, or all, are held back.
    ///
    /// The producer's sequence is judged already, and noted as proposed.
    func propose(
        _ batch: CheckedBatch,
        holding held: HeldRecords,
        _ acknowledgement: Acknowledgement,
        _ ticket: ProposalTicket,
        to replica: Replica
    ) {
        let payload = held.isAll ? nil : batch.payload(stamp: replica.nextStamp)
        var note = held.note
        note.producer = held.isAll ? batch.producer : nil
        note.batchChecksum = payload.flatMap { Payload($0).batchChecksum }
        isProposing = true
        let failure = replica.append(.note(note.head() + held.bytes))
        if failure == nil { makeDelays().noteProposed(note) }
        if let failure {
            proposalEnded(ticket, failure)
        } else if let payload {
            replica.propose(payload, acknowledgement, ticket)
        } else {
            replica.confirm(Offset(-1), acknowledgement, ticket)
        }
        isProposing = false
        if let payload { noteProposed(payload.count) }
    }

    /// Appends a note of this leader's own, and waits for its commit.
    ///
    /// - Parameter bytes: those of the messages that it moves.
    func propose(
        _ steps: [DelayNote.Step],
        _ bytes: [UInt8] = [],
        completion: @escaping (KafkaError) -> Void
    ) {
        proposeNote(steps, bytes) { error, _ in completion(error) }
    }

    /// The same; the completion also hears the note's entry, if it is committed.
    func proposeNote(
        _ steps: [DelayNote.Step],
        _ bytes: [UInt8] = [],
        completion: @escaping (KafkaError, LogIndex?) -> Void
    ) {
        guard let replica else { return completion(.notLeaderOrFollower, nil) }
        guard replica.takesOwnRecords else { return completion(.kafkaStorageError, nil) }
        let note = DelayNote(time: produces.shard.delays.now(), steps: steps)
        replica.propose(.note(note.head() + bytes)) { outcome in
            guard case .done(_, let entry, _) = outcome else {
                return completion(outcome.kafkaError, nil)
            }
            completion(.none, entry)
        }
    }

    /// Appends messages that are due as a batch, and removes them from those that are held: both,
    /// or neither.
    func deliver(_ batch: [UInt8], _ ids: [UInt64], completion: @escaping (KafkaError) -> Void) {
        guard let replica else { return completion(.notLeaderOrFollower) }
        guard replica.takesClientRecords else { return completion(.kafkaStorageError) }
        let note = DelayNote(
            time: produces.shard.delays.now(),
            batchChecksum: RecordBatchHeader(batch)?.crc ?? 0,
            steps: ids.map { .remove(id: $0) }
        )
        if let failure = replica.append(.note(note.head())) {
            return completion(failure.kafkaError)
        }
        appendOwn(batch) { completion($0.kafkaError) }
    }

    /// Why these records are not taken now; nil if they are.
    func refusal(of held: HeldRecords, from producer: ProducerBatch?) -> ProduceRefusal? {
        // Decisions make room, and a batch that comes again has its place already.
        guard !held.bytes.isEmpty, produces.shard.delays.isFull,
            producer.map({ producers.check($0) == .accept }) ?? true
        else { return nil }
        return ProduceRefusal(
            .policyViolation,
            "the broker holds as many or as large delayed messages as delayed_messages_max allows"
        )
    }
}

extension Payload {
    /// The checksum in the header of the batch that this is; nil if it is none.
    var batchChecksum: UInt32? { RecordBatchHeader(prefix(RecordBatchHeader.size))?.crc }

    /// The first bytes, without a copy of the others.
    fileprivate func prefix(_ count: Int) -> [UInt8] {
        var bytes: [UInt8] = []
        storage?.withUnsafeParts { bytes += $0.prefix(count - bytes.count) }
        return bytes
    }
}
