import Model
import Testing

@testable import BrokerServer

/// A partition's log as its producers fill it, and what the partition knows of that.
struct DrawnLog {
    var state = ProducerState()
    var index: UInt64 = 0
    var offset: Int64 = 0

    static func batch(
        _ first: Int32,
        epoch: Int16 = 0,
        producer: Int64 = 7,
        count: Int32 = 1,
        kind: ProducerBatch.Kind = .transactional
    ) -> ProducerBatch {
        ProducerBatch(
            producerID: producer,
            epoch: epoch,
            firstSequence: first,
            recordCount: count,
            kind: kind
        )
    }

    static func marker(
        epoch: Int16 = 0,
        producer: Int64 = 7,
        coordinator: Int32 = 3,
        commits: Bool = true,
        version: Int8 = 1,
        number: UInt64 = 0
    ) -> TransactionMarker {
        TransactionMarker(
            producerID: producer,
            producerEpoch: epoch,
            coordinatorEpoch: coordinator,
            isCommit: commits,
            transactionVersion: version,
            number: number
        )
    }

    /// Appends a batch; `isCommitted` unless it stays on its way.
    mutating func write(_ batch: ProducerBatch, isCommitted: Bool = true) {
        index += 1
        state.append(batch, index: index, baseOffset: offset)
        if isCommitted {
            state.commit(batch, index: index, baseOffset: offset, timestamp: 1_000 + offset)
        }
        offset += Int64(batch.recordCount)
    }

    /// The same for a marker.
    mutating func write(_ marker: TransactionMarker, isCommitted: Bool = true) {
        index += 1
        state.append(
            ProducerBatch(marker),
            index: index,
            baseOffset: offset,
            coordinatorEpoch: marker.coordinatorEpoch
        )
        if isCommitted { state.commit(marker, index: index, offset: Offset(offset)) }
        offset += 1
    }

    /// The state as it is saved.
    var saved: [UInt8] {
        PartitionState(
            highWatermark: Offset(offset),
            acceptedTarget: 0,
            history: LogHistory(),
            producers: state
        ).encoded()
    }
}

@Suite struct ProducerTransactionTests {
    typealias Log = DrawnLog

    @Test func `only the first batch of a transaction has to be confirmed`() {
        var log = Log()
        #expect(log.state.check(Log.batch(0)) == .unconfirmed)
        log.write(Log.batch(0), isCommitted: false)
        #expect(log.state.check(Log.batch(1)) == .accept)
        log.state.commit(Log.batch(0), index: 1, baseOffset: 0)
        #expect(log.state.check(Log.batch(1)) == .accept)
        // A newer epoch has another transaction.
        #expect(log.state.check(Log.batch(0, epoch: 1)) == .unconfirmed)
        #expect(log.state.check(Log.batch(1, kind: .plain)) == .outsideTransaction)
        #expect(log.state.check(Log.batch(0, producer: 8, kind: .plain)) == .accept)
    }

    @Test func `a late batch behind a marker opens nothing`() {
        for isCommitted in [false, true] {
            var log = Log()
            log.write(Log.batch(0))
            log.write(Log.marker(), isCommitted: isCommitted)
            #expect(log.state.check(Log.batch(1)) == .unconfirmed)
            #expect(log.state.check(Log.batch(0)) == .sequenceReused)
            #expect(log.state.check(Log.batch(1, kind: .plain)) == .accept)
            guard !isCommitted else { continue }
            log.state.truncate(from: 2)
            #expect(log.state.check(Log.batch(1)) == .accept)
        }
    }

    @Test(arguments: 0...3)
    func `new records are not taken for those of an aborted transaction`(committed: Int) {
        var log = Log()
        log.write(Log.batch(0), isCommitted: committed > 0)
        log.write(Log.marker(commits: false), isCommitted: committed > 1)
        #expect(log.state.check(Log.batch(0)) == .sequenceReused)
        log.write(Log.batch(1), isCommitted: committed > 2)
        #expect(log.state.check(Log.batch(0)) == .sequenceReused)
        if committed > 1 { #expect(log.state.check(Log.batch(0, count: 2)) == .sequenceReused) }
        let repeated: ProducerState.Verdict =
            committed > 2 ? .duplicate(baseOffset: 2) : .duplicateInFlight
        #expect(log.state.check(Log.batch(1)) == repeated)
    }

    /// KAFKA-19690: 48 would end the producer for ever, 47 lets it begin a new epoch.
    @Test func `a fenced producer hears that before anything is confirmed`() {
        var log = Log()
        log.write(Log.batch(0))
        log.write(Log.marker(epoch: 1, version: 2))
        #expect(log.state.check(Log.batch(1)) == .epochFenced)
        #expect(log.state.check(Log.batch(1, epoch: 1), usesTransactionsV2: true) == .outOfOrder)
        #expect(log.state.check(Log.batch(0, epoch: 1)) == .unconfirmed)
    }

    @Test func `a marker alone says nothing of where a producer's sequence stands`() {
        for isCommitted in [false, true] {
            var log = Log()
            log.write(Log.marker(), isCommitted: isCommitted)
            #expect(log.state.check(Log.batch(5), isOldest: false) == .mayOvertake)
            #expect(log.state.check(Log.batch(5)) == .unconfirmed)
            #expect(log.state.check(Log.batch(0), isOldest: false) == .unconfirmed)
            #expect(log.state.check(Log.batch(5, epoch: 1)) == .outOfOrder)
            log.write(Log.batch(5), isCommitted: isCommitted)
            #expect(log.state.check(Log.batch(7)) == .outOfOrder)
        }
    }

    @Test func `of a long list of aborted transactions the old ones go that are cleaned away`() {
        let kept = TransactionHistory.abortedKept
        var history = TransactionHistory()
        for number in 0..<Int64(kept + 10) {
            let first = Offset(2 * number)
            history.begin(.init(producerID: 7, firstOffset: first, startTime: 0, bytesBefore: 0))
            history.end(from: first, to: first + 1, isCommit: false)
        }
        #expect(history.isCrowded(from: 21) && !history.isCrowded(from: 22))
        // The marker of the third one is not cleaned yet.
        _ = history.forgetAborted(before: 5, keeping: kept)
        #expect(history.aborted.first?.firstOffset == 4 && history.forgottenEnd == 5)
        _ = history.forgetAborted(before: 1_000, keeping: kept)
        #expect(history.aborted.count == kept && history.forgottenEnd == 21)
        history.trim(before: 22)
        #expect(history.forgottenEnd == 0)
    }

    @Test func `who begins each transaction at zero begins nowhere else`() {
        var log = Log()
        #expect(log.state.check(Log.batch(3)) == .unconfirmed)
        #expect(log.state.check(Log.batch(3), usesTransactionsV2: true) == .outOfOrder)
        #expect(log.state.check(Log.batch(0), usesTransactionsV2: true) == .unconfirmed)
        // What is missing may be what this partition has lost.
        log.state.lose(index: 4)
        #expect(log.state.check(Log.batch(3), usesTransactionsV2: true) == .unconfirmed)
    }

    @Test func `markers are judged by both epochs`() {
        typealias Verdict = ProducerState.MarkerVerdict
        var (idle, open, ended) = (Log(), Log(), Log())
        idle.write(Log.batch(0, epoch: 5, kind: .plain))
        open.write(Log.batch(0, epoch: 5))
        ended.write(Log.batch(0, epoch: 5))
        ended.write(Log.marker(epoch: 5))
        // In each line: the marker, then the verdict without a producer, and with these three.
        let cases: [(TransactionMarker, Verdict, Verdict, Verdict, Verdict)] = [
            (Log.marker(epoch: 4), .write, .epochFenced, .epochFenced, .epochFenced),
            (Log.marker(epoch: 5), .write, .write, .write, .repeated),
            (Log.marker(epoch: 6), .write, .write, .write, .write),
            (Log.marker(epoch: 5, coordinator: 2), .write, .write, .write, .coordinatorFenced),
            (Log.marker(epoch: 5, coordinator: 4), .write, .write, .write, .write),
            (Log.marker(epoch: 4, version: 2), .write, .epochFenced, .epochFenced, .epochFenced),
            // KAFKA-19999: it is in the log, and the coordinator has not heard of it.
            (Log.marker(epoch: 5, version: 2), .write, .repeated, .epochFenced, .repeated),
            (Log.marker(epoch: 6, version: 2), .write, .write, .write, .write),
        ]
        for (marker, unknown, idleVerdict, openVerdict, endedVerdict) in cases {
            #expect(ProducerState().check(marker) == unknown, "\(marker)")
            #expect(idle.state.check(marker) == idleVerdict, "\(marker)")
            #expect(open.state.check(marker) == openVerdict, "\(marker)")
            #expect(ended.state.check(marker) == endedVerdict, "\(marker)")
        }
    }

    /// A call that got no answer may still arrive, when the marker has long been sent again.
    @Test(arguments: [true, false])
    func `a late marker does not end the next transaction of an older client`(
        hasRecords: Bool
    ) throws {
        var log = Log()
        log.write(Log.batch(0))
        log.write(Log.marker(number: 3))
        if hasRecords { log.write(Log.batch(1)) }
        let late = Log.marker(number: 4)
        #expect(log.state.check(late) == .write)
        log.write(late)
        log.write(Log.batch(hasRecords ? 2 : 1))
        let restarted = try #require(PartitionState(log.saved, producersMax: 20_000)).producers
        for state in [log.state, restarted] {
            #expect(state.check(late) == .repeated)
            #expect(state.check(Log.marker(number: 3)) == .repeated)
            #expect(state.check(Log.marker(commits: false, number: 5)) == .write)
            // Each coordinator counts for itself.
            #expect(state.check(Log.marker(coordinator: 4, number: 1)) == .write)
        }
        log.write(Log.marker(coordinator: 4, number: 1))
        #expect(log.state.check(Log.marker(coordinator: 4, number: 2)) == .write)
        #expect(log.state.check(late) == .coordinatorFenced)
    }

    @Test func `producers with an open transaction are never forgotten`() {
        var state = ProducerState(producersMax: 10)
        state.commit(Log.batch(0, producer: 1), index: 1, baseOffset: 1)
        for number in 2...40 as ClosedRange<Int64> {
            let batch = Log.batch(0, producer: number, kind: .plain)
            state.commit(batch, index: UInt64(number), baseOffset: number)
        }
        #expect(state.count <= 11)
        #expect(state.check(Log.batch(1, producer: 1)) == .accept)
        #expect(state.openTransactions.map(\.firstOffset) == [1])
        state.commit(Log.marker(producer: 1), index: 41, offset: 41)
        #expect(state.openTransactions.isEmpty)
    }

    @Test func `batches that a coordinator writes have no sequence`() {
        var log = Log()
        log.write(Log.batch(-1, count: 3))
        log.write(Log.batch(-1, count: 3))
        #expect(log.state.openTransactions.map(\.firstOffset) == [0])
        #expect(log.state.standing(of: 7)?.lastSequence == -1)
        log.write(Log.marker(commits: false))
        #expect(log.state.transactions.aborted.map(\.lastOffset) == [6])
    }

    @Test func `a marker is read as it was written`() throws {
        let marker = Log.marker(epoch: 4, producer: 1 << 40, coordinator: .max, commits: false)
        let batch = marker.batch(time: 5)
        #expect(TransactionMarker(batch: batch) == marker)
        // The record's length, attributes and deltas; key and value with their lengths; no headers.
        let record: [UInt8] = [32, 0, 0, 0, 8, 0, 0, 0, 0, 12, 0, 0, 127, 255, 255, 255, 0]
        #expect(Array(batch[61...]) == record)
        let numbered = Log.marker(number: 1 << 40 + 5)
        #expect(TransactionMarker(batch: numbered.batch(time: 5)) == numbered)
        for count in 0..<batch.count {
            #expect(TransactionMarker(batch: Array(batch[..<count])) == nil)
        }
    }

    // MARK: Whole logs

    /// Writes something that the checks let in.
    private func write(to log: inout Log, _ random: inout Drawn) {
        let producer = Int64.random(in: 0..<6, using: &random)
        let known = log.state.standing(of: producer)
        let epoch = known?.epoch ?? 0
        if known?.isOpen == true, Int.random(in: 0..<3, using: &random) == 0 {
            let bumps = Bool.random(using: &random)
            let marker = Log.marker(
                epoch: bumps ? epoch + 1 : epoch,
                producer: producer,
                commits: Bool.random(using: &random),
                version: bumps ? 2 : 1
            )
            #expect(log.state.check(marker) == .write)
            return log.write(marker)
        }
        let isTransactional = known?.isOpen == true || Bool.random(using: &random)
        let batch = Log.batch(
            ProducerBatch.add(known?.lastSequence ?? -1, 1),
            epoch: epoch,
            producer: producer,
            count: Int32.random(in: 1...3, using: &random),
            kind: isTransactional ? .transactional : .plain
        )
        log.write(batch)
    }

    @Test(arguments: 0..<20 as Range<UInt64>)
    func `a restart from any place knows the same`(seed: UInt64) throws {
        var random = Drawn(seed: seed)
        var log = Log()
        var copies: [Log] = []
        for number in 0..<300 {
            let before = random
            write(to: &log, &random)
            // The copies go on from what was saved, and read the rest of the same log.
            for place in copies.indices {
                var same = before
                write(to: &copies[place], &same)
            }
            guard number % 60 == 30 else { continue }
            let read = try #require(PartitionState(log.saved, producersMax: 20_000))
            copies.append(Log(state: read.producers, index: log.index, offset: log.offset))
            if number == 150 {
                let start = Offset(log.offset / 2)
                log.state.trim(before: start)
                for place in copies.indices { copies[place].state.trim(before: start) }
            }
        }
        #expect(log.state.hasTransactions && copies.count == 5)
        for copy in copies { #expect(copy.saved == log.saved) }
        // Damaged bytes are refused, or read as fewer: they never trap.
        let saved = log.saved
        for count in stride(from: 0, to: saved.count, by: 7) {
            _ = PartitionState(Array(saved.prefix(count)), producersMax: 9)
        }
    }

    @Test(arguments: 0..<20 as Range<UInt64>)
    func `the aborted transactions of every stretch are found`(seed: UInt64) {
        var random = Drawn(seed: seed)
        var log = Log()
        for _ in 0..<200 { write(to: &log, &random) }
        let all = log.state.transactions.aborted
        #expect(!all.isEmpty)
        for _ in 0..<200 {
            let start = Offset(Int64.random(in: 0..<log.offset, using: &random))
            let end = Offset(Int64.random(in: start.rawValue...log.offset, using: &random))
            let expected = all.filter { $0.lastOffset >= start && $0.firstOffset < end }
            let found = log.state.transactions.aborted(from: start, to: end)
            #expect(found == expected.sorted { $0.firstOffset < $1.firstOffset })
        }
    }

    @Test func `a log without transactions is saved as older releases know it`() {
        var log = Log()
        log.write(Log.batch(0, kind: .plain))
        #expect(Array(log.saved.prefix(4)) == [0, 0, 0, 1])
        log.write(Log.batch(1))
        #expect(Array(log.saved.prefix(4)) == [0, 0, 0, 2])
    }
}

/// Numbers that a seed determines.
struct Drawn: RandomNumberGenerator {
    private var state: UInt64

    init(seed: UInt64) { state = seed }

    mutating func next() -> UInt64 {
        state &+= 0x9e37_79b9_7f4a_7c15
        var mixed = state
        mixed = (mixed ^ (mixed >> 30)) &* 0xbf58_476d_1ce4_e5b9
        mixed = (mixed ^ (mixed >> 27)) &* 0x94d0_49bb_1331_11eb
        return mixed ^ (mixed >> 31)
    }
}
