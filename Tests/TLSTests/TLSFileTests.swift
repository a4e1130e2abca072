import Certificates
import Foundation
import Testing

@testable import TLS

/// What is read from files, at the start and at a reload.
@Suite struct TLSFileTests {
    private let folder: CertificateFolder

    init() throws {
        folder = try CertificateFolder()
        try folder.make("server")
    }

    private func refusal(_ files: TLSFiles) -> TLSError? {
        do throws(TLSError) {
            _ = try TLSIdentity(files)
            return nil
        } catch {
            return error
        }
    }

    @Test func `a file that is wrong is named`() throws {
        try folder.make("other")
        var files = folder.files("server")
        #expect(refusal(files) == nil)
        files.key = folder.file("other.key")
        #expect(
            refusal(files) == .wrongKey(path: files.key, certificate: files.certificate)
        )
        files.key = folder.file("ca.crt")
        #expect(refusal(files) == .noKey(path: files.key))
        files = folder.files("server")
        files.certificate = folder.file("server.key")
        #expect(refusal(files) == .noCertificate(path: files.certificate))
        files.certificate = folder.file("nowhere")
        #expect(
            refusal(files)
                == .unreadable(path: files.certificate, reason: "No such file or directory")
        )
        try folder.write("empty", "")
        files.certificate = folder.file("empty")
        #expect(refusal(files) == .noCertificate(path: files.certificate))
        files = folder.files("server")
        files.authorities = nil
        let withoutAuthorities = try TLSIdentity(files)
        #expect(withoutAuthorities.authorities.isEmpty)
    }

    @Test func `a byte order mark hides no certificate, key or serial number`() throws {
        func marked(_ name: String) throws -> String {
            "\u{FEFF}" + String(decoding: try SmallFile.read(folder.file(name)), as: UTF8.self)
        }
        try folder.write("joined.crt", marked("server.crt") + marked("ca.crt"))
        #expect(try TLSMaterial.certificates(folder.file("joined.crt")).count == 2)
        try folder.write("server.key", marked("server.key"))
        #expect(refusal(folder.files("server")) == nil)
        try folder.write("list", "\u{FEFF}12\r\n")
        #expect(try SerialNumber.list(folder.file("list")) == ["12"])
    }

    @Test func `a reload takes new files, and keeps the old ones after a mistake`() throws {
        let identity = try folder.identity("server", revoked: nil)
        let first = identity.certificate
        #expect(try identity.reload() == false, "nothing has changed")
        try folder.make("server")
        #expect(try identity.reload())
        let second = identity.certificate
        #expect(second.serial != first.serial)
        try folder.write("server.crt", "-----BEGIN CERTIFICATE-----\nAAAA\n")
        #expect(throws: TLSError.noCertificate(path: folder.file("server.crt"))) {
            try identity.reload()
        }
        #expect(identity.certificate == second)
        try folder.make("server", days: -9 ... -2)
        #expect(throws: TLSError.notValidNow(path: folder.file("server.crt"))) {
            try identity.reload()
        }
        #expect(identity.certificate == second)
    }

    @Test(arguments: [-1...7, -9 ... -2] as [ClosedRange<Int64>])
    func `a daemon takes no certificate that its authorities did not sign`(
        days: ClosedRange<Int64>
    ) throws {
        try folder.make("server", days: days)
        let files = folder.files("server")
        let daemon = try TLSIdentity(files, uri: "martlet://broker/1")
        let (server, first) = (try TLSIdentity(files), daemon.certificate)
        let other = try CertificateFolder().authority
        try folder.make("server", by: other)
        let error = TLSError.notVouchedFor(
            path: files.certificate,
            authorities: folder.file("ca.crt")
        )
        #expect(throws: error) { try daemon.reload() }
        #expect(daemon.certificate == first)
        #expect(try server.reload(), "clients may have another authority than their server")
    }

    @Test func `a reload warns of other names, purposes and authorities`() throws {
        let identity = try folder.identity("server")
        var said = ""
        try folder.make("server")
        _ = try identity.reload { said += $0 }
        #expect(said.isEmpty)
        let validity = Validity(now: Int64(Date().timeIntervalSince1970), days: 1)
        let made = try CertificateFolder().authority.issue(
            .init(commonName: "b", hosts: ["127.0.0.1"], validity: validity, uses: [.client])
        )
        try folder.write("server.crt", made.certificate.pem)
        try folder.write("server.key", made.key.pem)
        _ = try identity.reload { said += $0 }
        #expect(said.contains("for b1.example; its purposes lack serverAuth; another authority"))
        #expect(identity.certificate.commonName == "b")
    }

    @Test func `an authority on the list of revoked ones is named`() throws {
        try folder.write("revoked", "abc")
        let identity = try folder.identity("server", revoked: "revoked")
        #expect(identity.doubts.isEmpty)
        try folder.write("revoked", "abc\n" + folder.authority.certificate.serial)
        var said = ""
        _ = try identity.reload { said += $0 }
        #expect(said.contains("the authority CN=Test authority"))
        #expect(identity.doubts == [said])
    }

    @Test(arguments: [("", "abc and 1 more"), ("abc\nde", "def")])
    func `a reload warns of a list of revoked ones that was cut short`(
        rest: String,
        lost: String
    ) throws {
        try folder.write("revoked", "abc\ndef\n")
        let identity = try folder.identity("server", revoked: "revoked")
        try folder.write("revoked", rest)
        var said = ""
        _ = try identity.reload { said += $0 }
        #expect(said.contains("no longer lists \(lost):"))
    }

    @Test func `a daemon changes to a new authority step by step`() throws {
        let daemon = try TLSIdentity(folder.files("server"), uri: "martlet://broker/1")
        let new = try CertificateFolder().authority
        try folder.write("ca.crt", new.certificate.pem)
        #expect(throws: TLSError.self, "too early") { try daemon.reload() }
        try folder.write("ca.crt", folder.authority.certificate.pem + new.certificate.pem)
        #expect(try daemon.reload())
        try folder.make("server", by: new)
        #expect(try daemon.reload())
        try folder.write("ca.crt", new.certificate.pem)
        #expect(try daemon.reload())
    }

    @Test func `a certificate that has expired is no reason not to start`() throws {
        try folder.make("server", days: -9 ... -2)
        let identity = try folder.identity("server")
        let now = Int(Date().timeIntervalSince1970)
        #expect(!identity.certificate.isValid(at: now))
        try folder.make("server", days: -8 ... -1)
        #expect(try identity.reload(), "it is no worse than the one before")
    }

    @Test func `a summary says what openssl says`() throws {
        let made = try folder.make("server").certificate
        let summary = try CertificateSummary.read(folder.file("server.crt"))
        #expect(summary.subject == "CN=server")
        #expect(summary.issuer == "CN=Test authority")
        #expect(summary.serial == String(made.serial.drop { $0 == "0" }))
        #expect(summary.notAfter == Int(made.validity.notAfter))
        #expect(summary.notBefore == Int(made.validity.notBefore))
    }

    @Test func `a certificate is for the names in it, and for no others`() throws {
        try folder.make("server")
        var summary = try CertificateSummary.read(folder.file("server.crt"))
        summary.sanDNS = ["b1.example", "*.inside.example"]
        for host in ["b1.example", "B1.Example.", "b2.inside.example"] {
            #expect(summary.isFor(host: host), "\(host)")
        }
        for host in ["b2.example", "inside.example", "a.b.inside.example", ".inside.example", ""] {
            #expect(!summary.isFor(host: host), "\(host)")
        }
    }

    @Test func `no serial number is lost in what stands beside it`() throws {
        let pairs = String(repeating: "41 ", count: 16)
        #expect(SerialNumber.read(pairs.utf8).isValid)
        for line in ["4141 5252", "4141 ada", "4141\t20270105", pairs + pairs] {
            #expect(!SerialNumber.read(line.utf8).isValid, "\(line)")
        }
        try folder.write("list", "0A 1b 2C\nserial = 00FF\n4141 # one\r5252 # another\r")
        #expect(try SerialNumber.list(folder.file("list")) == ["a1b2c", "ff", "4141", "5252"])
    }

    @Test func `serial numbers are read as people write them`() throws {
        try folder.write(
            "list",
            "\n# a comment\n0A:1b:2C\r\nserial=00FF # lost\n  0x12  \n0\n"
        )
        #expect(try SerialNumber.list(folder.file("list")) == ["a1b2c", "ff", "12", "0"])
        let file = SerialNumber.read("0A1b.crt".utf8)
        #expect(file.serial == "a1b" && !file.isValid)
        try folder.write("list", "12\nno number\n")
        #expect(throws: TLSError.noSerialNumber(path: folder.file("list"), line: 2)) {
            try SerialNumber.list(folder.file("list"))
        }
    }
}

/// Names as Kafka writes them.
@Suite struct DistinguishedNameTests {
    private func der(_ tag: UInt8, _ content: [UInt8]) -> [UInt8] {
        content.count < 128
            ? [tag, UInt8(content.count)] + content
            : [tag, 0x82, UInt8(content.count >> 8), UInt8(content.count & 255)] + content
    }

    private func attribute(_ type: [UInt8], _ text: String, tag: UInt8 = 0x0C) -> [UInt8] {
        der(0x30, der(0x06, type) + der(tag, Array(text.utf8)))
    }

    private func name(_ attributes: [[UInt8]]...) -> DistinguishedName? {
        DistinguishedName(attributes.flatMap { der(0x31, $0.flatMap(\.self)) }[...])
    }

    private let commonName: [UInt8] = [0x55, 4, 3]
    private let unit: [UInt8] = [0x55, 4, 11]
    private let organization: [UInt8] = [0x55, 4, 10]

    @Test func `the most special part comes first`() {
        let found = name(
            [attribute(organization, "Example")],
            [attribute(unit, "payments")],
            [attribute(commonName, "alice")]
        )
        #expect(found?.text == "CN=alice,OU=payments,O=Example")
        #expect(found?.commonName == "alice")
        let joined = name([attribute(commonName, "alice"), attribute(unit, "a")])
        #expect(joined?.text == "CN=alice+OU=a")
        #expect(joined?.commonName == "alice")
        let two = name([attribute(commonName, "bob"), attribute(commonName, "admin")])
        #expect(two?.text == "CN=bob+CN=admin")
        #expect(two?.commonName == nil && two?.isReadable == false)
        #expect(name()?.text == "")
        #expect(name()?.commonName == nil)
    }

    @Test func `nobody gets another's name by writing it into a part of their own`() {
        let found = name([attribute(organization, "x,CN=admin")], [attribute(commonName, " a\0 ")])
        #expect(found?.text == #"CN=\ a\00\ ,O=x\,CN\=admin"#)
        // An e-mail address has no short name in RFC 2253.
        let mail: [UInt8] = [0x2A, 0x86, 0x48, 0x86, 0xF7, 0x0D, 1, 9, 1]
        let rare = name([attribute(mail, "a", tag: 0x16)])
        #expect(rare?.text == "1.2.840.113549.1.9.1=#160161")
        #expect(rare?.isReadable == true)
        let wide = der(0x30, der(0x06, commonName) + der(0x1E, [0, 0x61, 0, 0xE9]))
        #expect(name([wide])?.text == "CN=aé")
    }

    @Test(arguments: [0x0C, 0x13, 0x16, 0x1C, 0x1E] as [UInt8])
    func `bytes that are no text name no user, and stay different`(tag: UInt8) {
        let one = der(0x30, der(0x06, commonName) + der(tag, [0xD8, 0xD8]))
        let other = der(0x30, der(0x06, commonName) + der(tag, [0xD9, 0xD9]))
        #expect(name([one])?.text.hasPrefix("2.5.4.3=#") == true)
        #expect(name([one])?.text != name([other])?.text)
        #expect(name([one])?.commonName == nil)
        #expect(name([one])?.isReadable == false)
        #expect(name([attribute(commonName, "admin")], [one])?.commonName == nil)
    }

    @Test func `damaged bytes are no name, and end nothing`() {
        let whole = der(0x31, attribute(commonName, String(repeating: "n", count: 300)))
        #expect(DistinguishedName(whole[...])?.commonName?.count == 300)
        for length in 1..<whole.count {
            #expect(DistinguishedName(whole[..<length]) == nil, "cut at \(length)")
        }
        for place in whole.indices {
            for value in [0, 0x7F, 0x80, 0x84, 0xFF] as [UInt8] {
                var damaged = whole
                damaged[place] = value
                _ = DistinguishedName(damaged[...])
            }
        }
    }
}
