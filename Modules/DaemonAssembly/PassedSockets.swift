public import Daemon
import Glibc
import InterBroker
public import Model
public import NIOCore
import Systemd

/// Listening sockets that outlive the process: a unit's, or those that systemd keeps for us.
public enum PassedSockets {
    /// Their names: `FileDescriptorName=` in the socket units, `FDNAME=` of the store.
    public struct Name: Hashable, Sendable {
        /// For Kafka clients.
        public static let clients = Name(rawValue: "clients")
        /// For other daemons.
        public static let peers = Name(rawValue: "peers")

        let rawValue: String

        /// For Kafka clients on a further listener: `clients-NAME`.
        public static func clients(of listener: String) -> Name {
            Name(rawValue: "\(clients.rawValue)-\(listener)")
        }
    }

    /// What was passed, by name.
    ///
    /// It is read once, before any socket is closed: from then on libsystemd would tell of none.
    private static let passed: [String: [Int32]] = Dictionary(
        uniqueKeysWithValues: Set(ServiceManager.listenSockets().map(\.name)).map { name in
            (name, ServiceManager.listenSockets(named: name))
        }
    )

    /// Closes sockets for clients on listeners that the settings do not have any more: connections
    /// would wait there for ever.
    public static func closeOthers(than names: Set<Name>) {
        for (name, descriptors) in passed
        where name.hasPrefix("\(Name.clients.rawValue)-") && !names.contains(Name(rawValue: name)) {
            giveUp(descriptors, named: name)
        }
    }

    /// The passed socket with this name that listens where the settings say; nil without one.
    ///
    /// Any other of this name is closed: the settings may have changed since it was kept, and what
    /// is advertised to clients comes from them. So ask only once for each name.
    public static func find(_ name: Name, for address: Address) -> NIOBSDSocket.Handle? {
        let all = passed[name.rawValue] ?? []
        let found = all.first { ListeningSocket.isBound($0, to: address) }
        let others = all.filter { $0 != found }
        if !others.isEmpty {
            giveUp(others, named: name.rawValue)
            // systemd has forgotten all sockets of this name.
            if let found { _ = ServiceManager.store(descriptor: found, name: name.rawValue) }
        }
        return found
    }

    /// Opens a listening socket, and gives it to systemd to keep.
    ///
    /// While this process is gone, connections wait in the kept socket's queue, be it over a
    /// restart or a crash: no client is refused. Where nobody keeps it, nothing is lost either.
    public static func bind(_ name: Name, to address: Address) async throws -> NIOBSDSocket.Handle {
        let bound =
            passed.isEmpty ? try ListeningSocket.bind(address) : try await bindPatiently(address)
        _ = ServiceManager.store(descriptor: bound, name: name.rawValue)
        return bound
    }

    /// Closes sockets, here and in systemd: they may be in the way of a socket that is opened next.
    private static func giveUp(_ descriptors: [Int32], named name: String) {
        for descriptor in descriptors { close(descriptor) }
        ServiceManager.forget(name: name)
        _ = ServiceManager.waitUntilHeard()
    }

    /// Binds, again for up to a second while something is in the way: systemd may still be about to
    /// close what it was told to forget.
    private static func bindPatiently(_ address: Address) async throws -> NIOBSDSocket.Handle {
        for _ in 0..<20 {
            if let bound = try? ListeningSocket.bind(address) { return bound }
            try await Task.sleep(for: .milliseconds(50))
        }
        return try ListeningSocket.bind(address)
    }
}

extension DaemonFailure {
    /// Why a daemon cannot listen: the settings' key to look at, and the system's own words without
    /// NIO's around them.
    public static func cannotListen(
        on address: Address,
        _ key: String,
        _ error: any Error
    ) -> DaemonFailure {
        var reason = (error as? IOError).map { String(cString: strerror($0.errnoCode)) }
        if case .cannotListen(_, let words)? = error as? InterBrokerError { reason = words }
        return DaemonFailure(
            status: .failure,
            reason: "cannot listen on \(address) (\(key)): \(reason ?? "\(error)")"
        )
    }
}
