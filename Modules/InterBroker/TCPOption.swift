public import NIOCore

/// The options of Linux's tcp(7) that NIO has no names for.
public enum TCPOption {
    /// `TCP_KEEPIDLE`: seconds of silence before the first probe.
    public static let keepIdle = NIOBSDSocket.Option(rawValue: 4)
    /// `TCP_KEEPINTVL`: seconds between two probes.
    public static let keepInterval = NIOBSDSocket.Option(rawValue: 5)
    /// `TCP_KEEPCNT`: how many probes without an answer end the connection.
    public static let keepCount = NIOBSDSocket.Option(rawValue: 6)
    /// `TCP_INFO`: what the kernel knows of the connection.
    public static let info = NIOBSDSocket.Option(rawValue: 11)
    /// `TCP_USER_TIMEOUT`: milliseconds for which sent bytes may stay unacknowledged.
    public static let userTimeout = NIOBSDSocket.Option(rawValue: 18)
    /// `TCP_NOTSENT_LOWAT`: bytes that the kernel holds and has not begun to send.
    public static let unsentBytesMax = NIOBSDSocket.Option(rawValue: 25)
}
