import NIOCore
import Raft

extension [LoggedEntry] {
    /// Copies each run of batches that fills only a small part of the buffer that they share.
    ///
    /// A batch keeps the whole request or frame that it came in, but only its own bytes count. The
    /// rest may belong to busier logs, whose entries leave the tail cache much sooner. To judge
    /// each batch alone would copy nearly all single records, which costs a quarter of their speed.
    /// - Parameter previous: the entry before these. A copy out of its buffer would free nothing.
    mutating func copySparseRuns(after previous: LoggedEntry?) {
        var end = 0
        while end < count {
            let start = end
            end += 1
            guard let first = self[start].batch else { continue }
            let buffer = first.bufferID
            var bytes = first.count
            while end < count, let next = self[end].batch, next.bufferID == buffer {
                (end, bytes) = (end + 1, bytes + next.count)
            }
            // Large runs cost more to copy, so they may waste more.
            let keptBytesMax = Swift.max(512, bytes * (bytes < 32 << 10 ? 4 : 8))
            guard first.body.storageCapacity > keptBytesMax, previous?.batch?.bufferID != buffer
            else { continue }
            for place in start..<end {
                if let own = self[place].batch?.copied() { self[place].payload = Payload(own) }
            }
        }
    }
}

extension LoggedEntry {
    fileprivate var batch: BatchPayload? { payload.storage as? BatchPayload }
}
