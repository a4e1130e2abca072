import Model
import Testing

@testable import Settings

/// Listeners for clients, and what makes them safe.
@Suite struct ClientListenerTests {
    private let least = "broker_id: 1\ncontrollers: [\"1@127.0.0.1:9190\"]\n"

    private func problems(_ text: String) -> [String] {
        do {
            _ = try BrokerSettings.parse(least + text, file: "b.yaml")
            return []
        } catch {
            return error.problems.map(\.sentence)
        }
    }

    @Test(arguments: ["client", "peer"])
    func `port 0 cannot be advertised`(key: String) {
        let found = problems("advertised: {\(key): \"127.0.0.1:0\"}\n")
        #expect(found == ["advertised.\(key) is 127.0.0.1:0, which nobody can connect to"])
    }

    @Test(arguments: [
        "0.0.0.0", "0", "0x0", "00.0.0.0", "[::]", "[::0]", "[0:0:0:0:0:0:0:0]", "[::%lo]",
        "[::ffff:0.0.0.0]",
    ])
    func `a wildcard cannot be advertised in any spelling`(host: String) {
        let found = problems("advertised: {client: \"\(host):9092\"}\n")
        #expect(found == ["advertised.client is \(host):9092, which nobody can connect to"])
    }

    @Test(arguments: ["::1", "1::", "::ffff:10.0.0.0", "10.0.0.0", "0.example", "localhost"])
    func `other hosts are no wildcards`(host: String) {
        #expect(!Address(host: host, port: 9092).isWildcard)
    }

    @Test func `listeners have names, and the usual one comes first`() throws {
        let settings = try BrokerSettings.parse(
            least + """
                client_listeners:
                  secure:
                    address: "0.0.0.0:9093"
                    advertised: "b1.example:9093"
                    tls: on
                    sasl: [SCRAM-SHA-512, PLAIN, SCRAM-SHA-512]
                  inside: {address: "127.0.0.1:9095"}
                tls: {certificate: "credential:tls.crt"}
                http_tls: true

                """
        )
        let all = settings.allClientListeners
        #expect(all.map(\.name) == ["client", "secure", "inside"])
        #expect(all[1].advertised == Address("b1.example:9093"))
        #expect(all[1].tls == .on && all[1].sasl == [.scramSHA512, .plain])
        #expect(all[2].advertised == all[2].address && all[2].tls == .off)
        #expect(settings.tls.certificate == "credential:tls.crt")
        #expect(settings.tls.key == "/etc/martlet/tls/server.key")
        #expect(settings.speaksTLS && !settings.asksForCertificates)
        #expect(settings.risks == [])
        #expect(
            settings.introduction.hasPrefix(
                "broker 1, clients on 127.0.0.1:9092 and 0.0.0.0:9093 (secure, TLS) and "
                    + "127.0.0.1:9095 (inside), "
            )
        )
        #expect(settings.introduction.contains("https://127.0.0.1:9644/metrics"))
        let old = try BrokerSettings.parse(least)
        #expect(
            settings.keysChanged(since: old) == ["client_listeners", "tls.certificate", "http_tls"]
        )
        #expect(!old.speaksTLS)
    }

    @Test func `the usual listener can be closed if there is another one`() throws {
        let settings = try BrokerSettings.parse(
            least + """
                listeners: {client: off}
                client_listeners: {secure: {address: "10.0.0.1:9093", tls: mutual}}

                """
        )
        #expect(settings.listeners.client == nil)
        #expect(settings.allClientListeners.map(\.name) == ["secure"])
        #expect(settings.advertised.client == Address("10.0.0.1:9093"))
        #expect(settings.asksForCertificates)
        #expect(problems("listeners: {client: off}\n").first?.contains("could not connect") == true)
    }

    @Test(
        arguments: [
            (#"secure: {address: "10.0.0.1:9093"}"#, "without TLS: set tls: on"),
            (#"secure: {tls: on}"#, "client_listeners.secure.address is missing"),
            (#"secure: {address: , tls: on}"#, "client_listeners.secure.address is missing"),
            (#"secure: {address: "0.0.0.0:9093", tls: on}"#, "which nobody can"),
            (#"client: {address: "127.0.0.1:1"}"#, "a name has 1 to 32 letters"),
            (#""a b": {address: "127.0.0.1:1"}"#, "a name has 1 to 32 letters"),
            (#"secure: {address: "127.0.0.1:1", sasl: [SCRAM]}"#, "known are PLAIN, SCRAM-SHA-256"),
            (
                #"secure: {address: "10.0.0.1:1", insecure: true, sasl: [PLAIN]}"#,
                "sends the secret itself"
            ),
            (#"secure: {address: "127.0.0.1:1", sasl: [PLAIN]}"#, "sends the secret itself"),
            (#"secure: {address: "127.0.0.1:1", sasl: [OAUTHBEARER]}"#, "oauth.audience"),
            (#"secure: {address: "127.0.0.1:1", tls: yes}"#, "one of off, on, mutual"),
            (#"a: {address: "127.0.0.1:1"}, b: {address: "127.0.0.1:1"}"#, "are on 127.0.0.1:1"),
        ]
    ) func `what is wrong or dangerous is refused`(listener: String, reason: String) {
        let found = problems("client_listeners: {\(listener)}\n")
        #expect(found.count == 1)
        #expect(found.first?.contains(reason) == true, "\(found)")
    }

    @Test func `what worked before goes on working, with a warning`() throws {
        #expect(try BrokerSettings.parse(least).risks == [])
        let open = try BrokerSettings.parse(
            least + """
                listeners: {client: "10.0.0.1:9092"}
                client_listeners:
                  plain: {address: "10.0.0.1:9093", insecure: true}
                  nobody: {address: "10.0.0.1:9094", tls: on}

                """
        )
        #expect(open.risks.count == 3)
        #expect(open.risks[0].text.hasPrefix("listeners.client is 10.0.0.1:9092 without TLS"))
        #expect(open.risks[1].text.hasPrefix("client_listeners.plain is 10.0.0.1:9093 without TLS"))
        #expect(open.risks[2].text.hasPrefix("client_listeners.nobody asks nobody who they are"))
        #expect(open.risks.map { $0.refusal == nil } == [false, true, false])
        #expect(open.risks[0].refusal?.hasSuffix("set insecure_clients: true") == true)
        let many = (1...9).map { "l\($0): {address: \"127.0.0.1:\($0)\"}" }.joined(separator: ", ")
        #expect(problems("client_listeners: {\(many)}\n").count == 1)
    }

    @Test func `metrics are for other machines only with certificates, or if that is written`()
        throws
    {
        let open = least + "listeners: {http: \"0.0.0.0:9644\"}\n"
        func refusals(_ more: String) throws -> [Bool] {
            let controller = "controller_id: 1" + open.dropFirst("broker_id: 1".count) + more
            let risks = try BrokerSettings.parse(open + more).risks
            #expect(try ControllerSettings.parse(controller).risks == risks)
            return risks.map { $0.refusal != nil }
        }
        #expect(try refusals("") == [true])
        #expect(try refusals("http_tls: true\n") == [true])
        #expect(try refusals("insecure_http: true\n") == [false])
        #expect(try refusals("http_tls: mutual\n") == [])
        #expect(try BrokerSettings.parse(open + "http_tls: mutual\n").asksForCertificates)
    }
}
