import Model
import Testing

@testable import Settings

@Suite struct ClientSettingsTests {
    private func read(_ text: String) throws(SettingsError) -> ClientSettings {
        try SettingsFile.parse(Array(text.utf8), file: "client.yaml") { ClientSettings($0) }
    }

    @Test func `contexts are read in their order, with what each says`() throws {
        let settings = try read(
            """
            context: test
            contexts:
              production:
                bootstrap: a:9092, b:9092
                output: json
              test:
                bootstrap: 127.0.0.1:9092
            """
        )
        #expect(settings.current == "test")
        #expect(settings.contexts.map(\.name) == ["production", "test"])
        let production = try settings.context("production").get()
        #expect(production.bootstrap.map(\.description) == ["a:9092", "b:9092"])
        #expect(production.output == .json)
        #expect(try settings.context("test").get().output == .text)
        #expect(settings.context("prodution") == .failure(.init(nearest: "production")))
        #expect(settings.context("x") == .failure(.init(nearest: nil)))
    }

    @Test func `a context says how to encrypt and who logs in`() throws {
        let settings = try read(
            """
            contexts:
              plain:
                bootstrap: a:9092
                tls: false
              short:
                bootstrap: a:9093
                tls: true
                user: alice
              full:
                bootstrap: a:9093
                tls:
                  ca: ca.crt
                  certificate: alice.crt
                  key: alice.key
                  server_name: b1.example
                user: alice
                password_file: secret
                mechanism: SCRAM-SHA-256
              token:
                bootstrap: a:9093
                tls: true
                token_file: token
            """
        )
        let plain = try settings.context("plain").get()
        #expect(plain.encryption == nil && plain.login == nil)
        let short = try settings.context("short").get()
        #expect(short.encryption == ClientSettings.Encryption())
        #expect(short.login == .init(user: "alice", secret: nil, mechanism: .scramSHA512))
        let full = try settings.context("full").get()
        #expect(full.encryption?.authorities == "ca.crt" && full.encryption?.key == "alice.key")
        #expect(full.encryption?.serverName == "b1.example")
        #expect(full.login?.secret == .passwordFile("secret"))
        #expect(full.login?.mechanism == .scramSHA256)
        let token = try settings.context("token").get()
        #expect(
            token.login == .init(user: nil, secret: .tokenFile("token"), mechanism: .oauthBearer)
        )
    }

    @Test(
        arguments: [
            ("tls: yes", "contexts.a.tls must be true, false or a group of keys"),
            ("tls: {certificate: a.crt}", "contexts.a.tls.key is missing"),
            ("tls: {key: a.key}", "contexts.a.tls.certificate is missing"),
            ("tls: {cert: a.crt}", "unknown key \"contexts.a.tls.cert\""),
            ("password: x", "contexts.a.user is missing: who logs in"),
            ("{user: b, password: x, password_file: y}", "only one of"),
            ("{user: b, mechanism: OAUTHBEARER}", "OAUTHBEARER needs token_file"),
            ("{token_file: t, mechanism: PLAIN}", "token_file is for OAUTHBEARER"),
            ("{user: b, mechanism: SCRAM}", "mechanism must be one of PLAIN"),
        ]
    )
    func `what does not fit together is named`(keys: String, sentence: String) {
        let inner = keys.hasPrefix("{") ? String(keys.dropFirst().dropLast()) : keys
        let text = "contexts:\n  a: {bootstrap: 'h:1', \(inner)}"
        do {
            _ = try read(text)
            Issue.record("taken: \(text)")
        } catch {
            #expect(error.description.contains(sentence), "\(error)")
        }
    }

    @Test func `an empty file has no contexts`() throws {
        #expect(try read("# later") == read(""))
        #expect(try read("").contexts.isEmpty)
    }

    @Test(
        arguments: [
            ("contexts:\n  a:\n    output: json", "contexts.a.bootstrap is missing"),
            (
                "contexts:\n  a:\n    bootstrap: 'host'",
                "client.yaml:3: contexts.a.bootstrap must be"
            ),
            ("contexts:\n  a:\n    bootstrap: h:1,,x", "must be host:port"),
            ("contexts:\n  a:\n    bootstrp: h:1", "did you mean \"contexts.a.bootstrap\"?"),
            ("contexts:\n  a:\n    bootstrap: h:1\n    output: xml", "one of text, json"),
            ("context: b\ncontexts:\n  a:\n    bootstrap: h:1", "there is no context \"b\""),
            ("contexts:\n  a:\n    bootstrap: h:1\n    tls:", "contexts.a.tls has no value"),
            ("contexts:\n  a:\n    bootstrap: h:1\n    tls:\n      ca:", "a.tls.ca has no value"),
            ("contexts: [a]", "contexts must be a group of keys, not a list"),
        ]
    )
    func `what is wrong is named with its line`(text: String, sentence: String) {
        do {
            _ = try read(text)
            Issue.record("taken: \(text)")
        } catch {
            #expect(error.description.contains(sentence), "\(error)")
        }
    }
}
