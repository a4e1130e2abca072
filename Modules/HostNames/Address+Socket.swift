public import Model
public import NIOCore

extension Address {
    /// The socket's address if the host is an IP address; nil for a name.
    ///
    /// Ask this before any resolver, which goes by the addresses that the machine has at the
    /// moment. With only IPv6 it makes `::ffff:127.0.0.1` of `127.0.0.1`, and with only IPv4 it
    /// refuses `::1` and `::`.
    public var numeric: SocketAddress? { try? SocketAddress(ipAddress: host, port: port) }

    /// Where to listen; the name of a host is looked up, which blocks.
    public func forListening() throws -> SocketAddress {
        try numeric ?? SocketAddress.makeAddressResolvingHost(host, port: port)
    }
}
