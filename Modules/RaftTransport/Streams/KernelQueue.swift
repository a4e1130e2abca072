import InterBroker
import NIOCore
import NIOPosix

/// What the kernel has taken of a connection, and the other end has not acknowledged.
struct KernelQueue {
    /// The packets that are on their way.
    private(set) var packets = 0
    /// Their bytes, and those that were not sent yet.
    private(set) var bytes = 0
    /// How many bytes before them the other end has acknowledged.
    private(set) var acknowledged = 0

    /// Asks the kernel; what it does not tell counts as 0.
    ///
    /// - Thread: the channel's event loop, where the answer comes at once.
    init(of channel: any Channel) {
        guard let socket = channel as? any SocketOptionProvider else { return }
        let answer: EventLoopFuture<SIMD32<UInt64>> = socket.unsafeGetSocketOption(
            level: .tcp,
            name: TCPOption.info
        )
        var info = SIMD32<UInt64>()
        answer.assumeIsolated().whenSuccess { info = $0 }
        withUnsafeBytes(of: info) { fields in
            func short(_ place: Int) -> Int {
                Int(fields.load(fromByteOffset: place, as: UInt32.self))
            }
            func long(_ place: Int) -> Int {
                Int(fields.load(fromByteOffset: place, as: Int64.self))
            }
            // The places of the fields in Linux's `tcp_info`.
            let (packetBytes, unsent) = (short(16), short(144))
            let (sent, sentAgain) = (long(200), long(208))
            (packets, acknowledged) = (short(24), long(120))
            // `sent` also counts what this machine's own queues have refused.
            bytes = unsent + min(max(0, sent - sentAgain - acknowledged), packets * packetBytes)
        }
    }
}
