import NIOCore
import Systemd

/// How far a client was with its answers at some time.
struct ReadingMark {
    let time: NIODeadline
    /// The bytes that the socket had taken since the connection was made.
    let taken: Int
    /// Those of them that the kernel still held.
    let queued: Int

    /// How many bytes the client has read since an earlier mark.
    ///
    /// A socket takes some hundred KiB at once, and on a slow link nothing for a minute after that.
    /// So what has left its queue counts, too; but not while memory is short, as it frees none.
    func bytes(since earlier: ReadingMark, isMemoryShort: Bool) -> Int {
        taken - earlier.taken + (isMemoryShort ? 0 : max(0, earlier.queued - queued))
    }
}

extension ReadingMark {
    /// Asks the kernel what it holds for a connection; nothing where there is no socket.
    init(time: NIODeadline, taken: Int, on channel: (any Channel)?) {
        let descriptor = (try? channel?.descriptor) ?? 0
        let queued = descriptor > 0 ? SocketQueue.bytes(of: Int32(descriptor)) : 0
        self.init(time: time, taken: taken, queued: Int(queued))
    }
}
