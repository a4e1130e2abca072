import Settings
import Testing

@testable import Daemon

/// What `--check-config` finds in settings that can be read.
@Suite struct SettingsValidationTests {
    @Test(arguments: ["data_directory: \"\"", "listeners:\n  http: 127.0.0.1:9190"])
    func `what would end a start is refused`(mistake: String) throws {
        let sound = "controller_id: 1\ncontrollers: [\"1@127.0.0.1:9190\"]\n"
        try ControllerSettings.parse(sound).validate()
        let settings = try ControllerSettings.parse(sound + mistake)
        #expect(throws: DaemonFailure.self) { try settings.validate() }
    }

    @Test func `authorities that the console cannot read are refused`() throws {
        let sound = """
            broker_id: 1
            controllers: ["1@127.0.0.1:9190"]
            client_listeners: {login: {address: "127.0.0.1:9093", tls: on, sasl: [PLAIN]}}
            tls: {key: "credential:server.key"}

            """
        try BrokerSettings.parse(sound).validate()
        let settings = try BrokerSettings.parse(sound + "console: {ca: /nonexistent}")
        #expect(throws: DaemonFailure.self) { try settings.validate() }
    }
}
