/// `tls`: the daemon's certificate for clients, and with `http_tls` for HTTP.
///
/// Each is the path of a file in PEM form, or `credential:NAME` for a credential of the systemd
/// unit. They are read only if a listener speaks TLS.
public struct TLSSettings: Equatable, Sendable {
    /// `tls.certificate`: the certificate, and those between it and its authority; default
    /// /etc/martlet/tls/server.crt.
    public var certificate: String
    /// `tls.key`: its private key, without a password; default /etc/martlet/tls/server.key.
    public var key: String
    /// `tls.client_ca`: the authorities whose client certificates are believed, where a listener
    /// asks for these; default /etc/martlet/tls/client-ca.crt.
    public var clientCA: String
    /// `tls.revoked`: serial numbers of client certificates that are refused; default none.
    public var revoked: String?
}

extension SettingsReader {
    func tlsSettings() -> TLSSettings {
        let group = group("tls")
        group.refuseWithoutValue("revoked")
        let folder = "/etc/martlet/tls"
        return TLSSettings(
            certificate: group.text("certificate", default: "\(folder)/server.crt"),
            key: group.text("key", default: "\(folder)/server.key"),
            clientCA: group.text("client_ca", default: "\(folder)/client-ca.crt"),
            revoked: group.optionalText("revoked")
        )
    }
}
