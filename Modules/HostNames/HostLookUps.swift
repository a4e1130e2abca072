import Glibc
public import Model
public import NIOCore
public import NIOPosix
import Synchronization
import Systemd

/// Looks up the hosts that are called, each on a thread of its own.
///
/// NIO looks up one name after the other. A name server may take ten seconds to say that a host is
/// gone, and that host is called again and again: no other one could be called any more.
///
/// Each call asks anew, so that a new address counts at once. If that fails or takes long, the
/// addresses that were found last are used: a cluster must not stop with its name server.
///
/// - Thread: any.
/// - Invariant: one look-up of a host runs at a time.
public final class HostLookUps: Sendable {
    /// Finds the sockets that an address stands for; none if that fails; may block.
    public typealias LookUp = @Sendable (Address) -> [SocketAddress]
    /// Runs a job on a new thread; false if the system gives none.
    typealias StartThread = @Sendable (@escaping @Sendable () -> Void) -> Bool

    /// Those of this process for its peers.
    public static let shared = HostLookUps(HostLookUps.askSystem)
    /// Those of this process for its Kafka clients, which never use an old address.
    public static let ofClients = HostLookUps(patience: nil, HostLookUps.askSystem)

    private struct Host {
        /// What the last look-up has found that has found anything.
        var known: [SocketAddress] = []
        /// When that look-up began.
        var foundAt = NIODeadline.distantPast
        /// When the last look-up began.
        var askedAt = NIODeadline.distantPast
        /// Who waits for the look-up; nil if none runs.
        var waiting: [EventLoopPromise<[SocketAddress]>]?
    }

    /// How many hosts are kept; 4,096.
    private static let hostsMax = 4_096
    /// How many look-ups, and so threads, `prepare` begins at once; 8.
    private static let preparedMax = 8
    /// After how long `prepare` looks up a host again; 1 min.
    private static let ageMax = TimeAmount.minutes(1)

    private let lookUp: LookUp
    private let startThread: StartThread
    private let patience: TimeAmount?
    private let hosts = Mutex<[String: Host]>([:])

    /// Makes look-ups that know no host yet.
    ///
    /// - Parameter patience: how long a look-up may take before the known addresses are used; nil
    ///   if none are kept.
    public convenience init(
        patience: TimeAmount? = .milliseconds(100),
        _ lookUp: @escaping LookUp
    ) {
        self.init(
            patience: patience,
            startThread: { NamedThread.tryToStart(name: "host look-up", $0) == 0 },
            lookUp: lookUp
        )
    }

    init(patience: TimeAmount?, startThread: @escaping StartThread, lookUp: @escaping LookUp) {
        self.patience = patience
        self.startThread = startThread
        self.lookUp = lookUp
    }

    /// Begins to look up an address, or joins those who wait for it.
    public func resolver(of address: Address, on loop: any EventLoop) -> HostResolver {
        let promise = loop.makePromise(of: [SocketAddress].self)
        let host = ask(for: address.host, waiting: [promise])
        if let patience, !host.known.isEmpty {
            // A promise keeps its first result.
            let timer = loop.scheduleTask(deadline: host.askedAt + patience) {
                [known = host.known] in
                promise.succeed(known)
            }
            promise.futureResult.whenComplete { _ in timer.cancel() }
        }
        let found = promise.futureResult.map { sockets in
            var sockets = sockets
            for place in sockets.indices { sockets[place].port = address.port }
            return sockets
        }
        return HostResolver(found: found)
    }

    /// Looks up some of these hosts, those first that nobody has called for the longest time.
    ///
    /// Two followers may call each other for the first time when their leader has gone.
    public func prepare(_ names: [String]) {
        let names = Set(names).filter { Address(host: $0, port: 0).numeric == nil }
        let times = hosts.withLock { hosts in
            names.map {
                (due: hosts[$0].map { $0.askedAt + Self.ageMax } ?? .distantPast, name: $0)
            }
        }
        for (due, name) in times.sorted(by: <).prefix(Self.preparedMax) where due <= .now() {
            _ = ask(for: name, waiting: [])
        }
    }

    /// The addresses that were last found for a host.
    ///
    /// - Parameter time: there are none if their look-up began before it.
    public func known(_ name: String, since time: NIODeadline = .distantPast) -> [SocketAddress] {
        guard let host = hosts.withLock({ $0[name] }), host.foundAt >= time else { return [] }
        return host.known
    }

    /// Whether a look-up of a host runs.
    public func isLookingUp(_ name: String) -> Bool { hosts.withLock { $0[name]?.waiting != nil } }

    private func ask(for name: String, waiting: [EventLoopPromise<[SocketAddress]>]) -> Host {
        let (host, isFirst) = hosts.withLock { hosts in
            var host = hosts[name] ?? Host()
            let isFirst = host.waiting == nil
            if isFirst { host.askedAt = .now() }
            host.waiting = (host.waiting ?? []) + waiting
            hosts[name] = host
            return (host, isFirst)
        }
        guard isFirst else { return host }
        let isStarted = startThread {
            self.answer(name, found: self.lookUp(Address(host: name, port: 0)))
        }
        // Other processes may have used up a shared limit of tasks: then this look-up has failed.
        if !isStarted { answer(name, found: []) }
        return host
    }

    private func answer(_ name: String, found: [SocketAddress]) {
        let (known, waiting) = hosts.withLock { hosts in
            var host = hosts[name] ?? Host()
            // Some systems say "no such name" when no name server answers, so that is not believed.
            if !found.isEmpty {
                host.known = found
                host.foundAt = host.askedAt
            }
            let waiting = host.waiting.take() ?? []
            hosts[name] = patience == nil ? nil : host
            if hosts.count > Self.hostsMax {
                let idle = hosts.filter { $0.value.waiting == nil }
                let oldest = idle.min { $0.value.askedAt < $1.value.askedAt }
                if let oldest { hosts[oldest.key] = nil }
            }
            return (host.known, waiting)
        }
        for promise in waiting {
            if known.isEmpty { promise.fail(UnknownHost()) } else { promise.succeed(known) }
        }
    }

    private struct UnknownHost: Error {}

    /// Asks the system's resolver, which blocks.
    @Sendable public static func askSystem(_ address: Address) -> [SocketAddress] {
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
public struct HostResolver: Resolver, Sendable {
    /// The addresses; it fails if there are none.
    public let found: EventLoopFuture<[SocketAddress]>

    /// Those of IPv4.
    public func initiateAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> {
        found.map { $0.filter { $0.protocol == .inet } }
    }

    /// Those of IPv6.
    public func initiateAAAAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> {
        found.map { $0.filter { $0.protocol == .inet6 } }
    }

    /// The system's resolver cannot be interrupted.
    public func cancelQueries() {}
}
