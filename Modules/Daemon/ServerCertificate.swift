import Model
public import Security
public import Settings
import Systemd
public import TLS

extension DaemonSettings {
    /// Reads the certificate for clients and for HTTP.
    ///
    /// - Returns: nil if no listener speaks TLS.
    /// - Throws: a refusal of the settings that names the file and what is wrong with it.
    public func readServerCertificate() throws(DaemonFailure) -> TLSIdentity? {
        guard speaksTLS else { return nil }
        let files = TLSFiles(
            certificate: SettingsPath.file(tls.certificate),
            key: SettingsPath.file(tls.key),
            authorities: asksForCertificates ? SettingsPath.file(tls.clientCA) : nil,
            revoked: tls.revoked.map(SettingsPath.file)
        )
        do throws(TLSError) { return try TLSIdentity(files) } catch {
            throw DaemonFailure(status: .config, reason: "tls: \(error)")
        }
    }

    /// What `principal_rules` say.
    ///
    /// - Throws: a refusal of the settings that names the wrong rule.
    public func readPrincipalRules() throws(DaemonFailure) -> PrincipalRules {
        do throws(PrincipalRuleError) { return try PrincipalRules(texts: principalRules) } catch {
            throw DaemonFailure(status: .config, reason: error.description)
        }
    }

    /// Looks at what only a start would find otherwise, and at what a start lets pass.
    func validate() throws(DaemonFailure) {
        // Only the unit itself has its credentials.
        let hasCredentials = ServiceManager.credentialsDirectory != nil
        let peer = try checkStart(hasCredentials: hasCredentials)
        if let error = peer?.wrongURI {
            throw DaemonFailure(status: .config, reason: "peer_tls: \(error)")
        }
        let networks = (self as? BrokerSettings)?.console.networks ?? []
        do throws(SecurityError) { _ = try IPAllowList(texts: networks) } catch {
            throw DaemonFailure(status: .config, reason: "console.networks: \(error)")
        }
        if let broker = self as? BrokerSettings, broker.console.isEnabled,
            let listener = broker.consoleListener, listener.tls != .off,
            let file = broker.console.authorities,
            hasCredentials || !SettingsPath.isCredential(file)
        {
            do throws(TLSError) { _ = try TLSTrust(authorities: SettingsPath.file(file)) } catch {
                throw DaemonFailure(status: .config, reason: "console.ca: \(error)")
            }
        }
    }

    /// Looks at what would make a start fail: ports, networks, rules, keys and certificates.
    ///
    /// - Parameter hasCredentials: Whether credentials of the unit are read, too.
    /// - Returns: the certificate for other daemons, if one was read.
    @discardableResult
    public func checkStart(hasCredentials: Bool) throws(DaemonFailure) -> TLSIdentity? {
        guard !dataDirectory.isEmpty else {
            throw DaemonFailure(status: .config, reason: "data_directory is empty: name a folder")
        }
        if let listenerConflict { throw DaemonFailure(status: .config, reason: listenerConflict) }
        _ = try PeerAccess(peers)
        _ = try readPrincipalRules()
        if let broker = self as? BrokerSettings,
            broker.canReadTokenRules(hasCredentials: hasCredentials)
        {
            _ = try broker.readTokenRules()
        }
        func canRead(_ names: String?...) -> Bool {
            hasCredentials || !names.contains { SettingsPath.isCredential($0 ?? "") }
        }
        if canRead(tls.certificate, tls.key, tls.clientCA, tls.revoked) {
            _ = try readServerCertificate()
        }
        let peer = peers.tls
        guard canRead(peer.certificate, peer.key, peer.authorities, peer.revoked) else {
            return nil
        }
        return try readPeerCertificate()
    }
}

/// Files as settings name them: by a path, or as a credential of the systemd unit.
public enum SettingsPath {
    private static let prefix = "credential:"

    /// Whether a text names a credential, which only the unit itself can read.
    public static func isCredential(_ text: String) -> Bool { text.hasPrefix(prefix) }

    /// The path of a file; `credential:NAME` lies in the unit's own folder.
    public static func file(_ text: String) -> String {
        guard isCredential(text) else { return text }
        let folder = ServiceManager.credentialsDirectory ?? "/run/credentials"
        return "\(folder)/\(text.dropFirst(prefix.count))"
    }
}
