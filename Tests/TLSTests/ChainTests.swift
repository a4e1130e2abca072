import Certificates
import Foundation
import NIOCore
import NIOEmbedded
import NIOSSL
import Testing

@testable import TLS

@Suite struct ChainTests {
    private let folder: CertificateFolder

    init() throws { folder = try CertificateFolder() }

    /// Has openssl make what our own authorities cannot; each of them may sign others.
    private func make(
        _ name: String,
        _ serial: Int,
        by signer: String?,
        bits: Int? = nil,
        kind: String = "ec -pkeyopt ec_paramgen_curve:P-256",
        _ options: String = ""
    ) throws {
        let key = bits.map { "rsa:\($0)" } ?? kind
        let script = """
            cd '\(folder.file(""))' && openssl req -x509 -nodes -newkey \(key) -subj /CN=\(name) \
            -set_serial \(serial) -keyout \(name).key -out \(name).crt \(options) 2>/dev/null \
            \(signer.map { "-CA \($0).crt -CAkey \($0).key && cat \($0).crt >>\(name).crt" } ?? "")
            """
        let shell = try Process.run(URL(fileURLWithPath: "/bin/sh"), arguments: ["-c", script])
        shell.waitUntilExit()
        try #require(shell.terminationStatus == 0)
    }

    /// The verdict on each side's chain arrives in a later turn of the loop.
    private func finishHandshake(_ client: Side, _ server: Side, on loop: EmbeddedEventLoop) throws
    {
        try connect(client, server)
        for _ in 0..<2 {
            loop.run()
            try settle(client, server)
        }
    }

    /// Clients and servers have to come to the same verdict.
    private func expect(
        _ name: String,
        _ reason: TLSHandshakeError.Reason?,
        detail: String? = nil
    ) throws {
        let judge = try folder.identity("judge", revoked: "revoked")
        let other = try folder.identity(name)
        for (calling, serving) in [(judge, other), (other, judge)] {
            let loop = EmbeddedEventLoop()
            let client = try Side(on: loop) {
                try calling.addClient(to: $0, host: nil, checksHost: false)
            }
            let server = try Side(on: loop) {
                try serving.addServer(to: $0, clients: .required, minimum: .tls13)
            }
            try finishHandshake(client, server, on: loop)
            let seen = (calling === judge ? client : server).recorder
            #expect(seen.failures.first?.reason == reason, "\(name)")
            if let detail { #expect(seen.failures.first?.detail == detail) }
            #expect((seen.established != nil) == (reason == nil), "\(name)")
            loop.advanceTime(by: .minutes(1))
        }
    }

    @Test func `nothing below a revoked or weak authority is believed`() throws {
        try folder.write("revoked", "3")
        try make("ca", 1, by: nil)
        try make("judge", 2, by: "ca")
        try make("stolen", 3, by: "ca")
        try make("short", 4, by: "ca", bits: 1024)
        try make("foreign", 5, by: nil)
        let cases: [(String, TLSHandshakeError.Reason?)] = [
            ("judge", nil), ("stolen", .certificateRevoked), ("short", .certificateWeak),
            ("foreign", .certificateUntrusted),
        ]
        for (signer, reason) in cases {
            try make("of-\(signer)", 6, by: signer)
            try expect("of-\(signer)", reason)
        }
    }

    @Test(arguments: [(2048, nil), (1024, TLSHandshakeError.Reason.certificateWeak)])
    func `a client without a certificate judges chains in the same way`(
        bits: Int,
        reason: TLSHandshakeError.Reason?
    ) throws {
        try make("ca", 1, by: nil)
        try make("between", 2, by: "ca", bits: bits)
        try make("server", 3, by: "between")
        let trust = try TLSTrust(authorities: folder.file("ca.crt"))
        let identity = try folder.identity("server")
        let loop = EmbeddedEventLoop()
        let client = try Side(on: loop) {
            try trust.addClient(to: $0, host: nil, checksHost: false)
        }
        let server = try Side(on: loop) {
            try identity.addServer(to: $0, clients: .none, minimum: .tls13)
        }
        try finishHandshake(client, server, on: loop)
        #expect(client.recorder.failures.first?.reason == reason)
        #expect((client.recorder.established != nil) == (reason == nil))
        loop.advanceTime(by: .minutes(1))
    }

    @Test(arguments: [
        ("-addext crlDistributionPoints=URI:http://a/,URI:http://b/", true),
        ("-addext 2.5.29.31=DER:300c3004a002a1003004a002a100", false),
        ("-addext 2.5.29.31=DER:30803004a002a1003004a002a1000000", false),
        ("-pkeyopt ec_param_enc:explicit", false),
    ])
    func `what takes long to read is kept from libcrypto`(options: String, passes: Bool) throws {
        try make("odd", 1, by: nil, options)
        let shown = try NIOSSLCertificate.fromPEMFile(folder.file("odd.crt"))
        #expect(shown.map { CertificateScreen.passes($0.bytes) } == [passes])
    }

    @Test func `what takes long to read is kept from the TLS library`() throws {
        try folder.write("revoked", "")
        try make("ca", 1, by: nil)
        try make("judge", 2, by: "ca")
        try make("long", 3, by: "ca", "-addext 1.2.3=DER:" + String(repeating: "00", count: 33_000))
        try expect("long", .other)
        for (name, signer) in [("a", "ca"), ("b", "a"), ("c", "b")] {
            try make(name, 4, by: signer, "-pkeyopt ec_paramgen_curve:P-224")
        }
        try make("slow", 5, by: "c")
        try expect("slow", .other)
    }

    @Test(arguments: ["ec -pkeyopt ec_paramgen_curve:P-521", "ed25519"])
    func `a key that is loaded is also accepted by the other side`(kind: String) throws {
        try folder.write("revoked", "")
        try make("ca", 1, by: nil)
        try make("judge", 2, by: "ca")
        try make("own", 3, by: "ca", kind: kind)
        try expect("own", nil)
    }

    @Test func `a key of another kind is refused with its file and what would do`() throws {
        try make("ca", 1, by: nil)
        for kind in ["ed448", "ec -pkeyopt ec_paramgen_curve:P-224"] {
            try make("own", 2, by: "ca", kind: kind)
            let text = #expect(throws: TLSError.self) { try folder.identity("own") }?.description
            #expect(text?.contains(folder.file("own.")) == true, "\(kind)")
            #expect(text?.contains("P-256") == true, "\(kind)")
        }
    }

    @Test func `a long name is cut in the reason for a refusal`() {
        let name = String(repeating: "\u{301}", count: 9000)
        #expect(TLSHandshakeError(.certificateUntrusted, detail: name).detail.utf8.count == 1003)
    }

    @Test func `a short key is refused under an authority of our own, too`() throws {
        try folder.write("revoked", "")
        try folder.write("ca.key", folder.authority.key.pem)
        try folder.make("judge")
        try make("short", 1, by: "ca", bits: 1024)
        try expect("short", .certificateWeak)
        #expect(try folder.identity("short").doubts.count == 1)
    }

    @Test func `a certificate ends with the authorities above it`() throws {
        try make("ca", 1, by: nil, "-days 5")
        try make("between", 2, by: "ca", "-days 10")
        try make("long", 3, by: "between", "-days 20")
        try make("short", 4, by: "between", "-days 1")
        func limit(_ name: String, uri: String?) throws -> String? {
            try TLSIdentity(folder.files(name, revoked: nil), uri: uri).limitingAuthority?.subject
        }
        #expect(try limit("long", uri: nil) == "CN=ca")
        #expect(try limit("long", uri: "martlet://broker/1") == "CN=ca")
        #expect(try limit("short", uri: "martlet://broker/1") == nil)
    }

    @Test(arguments: [(5, 10), (10, 5)])
    func `sessions are forgotten when an authority of a client ends`(root: Int, between: Int) throws
    {
        try make("ca", 1, by: nil, "-days \(root)")
        try make("server", 2, by: "ca")
        try make("between", 3, by: "ca", "-days \(between)")
        try make("alice", 4, by: "between")
        let alice = try folder.identity("alice")
        let end = try #require(alice.limitingAuthority).notAfter
        let material = try TLSMaterial(folder.files("server"))
        let purpose = TLSMaterial.Purpose.server(.required, .tls12)
        let first = try material.context(for: purpose)
        let loop = EmbeddedEventLoop()
        let client = try Side(on: loop) {
            try alice.addClient(to: $0, host: nil, checksHost: false)
        }
        let server = try Side(on: loop) {
            try TLSStreamHandler.addServer(first, material.rules, nil, to: $0)
        }
        try finishHandshake(client, server, on: loop)
        #expect(server.recorder.established != nil)
        // Only the context that has made a session can resume it.
        let later = try [end - 1, end, end + 1].map { try material.context(for: purpose, now: $0) }
        #expect(later[0] === first)
        #expect(later[1] !== first)
        #expect(later[2] === later[1])
        loop.advanceTime(by: .minutes(1))
    }

    @Test func `daemons and tools see the end of an authority two levels up`() throws {
        try make("ca", 1, by: nil, "-days 40")
        try make("upper", 2, by: "ca", "-days 5")
        try make("lower", 3, by: "upper", "-days 10")
        try make("own", 4, by: "lower", "-days 20")
        #expect(try folder.identity("own").limitingAuthority?.commonName == "upper")
        let text = try String(contentsOfFile: folder.file("own.crt"), encoding: .utf8)
        let chain = try Certificate.all(pem: text)
        #expect(chain[0].limitingAuthority(among: chain)?.commonName == "upper")
        #expect(chain[0].limitingAuthority(among: chain.reversed())?.commonName == "upper")
        #expect(chain[0].limitingAuthority(among: chain.dropLast(2))?.commonName == "lower")
        #expect(chain[3].limitingAuthority(among: chain) == nil)
    }

    @Test func `a refusal says that an authority has expired`() throws {
        let old = try CertificateAuthority(name: "old", validity: Validity(now: 86_400, days: 1))
        try folder.write("revoked", "")
        try folder.write("ca.crt", folder.authority.certificate.pem + old.certificate.pem)
        try folder.make("judge")
        try folder.make("b", by: old)
        try expect("b", .certificateUntrusted, detail: "an authority has expired, above CN=b")
    }

    @Test func `an end in the middle of a handshake counts as closed`() {
        let end = NIOSSLError.handshakeFailed(.sslError([.eofDuringHandshake]))
        #expect(TLSHandshakeError(end, certificate: nil, now: 0) == TLSHandshakeError(.closed))
    }

    @Test func `a certificate that is refused in its last second has expired`() throws {
        try folder.make("b")
        let shown = try folder.identity("b").certificate
        let refusal = TLSError.refused("CERTIFICATE_VERIFY_FAILED")
        let error = TLSHandshakeError(refusal, certificate: shown, now: shown.notAfter)
        #expect(error.reason == .certificateExpired)
    }
}
