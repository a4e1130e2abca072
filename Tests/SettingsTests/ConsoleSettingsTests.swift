import Testing

@testable import Settings

@Suite struct ConsoleSettingsTests {
    private func parse(_ more: String) throws(SettingsError) -> BrokerSettings {
        try BrokerSettings.parse("broker_id: 1\ncontrollers: [\"1@127.0.0.1:9190\"]\n\(more)\n")
    }

    private let listeners = """
        client_listeners:
          certificates:
            address: 10.0.0.1:9094
            tls: mutual
            sasl: [PLAIN]
          users:
            address: 10.0.0.1:9093
            tls: on
            sasl: [PLAIN]

        """

    @Test func `the console takes the listener with logins, and never one for certificates`() throws
    {
        #expect(try parse("").consoleListener?.name == "client")
        #expect(try parse(listeners).consoleListener?.name == "users")
        let error = #expect(throws: SettingsError.self) {
            try parse(listeners + "console:\n  listener: certificates")
        }
        #expect(error?.description.contains("console.listener is certificates") == true)
    }

    @Test func `other machines get no more than at the listener for clients`() throws {
        let open = "console:\n  networks: [10.0.0.0/8]\n"
        let local = #expect(throws: SettingsError.self) { try parse(open) }
        #expect(local?.description.contains("listeners.client is only for this machine") == true)
        let plain = #expect(throws: SettingsError.self) { try parse(listeners + open) }
        #expect(plain?.description.contains("set http_tls: true") == true)
        #expect(try parse(listeners + open + "http_tls: true").console.networks == ["10.0.0.0/8"])
    }
}
