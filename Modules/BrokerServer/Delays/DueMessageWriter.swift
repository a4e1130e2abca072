import Compression
import KafkaProtocol
import Metadata
import Model
import NIOCore
import RaftHost
import RaftLog
import RecordBatch
import Telemetry

/// Writes the held messages of one kind when they are due: delayed ones into their partition, dead
/// letters to the dead letter topic.
///
/// - Thread: the shard's event loop.
/// - Invariant: every message of its kind is in `queue` or among the leader's busy ones. The queue
///   may name messages that have gone.
final class DueMessageWriter {
    private let kind: HeldMessage.Kind
    private unowned let leader: DelayLeader
    private var queue = DueQueue()
    private var timer: (time: Int64, task: Scheduled<Void>)?
    private var isReading = false
    /// Whether it waits for its turn (`DelayService.waitToRead`); it has no timer then.
    private var isWaitingToRead = false
    /// Batches that are read or on their way.
    private var underWay = 0
    /// The next batch is not read before this time; Unix milliseconds.
    private var notBefore: Int64 = 0
    private var failures = 0
    /// Since when messages of an only copy have seemed damaged; Unix milliseconds.
    private var damagedSince: [UInt64: Int64] = [:]

    /// The most messages of one batch.
    static let countMax = 2_000
    private static let bytesMax = 1 << 20
    /// What a record may have in a batch beside its stored bytes.
    private static let recordBytesMore = 48
    /// The pause after a batch that was not full, so that the next one gathers more messages.
    private static let gatheringMilliseconds: Int64 = 8
    private static let pauses: (first: Int64, last: Int64) = (50, 5_000)
    /// How long a message must seem damaged before it is given up: the next read may succeed.
    private static let damageMilliseconds: Int64 = 60_000

    init(_ kind: HeldMessage.Kind, _ leader: DelayLeader) {
        self.kind = kind
        self.leader = leader
    }

    private var service: DelayService { leader.service }

    /// Makes the queue from what is held.
    func reload() {
        var items: [DueQueue.Item] = []
        items.reserveCapacity(leader.held.count(kind))
        if leader.held.count(kind) > 0 {
            leader.held.messages.visit { [kind] in
                if $0.kind == kind { items.append(DueQueue.Item(due: $0.due, id: $0.id)) }
                return true
            }
        }
        queue = DueQueue(items)
        plan()
    }

    func insert(_ item: DueQueue.Item) { queue.insert(item) }

    func end() { timer.take()?.task.cancel() }

    /// Sets the timer for the next batch.
    ///
    /// Nothing is proposed here: this is also called while entries are applied.
    func plan() {
        // Messages that were cancelled long before their time must not fill the queue.
        let count = leader.held.count(kind)
        if queue.count > (count == 0 ? 0 : 2 * count + 4_096) { return reload() }
        guard !isWaitingToRead, !leader.awaitsTime else { return }
        guard let first = queue.first, !isReading, underWay < (kind == .dead ? 1 : 8) else {
            return
        }
        let now = service.now()
        // A clock that is set back must not make a pause longer.
        notBefore = min(notBefore, now + Self.pauses.last)
        let time = max(first.due, notBefore)
        // Later ones are planned by a later tick.
        guard time < now + 1_000, time < timer?.time ?? .max else { return }
        end()
        let wake: () -> Void = { [weak self] in self?.wake() }
        let bound = NIOLoopBound(wake, eventLoop: service.eventLoop)
        let task = service.eventLoop.scheduleTask(in: .milliseconds(max(time, now) - now)) {
            bound.value()
        }
        timer = (time, task)
    }

    private func wake(hasTurn: Bool = false) {
        (timer, isWaitingToRead) = (nil, false)
        defer { plan() }
        let now = service.now()
        guard now >= notBefore, let first = queue.first, first.due <= now else { return }
        guard hasTurn || service.mayRead else {
            isWaitingToRead = true
            return service.waitToRead { [weak self] in self?.wake(hasTurn: true) }
        }
        if kind == .dead, leader.configs.deadLetterTopic == nil {
            return pause(after: .unknownTopicOrPartition)
        }
        // Letters that cannot be noted as written would be written again after each pause.
        if kind == .dead, leader.partition.replica?.takesOwnRecords == false {
            return pause(after: .kafkaStorageError)
        }
        let messages = takeDue(now: now)
        guard !messages.isEmpty else { return }
        if queue.first.map({ $0.due > now }) ?? true {
            notBefore = now + Self.gatheringMilliseconds
        }
        // It gives its bytes back when the last closure lets it go, however that comes about.
        let batch = service.reserve(lengths: messages.map(\.length))
        (isReading, underWay) = (true, underWay + 1)
        if kind == .dead { readLetters(messages, batch) } else { readDue(messages, batch, now) }
    }

    private func takeDue(now: Int64) -> [HeldMessage] {
        let bytesMax = min(Self.bytesMax, leader.partition.messageBytesMax)
        var (messages, bytes) = ([HeldMessage](), RecordBatchHeader.size)
        while messages.count < Self.countMax, let first = queue.first, first.due <= now {
            if let message = leader.held.messages[first.id], !leader.busy.contains(first.id) {
                bytes += message.length + Self.recordBytesMore
                guard messages.isEmpty || bytes <= bytesMax else { break }
                messages.append(message)
                leader.busy.insert(message.id)
            }
            queue.removeFirst()
        }
        return messages
    }

    /// Ends the way of a batch; its messages wait again if they are still held.
    private func finish(_ ids: [UInt64], _ error: KafkaError) {
        underWay -= 1
        if !damagedSince.isEmpty { for id in ids { damagedSince[id] = nil } }
        leader.release(ids)
        if error == .none { failures = 0 } else { pause(after: error) }
        plan()
    }

    private func pause(after error: KafkaError) {
        let pause = min(Self.pauses.first << min(failures, 10), Self.pauses.last)
        failures += 1
        notBefore = service.now() + (kind == .dead ? pause : min(pause, 1_000))
        // Shorter trouble is a change of leaders, or a topic that is being created.
        if pause == Self.pauses.last { service.tellOfWaiting(kind, in: leader, error) }
    }

    /// Whether a failed read says that this copy no longer has a message.
    func isGone(_ id: UInt64, _ error: RaftLogError) -> Bool {
        if case .entryDamaged(let entry) = error { return !entry.mayBeWhole }
        // Its segment was removed, and a lost end of the log has said where the message went.
        guard case .compacted = error, let entry = leader.held.messages[id]?.entry,
            let log = leader.partition.replica?.log
        else { return false }
        return entry < log.firstIndex
    }

    /// Ends the reading of a batch, and lets the messages that could not be read wait again.
    private func take(_ unread: Partition.Unread) {
        isReading = false
        guard let first = unread.first else { return }
        // With one copy nobody can repair it.
        let isOnlyCopy = leader.partition.replica?.isOnlyCopy == true
        let now = service.now()
        var lost: [UInt64] = []
        for (id, error) in unread {
            let since = damagedSince.removeValue(forKey: id) ?? now
            guard isOnlyCopy, isGone(id, error) else { continue }
            if now - since < Self.damageMilliseconds {
                damagedSince[id] = since
            } else {
                lost.append(id)
            }
        }
        service.tellOfUnread(unread.count, lost: lost.count, in: leader.partition, first.error)
        let (ids, later) = (unread.map(\.id), now + 1_000)
        guard !lost.isEmpty else { return leader.release(ids, notBefore: later) }
        leader.partition.propose(lost.map { .remove(id: $0) }) { [weak self, lost] error in
            if error == .none { self?.service.metrics.lost.add(lost.count) }
            self?.leader.release(ids, notBefore: later)
        }
    }
}

// MARK: Delayed messages

extension DueMessageWriter {
    private func readDue(
        _ messages: [HeldMessage],
        _ reservation: DelayService.Reservation,
        _ now: Int64
    ) {
        let rules = leader.partition.recordRules
        leader.partition.read(messages) { found in
            (Self.batch(of: found, rules, now: now), found.map { $0.id })
        } completion: { [weak self] made, unread in
            guard let self else { return }
            take(unread)
            guard let (batch, ids) = made else { return finish([], .none) }
            let due = messages[0].due
            leader.partition.deliver(batch, ids) { [weak self, service] error in
                withExtendedLifetime(reservation) {}
                if error == .none {
                    service.metrics.delivered(ids.count, late: service.now() - due)
                }
                self?.finish(ids, error)
            }
            plan()
        }
    }

    /// The batch in which consumers get messages.
    ///
    /// They have the time of this moment: with their own, retention might delete them at once.
    static func batch(of found: [ReadMessage], _ rules: RecordRules, now: Int64) -> [UInt8] {
        var builder = RecordBatchBuilder(
            capacity: found.reduce(64) { $0 + $1.length + recordBytesMore }
        )
        if rules.usesAppendTime { builder.attributes = .logAppendTime }
        for one in found {
            let record = one.record
            var headers = record.headers.filter(\.isDelivered)
            headers.append(Record.Header(name: MartletHeader.dueAt, text: "\(one.due)"))
            builder.append(key: record.key, value: record.value, headers: headers, timestamp: now)
        }
        guard let codec = rules.codec else { return builder.build() }
        let packed = try? builder.build(codec: codec.rawValue) {
            try codec.compress($0, level: level(for: codec, wanted: rules.compressionLevel))
        }
        return packed ?? builder.build()
    }

    /// The size of an uncompressed batch with only this message, or a few bytes more.
    static func batchSize(of record: Record, storedLength: Int) -> Int {
        // A header has two lengths, and a time 13 digits. The record's length may grow by a byte.
        let added = 2 + MartletHeader.dueAt.utf8.count + 13 + 1
        var size = RecordBatchHeader.size + storedLength - StoredMessage.headBytes + added
        for header in record.headers where !header.isDelivered {
            size -= 2 + header.key.count + (header.value?.count ?? 0)
        }
        return size
    }

    /// The topic's level, or nil for the default if it may be slow: due messages are compressed by
    /// a thread that reads the disk for everybody.
    static func level(for codec: CompressionCodec, wanted: Int?) -> Int? {
        codec.quickBytesMax(level: wanted) > bytesMax ? wanted : nil
    }
}

// MARK: Dead letters

extension DueMessageWriter {
    private func readLetters(_ messages: [HeldMessage], _ reservation: DelayService.Reservation) {
        let (topic, number) = (leader.partition.topic, leader.partition.id)
        leader.partition.read(messages) { found in
            (found.map { Self.letter($0, topic, number) }, found.map { $0.id })
        } completion: { [weak self] made, unread in
            guard let self else { return }
            take(unread)
            guard let (records, ids) = made else { return finish([], .none) }
            guard let target = leader.configs.deadLetterTopic, target != topic,
                let writer = leader.partition.produces.shard.recordWriter
            else { return finish(ids, .unknownTopicOrPartition) }
            writer.write(records: records, to: target, spread: Int(number)) { [weak self] error in
                withExtendedLifetime(reservation) {}
                guard let self else { return }
                guard error == .none else { return finish(ids, error) }
                service.metrics.deadLetters.add(ids.count)
                leader.partition.propose(ids.map { .remove(id: $0) }) { [weak self] in
                    self?.finish(ids, $0)
                }
            }
        }
    }

    private static func letter(_ one: ReadMessage, _ topic: String, _ partition: Int32) -> Record {
        var record = one.record
        let name = record.headers.text(of: MartletHeader.prepare)
        let count = record.headers.text(of: MartletHeader.deliveryCount).flatMap { Int($0) }
        let letter = DeadLetter(
            reason: name.map { "nobody has decided the half message \($0)" }
                ?? record.headers.text(of: MartletHeader.retry) ?? "",
            deliveries: name == nil ? count ?? 0 : 0,
            topic: topic,
            partition: partition,
            timestamp: record.timestampDelta
        )
        record.headers = letter.headers(after: record.headers)
        record.headers.append(Record.Header(name: MartletHeader.deadLetterID, text: "\(one.id)"))
        return record
    }
}

extension ReadMessage {
    /// The record; its checksum was right, so it is what a leader has stored.
    var record: Record { StoredMessage.record(bytes) ?? Record(key: nil, value: bytes) }
}
