import Model
import Testing

@testable import BrokerServer

/// What is remembered of the segments behind a message that waits for long.
@Suite struct HeldSegmentsTests {
    @Test func `among thousands of segments an end is known near every offset`() {
        var held = HeldMessages()
        let note = DelayNote(time: 0, steps: [.add(.delayed, due: .max, name: "", length: 20)])
        held.take(note, headBytes: note.head().count, at: 1, term: 1) { _ in }
        let numbers = Int64(1)...3_000
        for number in numbers {
            held.endSegment(at: LogIndex(UInt64(number) * 10), offset: Offset(number * 100))
        }
        let missed = numbers.map { number in
            number - Int64(held.segmentEnd(notAfter: Offset(number * 100))?.rawValue ?? 0) / 10
        }
        #expect(missed.first == 0 && missed.last == 0)
        #expect(missed.max() ?? 0 < 30)
        #expect(held.encoded().count < 5_000, "the list has a limit")
    }
}
