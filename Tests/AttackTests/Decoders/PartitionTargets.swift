import Metadata
import Model
import RaftLog
import RecordBatch

@testable import BrokerServer

/// What a partition keeps beside its records; the log's checksums stand outside of these bytes.
extension FuzzTarget {
    // MARK: Share groups

    /// The notes of share groups, their section of a saved state, and what a leader makes of them.
    static let shareGroups = FuzzTarget("share-groups") {
        shareSeeds
    } _: { bytes in
        takeShares(bytes)
    }

    /// A group begins, its records get each state, and another group is forgotten.
    private static var shareNotes: [ShareNote] {
        let lock = ShareLock(holder: 1, milliseconds: 30_000)
        let states: [ShareRun.State] = [
            .locked(lock), .done, .waiting(until: 9, after: .released), .dead(.rejected),
        ]
        var runs: [ShareRun] = []
        for state in states {
            let first = Int64(5 + 3 * runs.count)
            runs.append(ShareRun(first: first, last: first + 1, deliveries: 1, state: state))
        }
        return [
            ShareNote(group: "g", content: .begin(5)),
            ShareNote(group: "g", content: .change(runs)),
            ShareNote(group: "h", content: .remove),
        ]
    }

    private static let shareTable: ShareTable = {
        var table = ShareTable()
        for note in shareNotes { table.apply(note, logStart: 0) }
        return table
    }()

    private static var shareSeeds: [[UInt8]] {
        var seeds: [[UInt8]] = [shareTable.encoded()]
        for note in shareNotes { seeds.append(note.encoded()) }
        return seeds
    }

    private static let shareRules = ShareRules(GroupSettings())

    private static func takeShares(_ bytes: [UInt8]) -> Int {
        var table: ShareTable = shareTable
        if let note = ShareNote(bytes) {
            table.apply(note, logStart: 2)
        } else if let saved = ShareTable(bytes) {
            table = saved
        } else {
            return 0
        }
        precondition(ShareTable(table.encoded()) != nil, "share groups cannot be read again")
        for deliveries in table.groups.values { leadShares(deliveries) }
        return 1 + table.load
    }

    /// Does what a new leader does: it takes over locks, ends them, and hands out records.
    private static func leadShares(_ stored: ShareDeliveries) {
        var deliveries: ShareDeliveries = stored
        var now = ShareTime(uptime: 1_000, unix: 1_700_000_000_000)
        deliveries.inherit(at: now)
        now.uptime += 60_000
        let ended: ShareStep = deliveries.expire(shareRules, now)
        deliveries.apply(ended.changes)
        _ = deliveries.lag(behind: 100)
        guard let next = deliveries.next(below: 100, shareRules, now) else { return }
        let step: ShareStep = deliveries.acquire(
            [ShareBatch(first: next.offset, last: 99)],
            from: next.offset,
            for: ShareWish(group: "g", holder: 2, recordsMax: 10, bytesMax: 1_000, isExact: true),
            until: 90_000,
            shareRules,
            now
        )
        deliveries.apply(step.changes)
    }

    // MARK: Saved states

    /// A whole saved state in each version, and the entries that follow it.
    static let partitionStates = FuzzTarget("partition-states") {
        savedStates
    } _: { bytes in
        restoreState(bytes)
    }

    /// Commits a batch of a transaction and, if wanted, the marker that aborts it.
    private static func transact(
        _ id: Int64,
        at offset: Int64,
        aborts: Bool,
        in producers: inout ProducerState
    ) {
        let epoch: Int16 = producers.committed[id]?.epoch ?? 0
        let batch = ProducerBatch(
            producerID: id,
            epoch: epoch,
            firstSequence: 2,
            recordCount: 1,
            kind: .transactional
        )
        _ = producers.check(batch)
        producers.commit(batch, index: UInt64(offset), baseOffset: offset)
        guard aborts else { return }
        let marker = TransactionMarker(
            producerID: id,
            producerEpoch: epoch,
            coordinatorEpoch: 3,
            isCommit: false
        )
        producers.commit(marker, index: UInt64(offset + 1), offset: Offset(offset + 1))
    }

    private static var savedStates: [[UInt8]] {
        var log = LogHistory()
        log.appendNote(bytes: 100, isOfShares: false)
        log.apply(LogCommand.endSegment(time: 5), at: 2)
        var state = PartitionState(
            highWatermark: 9,
            acceptedTarget: 3,
            history: log,
            producers: ProducerState(producersMax: 9)
        )
        let batch = ProducerBatch(producerID: 7, epoch: 1, firstSequence: 0, recordCount: 2)
        state.producers.commit(batch, index: 1, baseOffset: 0)
        var seeds: [[UInt8]] = [state.encoded()]
        transact(7, at: 2, aborts: true, in: &state.producers)
        transact(8, at: 4, aborts: false, in: &state.producers)
        seeds.append(state.encoded())
        let shares: [UInt8] = shareTable.encoded()
        let held: [UInt8] = threeHeld.encoded()
        let records: [[UInt8]] = [RecordBatchBuilder.single(key: [1], value: [2], timestamp: 1)]
        state.sections[.shares] = { shares }
        state.sections[.delays] = { held }
        state.coordinatorRecords = { records }
        seeds.append(state.encoded())
        return seeds
    }

    private static func restoreState(_ bytes: [UInt8]) -> Int {
        guard var state = PartitionState(bytes, producersMax: 9) else { return 0 }
        if let section = state.sections[.shares] { _ = ShareTable(section()) }
        if let section = state.sections[.delays] { _ = HeldMessages.read(section()) }
        let ids: [Int64] = state.producers.committed.keys.sorted()
        for id in ids.prefix(3) { transact(id, at: 20, aborts: true, in: &state.producers) }
        _ = state.producers.transactions.aborted(from: 0, to: 30)
        _ = state.history.openCount
        _ = state.history.place(of: 5)
        state.history.apply(LogCommand.endSegment(time: 9), at: 30)
        state.history.apply(LogCommand.trim(5), at: 30)
        state.producers.trim(before: 5)
        return 1 + state.encoded().count
    }
}
