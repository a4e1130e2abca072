import Compression
import InterBrokerProtocol
import Metadata
import Model
import NIOCore
import RaftHost
import RecordBatch

/// The dead letters of some records that a share group has given up.
struct ShareDeadLetters: Sendable {
    private(set) var records: [Record] = []
    /// The last offset that needs no further letter when these are written.
    private(set) var last: Int64
    /// At least the bytes that the records take in a batch.
    private(set) var bytes = 0

    /// With so many bytes no further letter is written in the same batch.
    private static let bytesMax = 1 << 20
    /// With so many bytes decompressed no further batch is opened: short ones may hold gigabytes.
    private static let unpackedBytesMax = 8 << 20
    /// The largest record that a letter holds; the rest of its batch is for the history.
    private static let recordBytesMax = WriteRecordsRequest.batchBytesMax - 4_096
    /// The most headers that are copied: each takes about 100 bytes of memory, however short it is.
    private static let headersMax = 100_000

    /// A record as it stands in its batch: once it is read, its headers take far more memory.
    private typealias Stored = (bytes: ArraySlice<UInt8>, timestampDelta: Int64)

    /// Makes the letters; it takes as long as it does to decompress the batches.
    ///
    /// - Parameters:
    ///   - runs: the offsets that are given up; not empty.
    ///   - batches: all that the log has from the first of them on, up to any place.
    ///   - origin: what all letters say of themselves.
    init(of runs: [ShareRun], in batches: ByteBuffer, from origin: DeadLetter) {
        last = (runs.first?.first ?? 0) - 1
        var unpacked = 0
        for (header, bytes) in batches.recordBatches {
            guard unpacked < Self.unpackedBytesMax else { return }
            let (first, end) = (header.baseOffset.rawValue, header.lastOffset.rawValue)
            let within = runs.filter { $0.first <= end && $0.last >= first }
            let found =
                within.isEmpty ? [:] : Self.records(in: bytes, header, wanted: within, &unpacked)
            for run in within.map({ $0.part(from: first, through: end) }) {
                guard add(run, origin, found, header) else { return }
            }
            last = end
        }
    }

    /// Makes letters that only say where their records were, for the offsets up to `end`.
    init(ofDamaged runs: [ShareRun], through end: Int64, from origin: DeadLetter) {
        last = (runs.first?.first ?? 0) - 1
        for run in runs where run.first <= end {
            guard add(run.part(from: run.first, through: end), origin, nil, nil) else { return }
        }
    }

    /// Adds the letters of a run in one batch; false if some have to wait for the next batch.
    private mutating func add(
        _ run: ShareRun,
        _ origin: DeadLetter,
        _ found: [Int64: Stored]?,
        _ header: RecordBatchHeader?
    ) -> Bool {
        for offset in run.first...run.last {
            var letter = origin
            (letter.offset, letter.deliveries) = (offset, Int(run.deliveries))
            if case .dead(let failure) = run.state { letter.reason = failure.reason }
            guard add(letter, found, header) else { return false }
            last = offset
        }
        return true
    }

    /// Adds the letter of one offset; false if it has to wait for the next batch.
    ///
    /// A record that no letter can hold must not keep back all behind it: its letter only says
    /// where it is.
    private mutating func add(
        _ letter: DeadLetter,
        _ found: [Int64: Stored]?,
        _ header: RecordBatchHeader?
    ) -> Bool {
        var letter = letter
        var record = Record(key: nil, value: nil)
        if let found {
            // Cleaning may have taken it away.
            guard let stored = letter.offset.flatMap({ found[$0] }) else { return true }
            // A large one may have millions of headers: it is read only as the first of a turn.
            let isSlow = (Self.bytesMax...Self.recordBytesMax).contains(stored.bytes.count)
            guard records.isEmpty || !isSlow else { return false }
            record.timestampDelta = stored.timestampDelta
            if let copy = Self.copy(of: stored) {
                record = copy
            } else {
                letter.reason += "; the record is too large" + DeadLetter.withoutContent
            }
        } else {
            letter.reason += "; the record cannot be read" + DeadLetter.withoutContent
        }
        if let header {
            letter.timestamp = header.appendTime ?? header.baseTimestamp &+ record.timestampDelta
        }
        record.headers = letter.headers(after: record.headers)
        let size = Self.size(of: record)
        guard records.isEmpty || bytes + size <= Self.bytesMax else { return false }
        bytes += size
        records.append(record)
        return true
    }

    /// Reads a record, unless no letter can hold it.
    private static func copy(of stored: Stored) -> Record? {
        guard stored.bytes.count <= recordBytesMax else { return nil }
        var one = RecordIterator(Array(stored.bytes), count: 1, headersMax: headersMax + 1)
        guard let record = one.next(), record.headers.count <= headersMax else { return nil }
        return size(of: record) <= recordBytesMax ? record : nil
    }

    /// At least the bytes that a record takes in a batch.
    private static func size(of record: Record) -> Int {
        let content = (record.key?.count ?? 0) + (record.value?.count ?? 0) + 32
        return record.headers.reduce(content) { $0 + $1.key.count + ($1.value?.count ?? 0) + 10 }
    }

    /// Some records of a batch by offset; nil if it cannot be read.
    ///
    /// - Parameter unpacked: grows by the bytes that were decompressed.
    private static func records(
        in batch: ByteBuffer,
        _ header: RecordBatchHeader,
        wanted: [ShareRun],
        _ unpacked: inout Int
    ) -> [Int64: Stored]? {
        let plain = batch.withUnsafeReadableBytes { bytes in
            let packed = UnsafeRawBufferPointer(rebasing: bytes[RecordBatchHeader.size...])
            let limit = max(RecordRules.decompressedBytesLeast, packed.count)
            return try? CompressionCodec.records(packed, of: header, limit: limit)
        }
        unpacked += plain?.count ?? unpackedBytesMax
        guard let plain else { return nil }
        return try? plain.withUnsafeBytes { bytes -> [Int64: Stored] in
            var walk = RecordWalk(bytes, of: header)
            var (found, rest, start) = ([Int64: Stored](), wanted[...], 0)
            while !rest.isEmpty, let step = try walk.next() {
                let offset = header.baseOffset.rawValue &+ Int64(step.offsetDelta)
                rest = rest.drop { $0.last < offset }
                if let run = rest.first, run.first <= offset {
                    found[offset] = (plain[start..<step.rest.upperBound], step.timestampDelta)
                }
                start = step.rest.upperBound
            }
            return found
        }
    }
}

extension ShareFailure {
    /// What a dead letter says of it.
    fileprivate var reason: String {
        switch self {
        case .rejected: "rejected"
        case .released, .none: "out of tries: released"
        case .expired: "out of tries: the lock expired"
        case .closed: "out of tries: the member left"
        }
    }
}

// A record that is given up is done only when its dead letter is committed. A leader that ends
// between the two leaves a letter that its successor writes again.
extension ShareLeader {
    /// So many offsets are read at a time.
    private static let lettersMax: Int64 = 1_000
    /// How long a record must seem damaged before its letter goes without it: a read may go wrong.
    private static let damageMilliseconds: Int64 = 60_000

    /// Writes the next dead letters of a group, unless some are being written.
    func writeDeadLetters(of group: String) {
        guard let partition, !writingLetters.contains(group) else { return }
        guard partition.shares.groups[group]?.runs.contains(where: \.isDead) == true else {
            if !damagedSince.isEmpty { damagedSince[group] = nil }
            return
        }
        writingLetters.insert(group)
        service.letterTurns.add(turn(of: group))
    }

    /// Leaves it to the next tick to look for further letters.
    private func endLetters(of group: String) {
        writingLetters.remove(group)
        restsUntil[group] = nil
    }

    private func turn(of group: String) -> LetterTurns.Work {
        { [weak self] done in
            if self?.beginLetters(of: group, whenMade: done) != true { done() }
        }
    }

    /// Uses a group's turn; false if no letters are made in it, and `whenMade` is not called.
    private func beginLetters(of group: String, whenMade: @escaping () -> Void) -> Bool {
        // Only what is committed: another leader might still deliver the rest.
        // Without the settings, the letters would be dropped as if no topic were named for them.
        guard let partition, partition.knowsSettings,
            let committed = partition.shares.groups[group],
            let first = committed.runs.first(where: \.isDead)?.first
        else {
            damagedSince[group] = nil
            endLetters(of: group)
            return false
        }
        let runs = committed.runs(from: first, through: first + Self.lettersMax - 1).filter(
            \.isDead
        )
        guard let target = rules(of: group).deadLetterTopic else {
            // Newer settings may name a dead letter topic.
            if rules(of: group).mayBeOld {
                postpone(group, "the controllers have not confirmed the topic's settings")
            } else {
                finish(runs, of: group, as: .dropped)
            }
            return false
        }
        if let reason = obstacle(toLettersFor: target) {
            postpone(group, reason)
            return false
        }
        if let leader = service.shard?.recordWriter?.leader(of: target, spread: Int(partition.id)),
            !service.letterTurns.hasRoom(at: leader)
        {
            service.letterTurns.add(whenRoomAt: leader, turn(of: group))
            return false
        }
        let origin = DeadLetter(
            reason: "",
            deliveries: 0,
            topic: partition.topic,
            partition: partition.id,
            group: group,
            timestamp: -1
        )
        partition.readForShares(
            from: first,
            count: (runs.last?.last ?? first) - first + 1,
            below: partition.highWatermark.rawValue,
            bytesMax: 1 << 20
        ) { [self] result in
            if case .failure(.corruptMessage) = result {
                return passDamage(runs, of: group, from: origin, to: target, whenMade: whenMade)
            }
            damagedSince[group] = nil
            guard case .success(let bytes) = result, bytes.readableBytes > 0 else {
                return postpone(group, unread: first, whenMade)
            }
            service.makeElsewhere({ ShareDeadLetters(of: runs, in: bytes, from: origin) }) {
                [self] in
                send($0, for: runs, of: group, to: target)
                whenMade()
            }
        }
        return true
    }

    /// Writes letters without content for a batch of the only copy that stays damaged.
    ///
    /// Nobody can repair it, and all later letters would wait until it is deleted.
    private func passDamage(
        _ runs: [ShareRun],
        of group: String,
        from origin: DeadLetter,
        to topic: String,
        whenMade: @escaping () -> Void
    ) {
        let (first, now) = (runs.first?.first ?? 0, service.now.uptime)
        let since = damagedSince[group] ?? now
        damagedSince[group] = since
        guard now - since >= Self.damageMilliseconds, let partition else {
            return postpone(group, unread: first, whenMade)
        }
        partition.findDamagedBatch(holding: first) { [self] last in
            guard let last else { return postpone(group, unread: first, whenMade) }
            let letters = ShareDeadLetters(ofDamaged: runs, through: last, from: origin)
            send(letters, for: runs, of: group, to: topic)
            whenMade()
        }
    }

    /// Ends a turn in which the record at an offset could not be read.
    private func postpone(_ group: String, unread offset: Int64, _ endTurn: () -> Void) {
        endTurn()
        postpone(group, "the record at offset \(offset) cannot be read")
    }

    /// Why it is of no use to make letters now; nil if nothing is known against it.
    private func obstacle(toLettersFor topic: String) -> String? {
        // Letters that cannot be noted as written would be written again after each pause.
        guard partition?.replica?.takesOwnRecords == true else { return "the disk here is full" }
        guard service.shard?.shared.metadata.configs(ofTopic: topic) == nil else { return nil }
        return "topic \(topic): \(KafkaError.unknownTopicOrPartition)"
    }

    private func send(
        _ letters: ShareDeadLetters,
        for runs: [ShareRun],
        of group: String,
        to topic: String
    ) {
        guard let partition, let writer = service.shard?.recordWriter else { return }
        let answered = writer.leader(of: topic, spread: Int(partition.id)).map {
            service.letterTurns.noteSent(bytes: letters.bytes, to: $0)
        }
        writer.write(records: letters.records, to: topic, spread: Int(partition.id)) {
            [self, last = letters.last] error in
            defer { answered?() }
            guard error == .none else { return postpone(group, "topic \(topic): \(error)") }
            let written = runs.filter { $0.first <= last }
            finish(
                written.map { $0.part(from: 0, through: last) },
                of: group,
                as: .deadLetter
            )
        }
    }

    /// Notes that offsets need no letter any more, and goes on with the next ones.
    private func finish(_ runs: [ShareRun], of group: String, as event: ShareEvent) {
        // The group may have been set to another offset meanwhile.
        let dead = runs.flatMap {
            table.groups[group]?.runs(from: $0.first, through: $0.last) ?? []
        }
        .filter(\.isDead)
        let step = ShareStep(
            changes: dead.map { $0.with(.done) },
            counts: [event: dead.offsetCount]
        )
        take(step, of: group) { [self] error in
            guard error == .none else { return postpone(group, "\(error)") }
            endLetters(of: group)
            if !dead.isEmpty { writeDeadLetters(of: group) }
        }
    }

    private func postpone(_ group: String, _ reason: String) {
        service.letterTurns.addAfterPause(turn(of: group))
        if let partition, partition.acceptsBatches {
            service.tellOfDeadLetters(of: group, in: partition, reason)
        }
    }
}
