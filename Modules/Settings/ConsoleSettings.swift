import Model

/// `console`: the web page of a broker and its API.
public struct ConsoleSettings: Equatable, Sendable {
    /// `console.enabled`: whether it is there; default true.
    public var isEnabled: Bool
    /// `console.produce`: visitors may write messages although authorization is off; default false.
    public var produces: Bool
    /// `console.listener`: the listener for Kafka clients that it connects to; nil for `auto`, the
    /// default.
    public var listener: String?
    /// `console.ca`: the authorities of the brokers' certificates; default `tls.client_ca`.
    public var authorities: String?
    /// `console.networks`: from where other machines may visit it, in CIDR form; default none.
    public var networks: [String]
    /// `console.hosts`: further names under which browsers reach it; default none.
    public var hosts: [String]
}

extension BrokerSettings {
    /// The listener that the console connects to; nil if all of them want a client's certificate.
    ///
    /// The console cannot show a visitor's certificate, since it does not have the key.
    public var consoleListener: ClientListenerSettings? {
        let usable = allClientListeners.filter { $0.tls != .mutual }
        if let name = console.listener { return usable.first { $0.name == name } }
        return usable.first { !$0.sasl.isEmpty } ?? usable.first
    }
}

extension SettingsReader {
    private static let loopbacks = ["127.0.0.1", "127.0.0.1/32", "127.0.0.0/8", "::1", "::1/128"]

    func consoleSettings() -> ConsoleSettings {
        let group = group("console")
        group.refuseWithoutValue("enabled")
        let listener = group.text("listener", default: "auto")
        return ConsoleSettings(
            isEnabled: group.flag("enabled", default: true),
            produces: group.flag("produce", default: false),
            listener: listener == "auto" ? nil : listener,
            authorities: group.optionalText("ca"),
            networks: group.list("networks", countMax: 1_000).map(\.text),
            hosts: group.list("hosts", countMax: 100).map { $0.text.lowercased() }
        )
    }

    /// Refuses settings that would give visitors more than they have as Kafka clients.
    func checkConsole(of settings: BrokerSettings) {
        func refuse(_ sentence: String) { problems.add(line("console"), sentence) }
        guard let listener = settings.consoleListener else {
            if let name = settings.console.listener {
                refuse(
                    "console.listener is \(name), but no listener without tls: mutual is called so"
                )
            }
            return
        }
        // Loopback stands for a proxy on this machine, which has to guard the way itself.
        let others = settings.console.networks.filter { !Self.loopbacks.contains($0) }
        guard !others.isEmpty else { return }
        if listener.address.isLoopback {
            refuse(
                "console.networks lets other machines in, but \(listener.key) is only for this "
                    + "machine: name another one in console.listener"
            )
        }
        if !listener.sasl.isEmpty || listener.tls != .off, settings.http.tls == .off {
            refuse(
                "console.networks lets other machines in, and \(listener.key) protects passwords "
                    + "or messages that the console would send as they are: set http_tls: true"
            )
        }
    }
}
