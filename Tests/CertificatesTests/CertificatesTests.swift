import Certificates
import Foundation
import Testing

/// What is made here, as this module and the `openssl` of the system read it.
@Suite struct CertificatesTests {
    private let now = Int64(Date().timeIntervalSince1970)

    private func authority(_ name: String = "Example authority") throws -> CertificateAuthority {
        try CertificateAuthority(name: name, validity: Validity(now: now, days: 30))
    }

    private func template(
        _ name: String = "broker-1",
        hosts: [String] = ["b1.example", "10.1.2.3", "::1"],
        uses: [CertificateTemplate.Use] = CertificateTemplate.Use.allCases
    ) -> CertificateTemplate {
        CertificateTemplate(
            commonName: name,
            hosts: hosts,
            uris: ["martlet://broker/1"],
            validity: Validity(now: now, days: 7),
            uses: uses
        )
    }

    @Test func `a certificate holds what was asked for`() throws {
        let authority = try authority()
        let made = try authority.issue(template())
        let certificate = made.certificate
        #expect(certificate.commonName == "broker-1")
        #expect(certificate.issuerName == "Example authority")
        #expect(certificate.hosts == ["b1.example", "10.1.2.3", "0:0:0:0:0:0:0:1"])
        #expect(certificate.uris == ["martlet://broker/1"])
        #expect(certificate.validity == Validity(now: now, days: 7))
        #expect(!certificate.isAuthority)
        #expect(authority.certificate.isAuthority)
        #expect(certificate.serial.count == 32)
        #expect(certificate.serial.allSatisfy { $0.isHexDigit && !$0.isUppercase })
        #expect(try authority.issue(template()).certificate.serial != certificate.serial)
        #expect(try made.key.fits(certificate))
        #expect(try !authority.key.fits(certificate))
        #expect(try authority.hasSigned(certificate))
        #expect(try !self.authority().hasSigned(certificate), "of the same name, another key")
    }

    @Test func `a certificate ends with the authority that stands behind it in its file`() throws {
        let brief = try CertificateAuthority(name: "Brief", validity: Validity(now: now, days: 1))
        let long = try authority()
        let limited = try brief.issue(template()).certificate
        let text = limited.pem + long.certificate.pem + brief.certificate.pem
        let chain = try Certificate.all(pem: text)
        #expect(chain == [limited, long.certificate, brief.certificate])
        #expect(limited.limitingAuthority(among: chain) == brief.certificate)
        #expect(try long.issue(template()).certificate.limitingAuthority(among: chain) == nil)
        #expect(try Certificate.all(pem: "a note\n" + limited.pem) == [limited])
        let remark = brief.certificate.pem.split(separator: "\n").map { "# \($0)\n" }.joined()
        #expect(try Certificate.all(pem: limited.pem + remark) == [limited])
    }

    @Test func `texts are read as they were written`() throws {
        let authority = try authority()
        #expect(try Certificate(pem: authority.certificate.pem) == authority.certificate)
        #expect(try PrivateKey(pem: authority.key.pem) == authority.key)
        let again = try CertificateAuthority(
            certificate: Certificate(pem: "a remark\n" + authority.certificate.pem),
            key: PrivateKey(pem: authority.key.pem)
        )
        #expect(again == authority)
        let renewed = try CertificateAuthority(
            name: "Example authority",
            validity: Validity(now: now, days: 60),
            key: authority.key
        )
        #expect(try renewed.hasSigned(authority.issue(template()).certificate))
        // PEM is the bytes of the wire in base64.
        let lines = authority.certificate.pem.split(separator: "\n").dropFirst().dropLast()
        let bytes = try #require(Data(base64Encoded: lines.joined()))
        #expect(try Certificate(der: Array(bytes)) == authority.certificate)
        #expect(throws: CertificateError.self) { try Certificate(der: Array(bytes.dropLast())) }
        #expect(throws: CertificateError.self) { try Certificate(der: []) }
    }

    @Test func `what is wrong is refused by name`() throws {
        let authority = try authority()
        let made = try authority.issue(template())
        for text in ["", "hello", made.key.pem, String(made.certificate.pem.dropLast(40))] {
            #expect(throws: CertificateError.self) { try Certificate(pem: text) }
        }
        for text in ["", "hello", made.certificate.pem, String(made.key.pem.dropLast(40))] {
            #expect(throws: CertificateError.self) { try PrivateKey(pem: text) }
        }
        #expect(throws: CertificateError.noAuthority(certificate: "broker-1")) {
            try CertificateAuthority(certificate: made.certificate, key: made.key)
        }
        #expect(throws: CertificateError.otherKey(certificate: "Example authority")) {
            try CertificateAuthority(certificate: authority.certificate, key: made.key)
        }
        for name in ["", "two\nlines", String(repeating: "x", count: 65)] {
            #expect(throws: CertificateError.badName(name)) { try authority.issue(template(name)) }
        }
        for host in ["", "a b", "ä.example"] {
            #expect(throws: CertificateError.badName(host)) {
                try authority.issue(template(hosts: [host]))
            }
        }
    }

    @Test func `a key with a password is refused, and nobody is asked for it`() throws {
        let folder = try Folder()
        try folder.write("key", authority().key.pem)
        let locked = try folder.openssl("pkcs8", "-topk8", "-in", "key", "-passout", "pass:secret")
        try #require(locked.contains("ENCRYPTED"))
        #expect(throws: CertificateError.self) { try PrivateKey(pem: locked) }
    }

    @Test func `openssl trusts the certificates for their uses and no others`() throws {
        let folder = try Folder()
        let authority = try authority()
        try folder.write("ca", authority.certificate.pem)
        try folder.write("foreign", self.authority().certificate.pem)
        try folder.write("server", authority.issue(template(uses: [.server])).certificate.pem)
        try folder.write("client", authority.issue(template(uses: [.client])).certificate.pem)
        func verify(_ name: String, _ purpose: String, _ more: String...) throws -> String {
            try folder.openssl(
                ["verify", "-x509_strict", "-purpose", purpose] + more + [name]
            )
        }
        #expect(try verify("server", "sslserver", "-CAfile", "ca") == "server: OK\n")
        #expect(try verify("client", "sslclient", "-CAfile", "ca") == "client: OK\n")
        #expect(try verify("server", "sslclient", "-CAfile", "ca").contains("purpose"))
        #expect(try verify("client", "sslserver", "-CAfile", "ca").contains("purpose"))
        #expect(try !verify("server", "sslserver", "-CAfile", "foreign").contains("OK"))
        for (host, option, isNamed) in [
            ("b1.example", "-verify_hostname", true), ("b2.example", "-verify_hostname", false),
            ("10.1.2.3", "-verify_ip", true), ("::1", "-verify_ip", true),
            ("10.1.2.4", "-verify_ip", false),
        ] {
            let answer = try verify("server", "sslserver", "-CAfile", "ca", option, host)
            #expect((answer == "server: OK\n") == isNamed, "\(host): \(answer)")
        }
    }

    @Test func `openssl finds times, serial number and key as they are meant`() throws {
        let folder = try Folder()
        let authority = try authority()
        var late = template()
        late.validity = Validity(notBefore: now - 200, notAfter: now - 100)
        let expired = try authority.issue(late)
        try folder.write("ca", authority.certificate.pem)
        try folder.write("expired", expired.certificate.pem)
        let judged = try folder.openssl("verify", "-CAfile", "ca", "expired")
        #expect(judged.contains("certificate has expired"))
        let text = try folder.openssl("x509", "-in", "expired", "-noout", "-text", "-serial")
        #expect(text.contains("serial=\(expired.certificate.serial.uppercased())\n"))
        #expect(text.contains("NIST CURVE: P-256"))
        #expect(text.contains("URI:martlet://broker/1"))
        let root = try folder.openssl("x509", "-in", "ca", "-noout", "-text")
        #expect(root.contains("CA:TRUE, pathlen:0"))
    }

    @Test func `years far away are possible`() throws {
        var template = template()
        // 1960 and 2100: both forms of a time in a certificate.
        template.validity = Validity(notBefore: -315_619_200, notAfter: 4_102_444_800)
        #expect(try authority().issue(template).certificate.validity == template.validity)
        template.validity = Validity(notBefore: now, notAfter: .max)
        #expect(throws: CertificateError.self) { try authority().issue(template) }
    }
}

/// A folder for the files of one test.
private final class Folder {
    private let url: URL

    init() throws {
        url = FileManager.default.temporaryDirectory
            .appendingPathComponent("martlet-certificates-\(UUID().uuidString)")
        try FileManager.default.createDirectory(at: url, withIntermediateDirectories: true)
    }

    deinit { try? FileManager.default.removeItem(at: url) }

    func write(_ name: String, _ text: String) throws {
        try Data(text.utf8).write(to: url.appendingPathComponent(name))
    }

    func openssl(_ arguments: String...) throws -> String { try openssl(arguments) }

    /// What `openssl` prints, complaints included.
    func openssl(_ arguments: [String]) throws -> String {
        let process = Process()
        process.executableURL = URL(fileURLWithPath: "/usr/bin/env")
        process.arguments = ["openssl"] + arguments
        process.currentDirectoryURL = url
        let pipe = Pipe()
        process.standardOutput = pipe
        process.standardError = pipe
        try process.run()
        let data = pipe.fileHandleForReading.readDataToEndOfFile()
        process.waitUntilExit()
        return String(decoding: data, as: UTF8.self)
    }
}
