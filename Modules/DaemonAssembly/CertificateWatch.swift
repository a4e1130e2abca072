import Glibc
public import InterBrokerProtocol
public import Logging
import Synchronization
public import TLS
public import Telemetry

/// The certificates that a daemon uses: takes new ones at a reload, and says in time that one
/// expires.
///
/// - Thread: any; not an event loop, since files are read.
public final class CertificateWatch: Sendable {
    private struct Watched {
        let name: String
        let identity: TLSIdentity
        /// What was said last of each certificate that expires: see ``notice(of:)``.
        var notices: [String: Int] = [:]
    }

    private let watched = Mutex<[Watched]>([])
    private let logger: Logger

    /// Watches nothing yet.
    public init(logger: Logger, metrics: MetricsRegistry = .process) {
        self.logger = logger
        metrics.observe(.certificateExpiry, each: { [weak self] in self?.samples ?? [] })
    }

    /// Watches a certificate, and the authorities that are believed with it.
    ///
    /// - Parameter name: what its metric is labelled with, such as `server`; the authorities are
    ///   called `NAME_ca`.
    public func add(_ name: String, _ identity: TLSIdentity) {
        for doubt in identity.doubts { LogLines.certificateInDoubt(name, doubt, logger) }
        watched.withLock { $0.append(Watched(name: name, identity: identity)) }
        look()
    }

    /// Reads all files again; those that are wrong are named in the journal, and change nothing.
    ///
    /// - Returns: the names of the certificates whose files have changed.
    public func reload() -> [String] {
        let all = watched.withLock { $0 }
        var changed: [String] = []
        for one in all {
            do throws(TLSError) {
                let warn = { LogLines.certificateInDoubt(one.name, $0, self.logger) }
                let former = one.identity.certificate
                guard try one.identity.reload(warn: warn) else { continue }
                changed.append(one.name)
                if one.identity.certificate == former {
                    LogLines.authoritiesTaken(one.name, logger)
                } else {
                    LogLines.certificateTaken(one.name, one.identity.certificate, logger)
                }
            } catch {
                LogLines.certificateRefused(one.name, error, logger)
            }
        }
        look()
        return changed
    }

    /// Says what expires soon or has expired; to be called each minute.
    ///
    /// - Parameter now: seconds since 1970.
    public func look(at now: Int = time(nil)) {
        let lines = watched.withLock { watched in
            var lines: [(String, CertificateSummary)] = []
            for place in watched.indices {
                for (name, certificate) in Self.certificates(of: watched[place]) {
                    let notice = Self.notice(of: certificate.notAfter - now)
                    if notice != watched[place].notices[name], notice != nil {
                        lines.append((name, certificate))
                    }
                    watched[place].notices[name] = notice
                }
            }
            return lines
        }
        for (name, certificate) in lines {
            LogLines.certificateExpires(name, certificate, at: now, logger)
        }
    }

    /// Which line is due when a certificate is valid for so many seconds: one 30, 7 and 1 days
    /// before its end, and one on each day afterwards.
    static func notice(of seconds: Int) -> Int? {
        let day = 86_400
        if seconds < 0 { return 3 - seconds / day }
        return [30, 7, 1].lastIndex { seconds <= $0 * day }
    }

    /// The own certificate, and the authority that expires first.
    private static func certificates(of one: Watched) -> [(name: String, CertificateSummary)] {
        let authority = one.identity.authorities.min { $0.notAfter < $1.notAfter }
        var own = one.identity.certificate
        if let above = one.identity.limitingAuthority {
            let note = " (ends with its authority \(above.commonName ?? above.subject))"
            own.notAfter = above.notAfter
            own.subject += note
            own.commonName?.append(note)
        }
        return [(one.name, own)] + (authority.map { [("\(one.name)_ca", $0)] } ?? [])
    }

    /// Until the first certificate expires, in days, below 0 afterwards; nil without any.
    public var daysLeft: Int? {
        let ends = watched.withLock { $0 }.flatMap(Self.certificates).map(\.1.notAfter)
        return ends.min().map { Int((Double($0 - time(nil)) / 86_400).rounded(.down)) }
    }

    /// All certificates, as `martlet cert status` is told of them.
    public var reports: [CertificateReport] {
        watched.withLock { $0 }.flatMap(Self.certificates).map { purpose, certificate in
            CertificateReport(
                purpose: purpose,
                name: certificate.commonName ?? certificate.subject,
                issuer: certificate.issuer,
                serial: certificate.serial,
                notAfter: Int64(certificate.notAfter)
            )
        }
    }

    private var samples: [MetricSample] {
        let now = time(nil)
        return watched.withLock { $0 }.flatMap(Self.certificates).map { name, certificate in
            MetricSample(["certificate": name], Double(certificate.notAfter - now))
        }
    }
}
