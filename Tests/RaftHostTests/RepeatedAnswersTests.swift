import Model
import Raft
import Testing

@testable import RaftHost

@Suite struct RepeatedAnswersTests {
    private func write(_ type: MessageType = .appendResponse, index: LogIndex = 5) -> Message {
        var write = Message(type: .storageAppend, to: .localAppendThread)
        write.responses = [Message(type: type, term: 2, index: index)]
        return write
    }

    /// Which of some writes of one group are left out.
    private func leftOut(_ writes: [Message]) -> [Bool] {
        var answers = RepeatedAnswers()
        return writes.map { answers.isRepeat($0, of: 1001) }
    }

    @Test func `only the same answer to an append is left out`() {
        #expect(leftOut([write(), write(), write(index: 6)]) == [false, true, false])
        #expect(leftOut([write(.voteResponse), write(.voteResponse)]) == [false, false])
    }

    @Test func `a write of the hard state is never left out`() {
        var (withTerm, withCommit) = (write(), write())
        withTerm.term = 2
        withCommit.commit = 4
        #expect(leftOut([write(), withTerm, withCommit]) == [false, false, false])
    }

    @Test func `an answer that may have left is queued again`() {
        var answers = RepeatedAnswers()
        _ = answers.isRepeat(write(), of: 1001)
        answers.forget()
        let isRepeat = answers.isRepeat(write(), of: 1001)
        #expect(!isRepeat)
    }
}
