import Testing

@testable import Settings

/// What a template leaves where a variable is not set.
@Suite struct MissingValueTests {
    private static let listener = "client_listeners:\n  a:\n    address: 127.0.0.1:9093\n"

    private func problems(_ lines: String) -> [String] {
        let least = "broker_id: 1\ncontrollers: [\"1@127.0.0.1:9190\"]\n"
        do {
            _ = try BrokerSettings.parse(least + lines, file: "b.yaml")
            return []
        } catch {
            return error.description.split(separator: "\n").map(String.init)
        }
    }

    @Test(
        arguments: [
            "authorization", "peer_tls", "peer_tls.mode", "peer_tls.revoked", "tls.revoked",
            "peer_allow_list", "http_tls", "principal_rules", "login_lifetime_minutes",
            "console.enabled", "listeners.client", "listeners",
        ]
    )
    func `a protection without a value is not taken for off`(key: String) {
        let found = problems(Self.listener + key.replacing(".", with: ":\n  ") + ":\n")
        #expect(found.count == 1)
        #expect(found.first?.contains(": \(key) has no value") == true, "\(found)")
    }

    @Test(arguments: ["tls", "sasl"])
    func `nor is that of a listener`(key: String) {
        let sentence =
            "b.yaml:6: client_listeners.a.\(key) has no value, and its default protects less: "
            + "give it one, or take the line out"
        #expect(problems(Self.listener + "    \(key):\n") == [sentence])
    }

    @Test(
        arguments: [
            "tls:", "super_users:", "peer_networks:", "insecure_peers:", "client_listeners:",
            "console:", "oauth:", "wal_files:", "listeners:\n  client:", "peer_allow_list: []",
            "peer_tls:\n  ca:", "listeners:",
        ]
    )
    func `a safe default needs no value, and an empty list is one`(lines: String) {
        #expect(problems(lines + "\n") == [])
    }
}
