public import KafkaClient
import Wording

extension Finding {
    /// As for `martlet cert status` and the journal.
    private static let warningDays: Int64 = 30

    /// Names the certificate that ends next, if that is soon.
    ///
    /// Of those that have ended, the daemons tell by themselves.
    /// - Parameter now: seconds since 1970.
    public static func endingCertificates(of all: [DaemonCertificates], now: Int64) -> [Finding] {
        let soon = now..<now + warningDays * 86_400
        let ending = all.flatMap { daemon in
            daemon.certificates.filter { soon.contains($0.notAfter) }.map { (daemon, $0) }
        }
        // No renewal helps a certificate that ends with its authority, so that is named first.
        let end = ending.map { $0.1.notAfter }.min()
        let next = ending.filter { $0.1.notAfter == end }
        let authority = next.first { $0.1.purpose.hasSuffix("_ca") }
        guard let (daemon, first) = authority ?? next.first else { return [] }
        let owner = "\(daemon.isController ? "controller" : "broker") \(daemon.id)"
        let days = Int((first.notAfter - now) / 86_400)
        let left = days == 0 ? "less than a day" : Words.count(days, "day")
        let more = ending.count > 1 ? ", and others within \(warningDays) days" : ""
        let renewal =
            first.purpose.hasSuffix("_ca")
            ? "Change to a new authority, and take the old one out"
            : "Make new ones (martlet cert renew), install them (martlet cert install) and reload"
        return [
            Finding(
                what: "The \(first.purpose) certificate of \(owner) ends in \(left)\(more).",
                advice: "martlet cert status shows all. \(renewal); see martlet-security(7)."
            )
        ]
    }
}
