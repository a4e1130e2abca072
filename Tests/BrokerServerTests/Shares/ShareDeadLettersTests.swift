import AllocationCounter
import Model
import NIOCore
import RecordBatch
import TestBuild
import Testing

@testable import BrokerServer

/// What becomes of the records that a share group has given up.
@Suite struct ShareDeadLettersTests {
    @Test func `few groups make letters at a time, and those that hang stop nobody`() {
        let turns = LetterTurns()
        var ends: [() -> Void] = []
        var quick = 0
        for _ in 0...LetterTurns.runningMax { turns.add { ends.append($0) } }
        for _ in 0..<20_000 {
            turns.add { done in
                quick += 1
                done()
            }
        }
        #expect(ends.count == LetterTurns.runningMax)
        let first = ends[0]
        first()
        #expect(ends.count == LetterTurns.runningMax + 1)
        for _ in 1..<LetterTurns.ticksMax { turns.tick() }
        #expect(quick == 0)
        turns.tick()
        #expect(quick == 20_000)
    }

    @Test func `letters are tried again after a pause, and only so many in each tick`() {
        let turns = LetterTurns()
        var tried: [Int] = []
        for number in 0...LetterTurns.resumedPerTick {
            turns.addAfterPause { done in
                tried.append(number)
                done()
            }
        }
        for _ in 1..<LetterTurns.pauseTicks { turns.tick() }
        #expect(tried.isEmpty)
        turns.tick()
        #expect(tried.count == LetterTurns.resumedPerTick)
        turns.tick()
        #expect(tried == Array(0...LetterTurns.resumedPerTick))
    }

    @Test func `letters for a slow broker wait in order, and the others go on`() {
        let turns = LetterTurns()
        let slow = BrokerID(2)
        var answers = [turns.noteSent(bytes: LetterTurns.sentBytesMax, to: slow)]
        var made: [Int] = []
        #expect(!turns.hasRoom(at: slow) && turns.hasRoom(at: BrokerID(3)))
        for number in 1...2 {
            turns.add(whenRoomAt: slow) { done in
                made.append(number)
                answers.append(turns.noteSent(bytes: LetterTurns.sentBytesMax, to: slow))
                done()
            }
        }
        turns.add { done in
            made.append(0)
            done()
        }
        for number in 0...2 {
            #expect(made == Array(0...number))
            let answer = answers.popLast()
            answer?()
        }
        #expect(turns.hasRoom(at: slow))
    }

    @Test func `after a batch that holds much, the next one waits for another turn`() {
        var batches = ByteBuffer()
        for (offset, size) in [1, 9 << 20, 1].enumerated() {
            var builder = RecordBatchBuilder()
            builder.append(key: nil, value: [UInt8](repeating: 0, count: size), timestamp: 10)
            let start = batches.writerIndex
            batches.writeBytes(builder.build())
            batches.setInteger(Int64(offset), at: start)
        }
        let given = ShareRun(first: 0, last: 2, deliveries: 1, state: .dead(.rejected))
        let origin = DeadLetter(reason: "", deliveries: 0, topic: "t", partition: 0, timestamp: -1)
        let letters = ShareDeadLetters(of: [given], in: batches, from: origin)
        #expect(letters.last == 1 && letters.records.count == 2)
    }

    @Test func `a record with very many short headers is not copied`() {
        let many = [Record.Header](repeating: Record.Header(key: [], value: nil), count: 100_001)
        var builder = RecordBatchBuilder()
        builder.append(key: nil, value: [1], headers: many, timestamp: 10)
        let batch = ByteBuffer(bytes: builder.build())
        let given = ShareRun(first: 0, last: 0, deliveries: 1, state: .dead(.rejected))
        let origin = DeadLetter(reason: "", deliveries: 0, topic: "t", partition: 0, timestamp: -1)
        let letters = ShareDeadLetters(of: [given], in: batch, from: origin)
        let reasons = letters.records.compactMap { DeadLetter($0.headers)?.reason }
        #expect(reasons == ["rejected; the record is too large" + DeadLetter.withoutContent])
    }

    /// Millions of headers fit into a small compressed batch, and would take gigabytes when read.
    @Test(.enabled(if: TestBuild.isBrokerOptimised))
    func `the headers of a record that no letter can hold are not read`() {
        let header = Record.Header(key: [1], value: [UInt8](repeating: 2, count: 450))
        let many = [Record.Header](repeating: header, count: 20_000)
        var builder = RecordBatchBuilder()
        builder.append(key: nil, value: [0], timestamp: 10)
        builder.append(key: nil, value: [1], headers: many, timestamp: 11)
        builder.append(key: [7], value: [2], headers: [header], timestamp: 12)
        let batch = ByteBuffer(bytes: builder.build())
        let given = ShareRun(first: 1, last: 2, deliveries: 1, state: .dead(.rejected))
        let origin = DeadLetter(reason: "", deliveries: 0, topic: "t", partition: 0, timestamp: -1)

        let before = allocation_count()
        let letters = ShareDeadLetters(of: [given], in: batch, from: origin)
        let allocations = Int(allocation_count() - before)

        #expect(allocations < many.count)
        #expect(letters.last == 2)
        #expect(letters.records.map(\.value) == [nil, [2]])
        #expect(letters.records.last?.key == [7])
        #expect(letters.records.last?.headers.first == header)
        let histories = letters.records.compactMap { DeadLetter($0.headers) }
        let tooLarge = "rejected; the record is too large" + DeadLetter.withoutContent
        #expect(histories.map(\.reason) == [tooLarge, "rejected"])
        #expect(histories.map(\.timestamp) == [11, 12])
    }
}
