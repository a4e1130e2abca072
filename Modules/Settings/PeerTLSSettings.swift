public import Model

/// `peer_tls`: how daemons prove to each other who they are, and hide what they say.
public struct PeerTLSSettings: Equatable, Sendable {
    /// Whether daemons speak TLS with each other.
    public enum Mode: String, CaseIterable, Sendable {
        /// They do not.
        case off
        /// They do where both can: for the time in which a cluster goes over to TLS.
        case optional
        /// They speak nothing else.
        case on
    }

    /// `mode`: default off.
    public var mode: Mode
    /// `certificate`: the own one, and those between it and its authority; default
    /// /etc/martlet/tls/peer.crt.
    public var certificate: String
    /// `key`: the certificate's private key; default /etc/martlet/tls/peer.key.
    public var key: String
    /// `ca`: the authorities whose certificates peers may show; default
    /// /etc/martlet/tls/peer-ca.crt.
    public var authorities: String
    /// `revoked`: a file with serial numbers that are refused; default none.
    public var revoked: String?
    /// `identity`: the URI in the certificate of each daemon; default `martlet://{role}/{id}`.
    public var identity: PeerURIPattern
}

extension SettingsReader {
    func peerTLSSettings() -> PeerTLSSettings {
        refuseWithoutValue("peer_tls")
        let group = group("peer_tls")
        group.refuseWithoutValue("mode", "revoked")
        let folder = "/etc/martlet/tls"
        let text = group.text("identity", default: PeerURIPattern.standard.description)
        let identity = PeerURIPattern(text)
        if identity == nil {
            problems.add(
                group.line("identity"),
                "peer_tls.identity must be a URI with {role} and {id} in it, such as "
                    + "\(PeerURIPattern.standard), not \"\(text)\""
            )
        }
        return PeerTLSSettings(
            mode: group.choice("mode", default: .off),
            certificate: group.text("certificate", default: "\(folder)/peer.crt"),
            key: group.text("key", default: "\(folder)/peer.key"),
            authorities: group.text("ca", default: "\(folder)/peer-ca.crt"),
            revoked: group.optionalText("revoked"),
            identity: identity ?? .standard
        )
    }
}
