import DequeModule
import Model
import Testing

@testable import BrokerServer

/// What no broker writes, but a peer may send.
@Suite struct StoredNumbersTests {
    @Test func `an offset with the lowest time expires`() {
        let offset = CommittedOffset(offset: 1, leaderEpoch: 0, metadata: "", commitTimestamp: .min)
        let record = OffsetsRecord.offset(group: "g", topic: "t", partition: 0, offset)
        var store = StoredGroups()
        let batch = OffsetsRecordCodec.batches([record], timestamp: 1)[0]
        _ = OffsetsRecordCodec.read(batch) { store.apply($0) }
        #expect(store.expired("g", now: 9, retention: 1).count == 1)
    }

    @Test func `the offsets of a saved state can be counted and make ranges`() throws {
        let open = LogHistory.Segment(end: Offset(.min), bytes: 1, maxTimestamp: 1, time: 1)
        let aborted = AbortedTransaction(
            producerID: 1,
            firstOffset: 9,
            lastOffset: 5,
            lastStableOffset: 6
        )
        let state = PartitionState(
            highWatermark: 9,
            acceptedTarget: 0,
            history: LogHistory(start: 1, ended: [], open: open),
            producers: ProducerState(
                producersMax: 9,
                committed: [:],
                lostIndex: 0,
                transactions: TransactionHistory(open: [], aborted: [aborted])
            )
        )
        let read = try #require(PartitionState(state.encoded(), producersMax: 9))
        #expect(read.history.openCount == 0)
        #expect(read.producers.transactions.aborted(from: 0, to: 9).first?.firstOffset == 5)
    }

    @Test func `no note waits for its batch before the first entry`() {
        var held = HeldMessages()
        held.take(DelayNote(time: 1, batchChecksum: 1), headBytes: 0, at: 0, term: 1) { _ in }
        #expect(HeldMessages.read(held.encoded()) == nil)
    }

    @Test func `a note with a name that is no text is not read`() {
        var head = DelayNote(time: 1, steps: [.add(.prepared, due: 1, name: "a", length: 9)]).head()
        head[head.count - 1] = 255
        #expect(DelayNote.read(head[...]) == nil)
        #expect(ShareNote([1, 0, 1, 97, 2]) != nil)
        #expect(ShareNote([1, 0, 1, 255, 2]) == nil)
    }

    @Test func `a producer with too many batches can be saved again`() throws {
        var batches: [ProducerState.Remembered] = []
        for number in Int32(0)..<Int32(255) {
            let one = ProducerState.Remembered(
                firstSequence: number,
                lastSequence: number,
                baseOffset: Int64(number)
            )
            batches.append(one)
        }
        let state = PartitionState(
            highWatermark: 255,
            acceptedTarget: 0,
            history: LogHistory(),
            producers: ProducerState(
                producersMax: 9,
                committed: [7: ProducerState.Producer(epoch: 0, batches: batches, index: 255)],
                lostIndex: 0,
                transactions: TransactionHistory()
            )
        )
        var read = try #require(PartitionState(state.encoded(), producersMax: 9))
        let next = ProducerBatch(producerID: 7, epoch: 0, firstSequence: 255, recordCount: 1)
        read.producers.commit(next, index: 256, baseOffset: 255)
        let kept: [ProducerState.Remembered] = read.producers.committed[7]?.batches ?? []
        let offsets: [Int64] = kept.map { $0.baseOffset }
        let expected: [Int64] = [251, 252, 253, 254, 255]
        try #require(offsets == expected)
        let saved: [UInt8] = read.encoded()
        #expect(PartitionState(saved, producersMax: 9) != nil)
    }

    @Test func `no message is held that the next saved state would lack`() {
        var held = HeldMessages()
        let note = DelayNote(time: 1, steps: [.add(.delayed, due: 1, name: "", length: 20)])
        held.take(note, headBytes: 0, at: 7, term: 1) { _ in }
        let whole: [UInt8] = held.encoded()
        #expect(HeldMessages.read(whole) != nil)
        var (withoutID, inLastEntry) = (whole, whole)
        for place in 4..<12 { withoutID[place] = 0 }
        for place in 20..<28 { inLastEntry[place] = 255 }
        #expect(HeldMessages.read(withoutID) == nil)
        #expect(HeldMessages.read(inLastEntry) == nil)
    }

    @Test func `no note gives a share group an end that cannot be read again`() throws {
        func bytes(last: Int64) -> [UInt8] {
            ShareNote(group: "g", content: .change([ShareRun(first: 0, last: last)])).encoded()
        }
        let highest: Int64 = Int64.max >> 1
        let (tooFar, farthest) = (bytes(last: highest), bytes(last: highest - 1))
        #expect(ShareNote(tooFar) == nil)
        let note = try #require(ShareNote(farthest))
        var table = ShareTable()
        table.apply(note, logStart: 0)
        let again: ShareTable? = ShareTable(table.encoded())
        #expect(again == table)
    }
}
