import BrokerServer
import Console
import ConsolePage
import Daemon
import DaemonAssembly
import KafkaClient
import Model
import Security
import Settings
import TLS

// The web page, which is a Kafka client of this broker.
extension BrokerDaemon {
    /// The routes of the page and its API; nil if the settings turn them off.
    func page(health: @escaping @Sendable () -> HealthReport) -> PageRoutes? {
        guard var options = settings.pageOptions(health: health) else { return nil }
        options.rules = { [access = settings.access, recovered] user in
            guard access.isEnforced, !access.superUsers.contains(where: { $0 == user }) else {
                return []
            }
            // As texts, not as bytes: a login takes every way to write a user's name.
            let names = user.map { [$0.name, AccessRule.wildcard] }
            return try await recovered.get().broker.accessRules().filter { rule in
                names?.contains { $0 == Principal(text: rule.principal)?.name } ?? true
            }
        }
        options.credentials = { [recovered] user in
            try await recovered.get().broker.credentials(of: user)
        }
        options.loginRefused = { [audit = AuditLog(common.logger)] user, mechanism, address in
            audit.loginRefused(
                principal: user.map { Principal($0) },
                mechanism: mechanism.rawValue,
                address: address,
                reason: "a wrong password or token was typed into the console"
            )
        }
        return PageRoutes(options)
    }
}

extension BrokerSettings {
    /// What the page takes from the settings; nil if they turn it off.
    func pageOptions(health: @escaping @Sendable () -> HealthReport) -> PageOptions? {
        guard console.isEnabled else { return nil }
        var options = PageOptions(broker: brokerID.rawValue, listener: pageListener, health: health)
        options.writers = access.isEnforced ? .entitled : console.produces ? .everybody : .nobody
        options.principalClaim = oauth.principalClaim
        options.networks = console.networks.compactMap { IPNetwork($0) }
        let own = allClientListeners.map(\.advertised) + [advertised.peer, listeners.http]
        options.hosts = Set(own.map { $0.host.lowercased() } + console.hosts)
        return options
    }

    private var pageListener: PageOptions.Listener? {
        guard let chosen = consoleListener else { return nil }
        // A certificate is for the advertised name.
        let isOwn = chosen.tls == .off && !chosen.address.isWildcard
        var listener = PageOptions.Listener(address: isOwn ? chosen.address : chosen.advertised)
        listener.mechanisms = chosen.sasl
        if chosen.tls != .off {
            let file = console.authorities ?? tls.clientCA
            listener.tls = {
                do throws(TLSError) {
                    return ClientTLS(trusting: try TLSTrust(authorities: SettingsPath.file(file)))
                } catch {
                    throw UnreadableAuthorities(description: "console.ca: \(error)")
                }
            }
        }
        return listener
    }
}

private struct UnreadableAuthorities: Error, CustomStringConvertible {
    let description: String
}
