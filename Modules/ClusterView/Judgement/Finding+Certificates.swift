import JournalHistory
public import KafkaClient
import Wording

extension Finding {
    /// As for `martlet cert status` and the journal.
    private static let warningDays: Int64 = 30

    /// Says first which brokers only seem to be away, so that nobody gives their data up.
    ///
    /// - Parameter tlsProblems: why no TLS comes about, by broker.
    public static func correcting(_ all: [Finding], tlsProblems: [Int32: String]) -> [Finding] {
        let running = tlsProblems.sorted { $0.key < $1.key }.map { broker, reason in
            Finding(
                what: "Broker \(broker) is reached, but TLS with it fails: \(reason).",
                advice: "Look at its certificates (martlet cert status), install right ones and "
                    + "reload it. Until then its copies count as missing, and partitions that it "
                    + "leads as without a leader: do not recover them, and do not replace it."
            )
        }
        let others = all.filter { finding in
            !tlsProblems.keys.contains { finding.problem == .brokerAway($0) }
        }
        return running + others
    }

    /// Names the certificate that ends next, if that is soon.
    ///
    /// Of those that have ended, the daemons tell by themselves.
    /// - Parameter now: seconds since 1970.
    public static func endingCertificates(of all: [DaemonCertificates], now: Int64) -> [Finding] {
        let soon = now..<now + warningDays * 86_400
        let ending = all.flatMap { daemon in
            daemon.certificates.filter { soon.contains($0.notAfter) }.map { (daemon, $0) }
        }
        guard let (daemon, first) = ending.min(by: { $0.1.notAfter < $1.1.notAfter }) else {
            return []
        }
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
