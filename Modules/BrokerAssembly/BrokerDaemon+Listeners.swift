import BrokerServer
import Daemon
import DaemonAssembly
import Model
import NIOCore
import Settings
import Synchronization

// The listeners for Kafka clients.
extension BrokerDaemon {
    /// The names of the listeners' sockets; the first is that which the socket unit gives its own.
    private var socketNames: [PassedSockets.Name] {
        settings.allClientListeners.enumerated().map { place, listener in
            place == 0 ? PassedSockets.Name.clients : .clients(of: listener.name)
        }
    }

    /// Takes the passed sockets for clients that fit the settings, and gives up the others.
    ///
    /// This comes before anything is bound: any listener, also that for peers or for HTTP, may now
    /// have the address that was kept for another one.
    func takeKeptSockets() {
        PassedSockets.closeOthers(than: Set(socketNames))
        for (name, listener) in zip(socketNames, settings.allClientListeners) {
            let socket = PassedSockets.find(name, for: listener.address)
            keptSockets.withLock { $0[name] = socket }
        }
    }

    /// Serves clients on all listeners of the settings.
    func listen(for broker: BrokerReference) async throws {
        let principals = try settings.readPrincipalRules()
        if let rules = try settings.readTokenRules() { try await broker.believe(rules) }
        for (name, listener) in zip(socketNames, settings.allClientListeners) {
            let known = ClientListener(
                name: listener.name,
                tls: listener.tls,
                mechanisms: listener.sasl,
                identity: listener.tls == .off ? nil : common.serverTLS,
                principals: principals
            )
            do {
                let socket: NIOBSDSocket.Handle
                if let kept = keptSockets.withLock({ $0[name] }) {
                    socket = kept
                } else {
                    socket = try await PassedSockets.bind(name, to: listener.address)
                }
                let channel = try await broker.run { [common] broker in
                    KafkaListener.adopt(socket, broker: broker, on: common.group, as: known)
                }.get()
                opened(channel, on: listener.address, listener.key)
            } catch {
                throw DaemonFailure.cannotListen(on: listener.address, listener.key, error)
            }
        }
    }

    /// Reloads the keys that tokens are checked with; returns whether they have changed.
    func takeTokenKeys() async throws -> Bool {
        guard let broker = recovered.parts?.broker, let rules = try settings.readTokenRules() else {
            return false
        }
        return try await broker.believe(rules)
    }

    /// The advertised addresses of this broker's listeners; nil if it has only the default
    /// listener, as all brokers of older releases do.
    var listenerAddresses: [ListenerAddress]? {
        guard !settings.clientListeners.isEmpty else { return nil }
        return settings.allClientListeners.map { listener in
            ListenerAddress(
                name: listener.name,
                host: listener.advertised.host,
                port: Int32(clamping: listener.advertised.port)
            )
        }
    }
}
