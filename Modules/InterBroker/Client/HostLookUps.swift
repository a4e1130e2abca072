import Glibc
import Model
import NIOCore
import NIOPosix
import Synchronization
import Systemd

/// Looks up the hosts that are called, each on a thread of its own.
///
/// NIO looks up one name after the other. A name server may take ten seconds to say that a host is
/// gone, and that host is called again and again: no other one could be called any more.
///
/// - Thread: any.
/// - Invariant: one look-up of an address runs at a time, and nothing is kept after it.
final class HostLookUps: Sendable {
    /// Finds the sockets that an address stands for; none if that fails; may block.
    typealias LookUp = @Sendable (Address) -> [SocketAddress]

    /// Those of this process.
    static let shared = HostLookUps(HostLookUps.askSystem)

    private let lookUp: LookUp
    private let waiting = Mutex<[Address: [EventLoopPromise<[SocketAddress]>]]>([:])

    init(_ lookUp: @escaping LookUp) { self.lookUp = lookUp }

    /// Begins to look up an address, or joins those who wait for it.
    func resolver(of address: Address, on loop: any EventLoop) -> HostResolver {
        let promise = loop.makePromise(of: [SocketAddress].self)
        let isFirst = waiting.withLock { waiting in
            waiting[address, default: []].append(promise)
            return waiting[address]?.count == 1
        }
        if isFirst { NamedThread.start(name: "host look-up") { self.answer(address) } }
        return HostResolver(found: promise.futureResult)
    }

    private func answer(_ address: Address) {
        let found = lookUp(address)
        for promise in waiting.withLock({ $0.removeValue(forKey: address) }) ?? [] {
            if found.isEmpty { promise.fail(UnknownHost()) } else { promise.succeed(found) }
        }
    }

    private struct UnknownHost: Error {}

    /// Asks the system's resolver, which blocks.
    @Sendable static func askSystem(_ address: Address) -> [SocketAddress] {
        var hints = addrinfo()
        hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
        var list: UnsafeMutablePointer<addrinfo>?
        guard getaddrinfo(address.host, "\(address.port)", &hints, &list) == 0 else { return [] }
        defer { freeaddrinfo(list) }
        var found: [SocketAddress] = []
        var next = list
        while let info = next?.pointee {
            next = info.ai_next
            guard let name = info.ai_addr else { continue }
            let bytes = UnsafeRawPointer(name)
            if info.ai_family == AF_INET {
                let socket = bytes.loadUnaligned(as: sockaddr_in.self)
                found.append(SocketAddress(socket, host: address.host))
            } else if info.ai_family == AF_INET6 {
                let socket = bytes.loadUnaligned(as: sockaddr_in6.self)
                found.append(SocketAddress(socket, host: address.host))
            }
        }
        return found
    }
}

/// Gives NIO what one look-up finds.
struct HostResolver: Resolver, Sendable {
    let found: EventLoopFuture<[SocketAddress]>

    func initiateAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> {
        found.map { $0.filter { $0.protocol == .inet } }
    }

    func initiateAAAAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> {
        found.map { $0.filter { $0.protocol == .inet6 } }
    }

    /// The system's resolver cannot be interrupted.
    func cancelQueries() {}
}
