import Disk

extension WALScanner {
    /// Whether a wrong answer of the disk may have hidden something from a scan that has ended.
    ///
    /// A last frame whose header was misread looks like the end of the log. So the disk is asked
    /// again for the two places where it can begin.
    func mayHaveMisread() -> Bool {
        guard !hasTornEnd, damage.isEmpty, case .tail(let tail) = end else { return true }
        let count = WALFormat.frameHeaderBytes
        for one in files where one.sequence == tail.file || one.sequence == tail.file + 1 {
            let position = one.sequence == tail.file ? tail.position : UInt64(WALFormat.blockBytes)
            guard position < one.bytes else { continue }
            one.file.forgetCached(count, at: position)
            guard let bytes = try? one.file.read(count, at: position), bytes.count == count else {
                continue
            }
            let header = bytes.withUnsafeBytes { FrameHeader($0, left: one.bytes - position) }
            if let header, header.frame == tail.frame, header.recordCount > 0 { return true }
        }
        return false
    }
}
