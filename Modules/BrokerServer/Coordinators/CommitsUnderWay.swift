/// The offsets of one group for one partition that are on their way into the log.
struct CommitsUnderWay {
    private struct Writes {
        var count = 0
        /// What the latest one takes; bytes.
        var bytes = 0
    }

    private var plain = Writes()
    private var transactional = Writes()
    /// Whose transaction the latest of `transactional` belongs to.
    private var lastProducer: Int64?

    var isEmpty: Bool { plain.count == 0 && !hasTransactions }

    var hasTransactions: Bool { transactional.count > 0 }

    /// Notes an offset; `producer` is nil if it belongs to no transaction.
    mutating func begin(bytes: Int, of producer: Int64?) {
        if let producer {
            transactional = Writes(count: transactional.count + 1, bytes: bytes)
            lastProducer = producer
        } else {
            plain = Writes(count: plain.count + 1, bytes: bytes)
        }
    }

    /// Notes that one is stored, or has failed.
    mutating func end(of producer: Int64?) {
        if producer == nil { plain.count -= 1 } else { transactional.count -= 1 }
    }

    /// What the offset takes that the next one of a producer would replace; nil if none is known.
    func bytes(replacedBy producer: Int64?) -> Int? {
        guard let producer else { return plain.count > 0 ? plain.bytes : nil }
        return hasTransactions && producer == lastProducer ? transactional.bytes : nil
    }
}
