import NIOCore
import NIOPosix

/// How far the kernel is with the bytes that were written to a connection.
struct SendProgress {
    /// How many the other end has acknowledged.
    var acknowledged = 0
    /// How many wait for their turn.
    var unsent = 0

    /// Whether bytes were waiting at an earlier look, and the other end has taken some since.
    ///
    /// Bytes that leave at once do not count: the kernel of a frozen broker takes these, too.
    func hasMoved(since earlier: SendProgress) -> Bool {
        earlier.unsent > 0 && acknowledged > earlier.acknowledged
    }
}

extension SendProgress {
    /// Asks the kernel; what it does not tell counts as 0.
    ///
    /// - Thread: the channel's event loop, where the answer comes at once.
    init(of channel: any Channel) {
        self.init()
        guard let socket = channel as? any SocketOptionProvider else { return }
        // Linux's TCP_INFO.
        let answer: EventLoopFuture<SIMD32<UInt64>> = socket.unsafeGetSocketOption(
            level: .tcp,
            name: NIOBSDSocket.Option(rawValue: 11)
        )
        var info = SIMD32<UInt64>()
        answer.assumeIsolated().whenSuccess { info = $0 }
        // The places of `tcpi_bytes_acked` and `tcpi_notsent_bytes` in `tcp_info`.
        let taken = withUnsafeBytes(of: info) { $0.load(fromByteOffset: 120, as: Int64.self) }
        let left = withUnsafeBytes(of: info) { $0.load(fromByteOffset: 144, as: UInt32.self) }
        (acknowledged, unsent) = (Int(taken), Int(left))
    }
}
