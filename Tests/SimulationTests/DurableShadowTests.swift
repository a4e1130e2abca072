import Model
import Raft
import Testing

@testable import Simulation

/// Which acknowledgements the checker lets pass.
@Suite struct DurableShadowTests {
    /// The leader of term 1 is told that entry 2 is there.
    private let answer = Message(type: .appendResponse, term: 1, index: 2)

    /// A write of a term, perhaps with one entry of that term.
    private func write(term: Term, entry index: LogIndex? = nil) -> Message {
        var message = Message(type: .storageAppend, term: term)
        if let index { message.entries = EntryList(Entry(term: term, index: index)) }
        return message
    }

    /// Whether the answer may leave after entry 1 of term 1 and then these writes are stored.
    private func isAllowed(after writes: Message...) -> Bool {
        var shadow = DurableShadow()
        shadow.take(write(term: 1, entry: 1))
        for message in writes { shadow.take(message) }
        return shadow.allows(acknowledgement: answer)
    }

    @Test func `an entry is acknowledged only when it is stored`() {
        #expect(!isAllowed(after: write(term: 1)))
        #expect(isAllowed(after: write(term: 1, entry: 2)))
    }

    @Test func `a later term alone does not excuse a missing entry`() {
        #expect(!isAllowed(after: write(term: 2)))
    }

    @Test func `only the write that replaces an entry excuses it`() {
        #expect(isAllowed(after: write(term: 2, entry: 1)))
        #expect(!isAllowed(after: write(term: 2, entry: 1), write(term: 2)))
        #expect(!isAllowed(after: write(term: 2), write(term: 2, entry: 1)))
    }
}
