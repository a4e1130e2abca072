import BrokerServer
import Daemon
import DaemonAssembly
import Model
import NIOCore
import Settings

// The listeners for Kafka clients.
extension BrokerDaemon {
    /// Serves clients on all listeners of the settings.
    func listen(for broker: BrokerReference) async throws {
        let listeners = settings.allClientListeners
        // The first one has the name that the socket unit gives to its own.
        let names = listeners.enumerated().map { place, listener in
            place == 0 ? PassedSockets.Name.clients : .clients(of: listener.name)
        }
        PassedSockets.closeOthers(than: Set(names))
        // Before any is opened: a listener may now have the address that was kept for another one.
        let passed = zip(names, listeners).map { PassedSockets.find($0, for: $1.address) }
        let principals = try settings.readPrincipalRules()
        if let rules = try settings.readTokenRules() { try await broker.believe(rules) }
        for (place, listener) in listeners.enumerated() {
            let known = ClientListener(
                name: listener.name,
                tls: listener.tls,
                mechanisms: listener.sasl,
                identity: listener.tls == .off ? nil : common.serverTLS,
                principals: principals
            )
            do {
                let socket: NIOBSDSocket.Handle
                if let kept = passed[place] {
                    socket = kept
                } else {
                    socket = try await PassedSockets.bind(names[place], to: listener.address)
                }
                let channel = try await broker.run { [common] broker in
                    KafkaListener.adopt(socket, broker: broker, on: common.group, as: known)
                }.get()
                opened(channel)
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
