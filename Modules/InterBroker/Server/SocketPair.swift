import Glibc

/// Two local sockets that are connected with each other; the caller has to close them.
public struct SocketPair {
    /// The descriptor of one end.
    public let first: CInt
    /// The descriptor of the other end.
    public let second: CInt

    /// Makes a pair; nil if the process may open no more files.
    public init?() {
        var ends: [CInt] = [-1, -1]
        let type = CInt(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue)
        guard socketpair(AF_UNIX, type, 0, &ends) == 0 else { return nil }
        (first, second) = (ends[0], ends[1])
    }
}
