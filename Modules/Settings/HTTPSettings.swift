import Model

/// Who may read metrics and health at `listeners.http`.
public struct HTTPSettings: Equatable, Sendable {
    /// Whether the listener speaks TLS.
    public enum TLSMode: String, CaseIterable, Sendable {
        /// It does not.
        case off = "false"
        /// It does, and answers everybody.
        case on = "true"
        /// It does, and answers those who show a certificate of `tls.client_ca`.
        case mutual
    }

    /// `http_tls`: false, true or mutual; default false.
    public var tls: TLSMode
    /// `insecure_http`: other machines may reach the listener without a certificate; default false.
    public var isInsecure: Bool

    /// What is dangerous about the listener at an address.
    func risks(at address: Address) -> [NetworkRisk] {
        guard !address.isLoopback, tls != .mutual else { return [] }
        let text = """
            listeners.http is \(address) and asks nobody who they are: others on the network can \
            read the metrics, with the names of topics and groups; see http_tls: mutual
            """
        return [NetworkRisk(text: text, key: "insecure_http", isAccepted: isInsecure)]
    }
}

extension SettingsReader {
    func httpSettings() -> HTTPSettings {
        refuseWithoutValue("http_tls")
        return HTTPSettings(
            tls: choice("http_tls", default: .off),
            isInsecure: flag("insecure_http", default: false)
        )
    }
}
