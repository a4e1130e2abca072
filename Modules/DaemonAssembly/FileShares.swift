/// Divides the files that a process may have open among its parts.
///
/// A daemon ends if its log cannot open a file. So the shares are fixed: a connection does not give
/// its descriptor back when the log needs one.
public struct FileShares: Sendable {
    /// How many files the process may have open.
    public let limit: Int
    /// The sockets of the peer listener.
    public let peers: Int
    /// The sockets of the HTTP listener.
    public let http: Int
    /// The sockets of all listeners for clients.
    public let clients: Int
    /// The files of segments, in all data directories together.
    public let segments: Int

    /// The shares of a controller, which has one Raft group and is called by all brokers.
    public init(ofController limit: Int) {
        self.limit = limit
        (peers, http, clients, segments) = (limit / 2, limit / 8, 0, limit / 8)
    }

    /// The shares of a broker.
    public init(ofBroker limit: Int, directories: Int, walFiles: Int) {
        self.limit = limit
        peers = min(max(192, limit / 8), 4096)
        http = min(max(64, limit / 32), 4096)
        // Room for the connections that the broker opens itself.
        let calls = min(max(128, limit / 16), 4096)
        // Event loops, locks, cleaning and the like. A WAL file is open twice, for direct writes.
        let own = 64 + directories * (16 + 2 * walFiles)
        // A checkpoint opens each folder that it syncs, and syncs several at the same time.
        let folders = min(16 * directories, 64)
        let rest = max(0, limit - peers - http - calls - own - folders)
        // That is enough for the 10,000 clients that a broker takes.
        clients = min(rest / 2, 12_000)
        segments = rest - clients
    }
}
