import Glibc
import HostNames
public import Model
public import NIOCore

/// Opens a listening TCP socket as a file descriptor, which systemd can keep during a restart.
///
/// NIO does not give access to the descriptor of a socket that it has opened itself.
///
/// - Thread: any; it may block to look up a host name.
public enum ListeningSocket {
    /// How many connections may wait to be accepted, unless the caller says otherwise.
    public static let backlog: Int32 = 4096

    /// Lets `backlog` connections wait at a socket that listens already.
    ///
    /// NIO lowers the number to 128 when it takes a socket over, whatever its options say. A client
    /// that finds no room waits a second before it tries again.
    public static func restoreBacklog(of descriptor: Int32) { listen(descriptor, backlog) }

    /// Opens a listening socket; the caller owns the descriptor.
    ///
    /// - Parameter backlog: how many connections may wait to be accepted; the kernel's own limit is
    ///   `net.core.somaxconn`.
    public static func bind(
        _ address: Address,
        backlog: Int32 = backlog
    ) throws(InterBrokerError) -> NIOBSDSocket.Handle {
        let resolved = try resolve(address)
        let kind = SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue | SOCK_NONBLOCK.rawValue
        let descriptor = socket(Int32(resolved.protocol.rawValue), Int32(kind), 0)
        guard descriptor >= 0 else { throw failure(address) }
        var on: Int32 = 1
        let size = socklen_t(MemoryLayout<Int32>.size)
        setsockopt(descriptor, SOL_SOCKET, SO_REUSEADDR, &on, size)
        if case .v6 = resolved {
            // `::` is for IPv4 as well, whatever the system's default is.
            var off: Int32 = 0
            setsockopt(descriptor, Int32(IPPROTO_IPV6), IPV6_V6ONLY, &off, size)
        }
        let bound = resolved.withSockAddr { Glibc.bind(descriptor, $0, socklen_t($1)) }
        guard bound == 0, listen(descriptor, backlog) == 0 else {
            let failure = failure(address)
            close(descriptor)
            throw failure
        }
        return descriptor
    }

    /// Whether a socket that was passed in listens on the address in the settings.
    public static func isBound(_ descriptor: NIOBSDSocket.Handle, to address: Address) -> Bool {
        guard let wanted = try? resolve(address), let bound = name(of: descriptor),
            wanted.port == bound.port
        else { return false }
        // A unit that names only a port listens at `::`, which takes IPv4, too. But a socket at
        // `0.0.0.0` cannot stand in for `::`.
        return wanted.ipAddress == bound.ipAddress
            || wanted.ipAddress == "0.0.0.0" && bound.ipAddress == "::"
    }

    private static func resolve(_ address: Address) throws(InterBrokerError) -> SocketAddress {
        do {
            return try address.forListening()
        } catch {
            throw .cannotListen(address: address.description, reason: "\(error)")
        }
    }

    private static func failure(_ address: Address) -> InterBrokerError {
        .cannotListen(address: address.description, reason: String(cString: strerror(errno)))
    }

    /// Where a socket is bound; nil if that is no IP address.
    static func name(of descriptor: NIOBSDSocket.Handle) -> SocketAddress? {
        address { getsockname(descriptor, $0, $1) }.address
    }

    /// Makes a system call that writes an address, and gives its result with that address.
    static func address(
        from call: (UnsafeMutablePointer<sockaddr>, UnsafeMutablePointer<socklen_t>) -> Int32
    ) -> (result: Int32, address: SocketAddress?) {
        var storage = sockaddr_storage()
        var size = socklen_t(MemoryLayout<sockaddr_storage>.size)
        return withUnsafeMutablePointer(to: &storage) { pointer in
            let raw = UnsafeMutableRawPointer(pointer)
            let result = pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                call($0, &size)
            }
            guard result >= 0 else { return (result, nil) }
            // With an empty name: to make the text of each address would cost time in a flood.
            switch Int32(pointer.pointee.ss_family) {
            case AF_INET: return (result, SocketAddress(raw.load(as: sockaddr_in.self), host: ""))
            case AF_INET6: return (result, SocketAddress(raw.load(as: sockaddr_in6.self), host: ""))
            default: return (result, nil)
            }
        }
    }
}
