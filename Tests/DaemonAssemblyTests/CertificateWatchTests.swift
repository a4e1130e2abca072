import Certificates
import Foundation
import LogCapture
import Logging
import TLS
import Telemetry
import Testing

@testable import DaemonAssembly

@Suite final class CertificateWatchTests {
    private let folder = FileManager.default.temporaryDirectory
        .appendingPathComponent("martlet-watch-\(UUID().uuidString)")
    private let now = Int64(Date().timeIntervalSince1970)
    private let log = LogCapture()
    private let metrics = MetricsRegistry()

    init() throws {
        try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
    }

    deinit { try? FileManager.default.removeItem(at: folder) }

    private func path(_ name: String) -> String { folder.appendingPathComponent(name).path }

    /// Makes an authority that is valid for 100 days, and a certificate for fewer.
    private func make(days: Int) throws {
        let authority = try CertificateAuthority(
            name: "Example",
            validity: Validity(now: now, days: 100)
        )
        let made = try authority.issue(
            CertificateTemplate(commonName: "b1", validity: Validity(now: now, days: days))
        )
        for (name, text) in [
            ("ca", authority.certificate.pem), ("crt", made.certificate.pem), ("key", made.key.pem),
        ] {
            try Data(text.utf8).write(to: folder.appendingPathComponent(name))
        }
    }

    private func identity() throws -> TLSIdentity {
        try TLSIdentity(
            TLSFiles(certificate: path("crt"), key: path("key"), authorities: path("ca"))
        )
    }

    @Test func `an end is announced 30, 7 and 1 days before, and daily afterwards`() throws {
        try make(days: 60)
        let watch = CertificateWatch(logger: log.logger, metrics: metrics)
        #expect(watch.daysLeft == nil)
        watch.add("server", try identity())
        #expect([59, 60].contains(watch.daysLeft), "a second may have passed")
        var lines: [Int: [String]] = [:]
        for hour in 0..<(63 * 24) {
            let before = log.texts.count
            watch.look(at: Int(now) + hour * 3_600 + 60)
            let new = log.texts.dropFirst(before)
            if !new.isEmpty { lines[hour / 24, default: []] += new }
        }
        #expect(lines.keys.sorted() == [30, 53, 59, 60, 61, 62])
        #expect(lines.values.allSatisfy { $0.count == 1 })
        #expect(lines[30] == ["The server certificate expires in 29 days: CN=b1"])
        #expect(lines[61] == ["The server certificate has expired 1 day ago: CN=b1"])
        let text = metrics.prometheusText()
        #expect(text.contains("martlet_certificate_expiry_seconds{certificate=\"server\"} 51"))
        #expect(text.contains("martlet_certificate_expiry_seconds{certificate=\"server_ca\"} 86"))
    }

    @Test func `a reload takes new files, and names a broken one`() throws {
        try make(days: 60)
        let watch = CertificateWatch(logger: log.logger, metrics: metrics)
        let identity = try identity()
        watch.add("server", identity)
        #expect(watch.reload() == [])
        try make(days: 61)
        #expect(watch.reload() == ["server"])
        let serial = identity.certificate.serial
        #expect(log.last("New connections are shown")?.text.hasSuffix(serial) == true)
        try Data("nothing".utf8).write(to: folder.appendingPathComponent("crt"))
        #expect(watch.reload() == [])
        #expect(identity.certificate.serial == serial)
        let line = log.last("The server certificate stays as it was: ")
        #expect(line?.text.contains("\(path("crt")) holds no certificate") == true)
        #expect(line?.level == .error)
    }

    @Test func `a new authority is not called a new certificate`() throws {
        try make(days: 60)
        let watch = CertificateWatch(logger: log.logger, metrics: metrics)
        watch.add("server", try identity())
        let other = try CertificateAuthority(name: "Other", validity: Validity(now: now, days: 100))
        try Data(other.certificate.pem.utf8).write(to: folder.appendingPathComponent("ca"))
        #expect(watch.reload() == ["server"])
        #expect(log.last("New connections")?.text.hasSuffix("certificate is the same") == true)
    }

    @Test func `a peer certificate is said to end with its authority`() throws {
        try make(days: 200)
        let files = TLSFiles(certificate: path("crt"), key: path("key"), authorities: path("ca"))
        let watch = CertificateWatch(logger: log.logger, metrics: metrics)
        watch.add("peer", try TLSIdentity(files, uri: "martlet://broker/1"))
        watch.look(at: Int(now) + 101 * 86_400)
        let line = log.last("The peer certificate has expired 1 day ago")
        #expect(line?.text.hasSuffix("CN=b1 (ends with its authority Example)") == true)
    }
}
