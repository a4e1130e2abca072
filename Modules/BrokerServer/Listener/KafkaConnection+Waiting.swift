import NIOCore

// Requests that have arrived, and wait for earlier ones or for memory.
extension KafkaConnection {
    /// Whether a frame may be dispatched now.
    ///
    /// The length of an answer is not known before, and a few bytes can ask for gigabytes. So
    /// requests with long answers begin one at a time, and only while there is memory for answers.
    func mayBegin(_ frame: ByteBuffer) -> Bool {
        !waitsForEarlier(frame) && (!hasLongAnswer(frame) || broker.memory.mayAnswer(self))
    }

    /// Whether this connection could go on if there were more memory.
    var lacksMemory: Bool {
        if let next {
            return hasLongAnswer(next) && !waitsForEarlier(next) && !broker.memory.mayAnswer(self)
        }
        return !broker.memory.mayTake(self)
    }

    private func hasLongAnswer(_ frame: ByteBuffer) -> Bool {
        frame.getInteger(at: frame.readerIndex).map(KafkaRequests.hasLongAnswers) ?? false
    }

    /// Whether a request waits until earlier ones are answered.
    private func waitsForEarlier(_ frame: ByteBuffer) -> Bool {
        changes.holdBack(frame) || (awaitsLongAnswer && hasLongAnswer(frame))
    }
}
