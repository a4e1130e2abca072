import Settings
import Testing

@Suite struct ListenerConflictTests {
    private static let controllers = "controllers: [\"1@127.0.0.1:9190\"]\n"

    @Test(arguments: [
        ("127.0.0.1:9190", true), ("0.0.0.0:9190", true), ("[::]:9190", true),
        ("127.0.0.2:9190", false), ("[::1]:9190", false), ("0.0.0.0:9191", false),
    ])
    func `a port is taken on its address and on all addresses`(http: String, isTaken: Bool) throws {
        let text = Self.controllers + "controller_id: 1\nlisteners:\n  http: \"\(http)\"\n"
        #expect(try (ControllerSettings.parse(text).listenerConflict != nil) == isTaken)
    }

    @Test func `the usual listener counts although the file does not name it`() throws {
        let text =
            Self.controllers
            + "broker_id: 1\nclient_listeners:\n  apps:\n    address: 127.0.0.1:9092\n"
        let conflict = try #require(try BrokerSettings.parse(text).listenerConflict)
        #expect(conflict.hasPrefix("listeners.client (127.0.0.1:9092) and client_listeners.apps"))
        let alone = try BrokerSettings.parse(text + "listeners:\n  client: off\n")
        #expect(alone.listenerConflict == nil)
    }
}
