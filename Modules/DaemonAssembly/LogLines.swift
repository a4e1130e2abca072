import Logging
import Systemd
import TLS

/// The events of what both daemons have in common; text, level and id stand here.
enum LogLines {
    static func certificateTaken(
        _ name: String,
        _ certificate: CertificateSummary,
        _ logger: Logger
    ) {
        logger.notice(
            """
            New connections are shown another \(name) certificate: \(certificate.subject), serial \
            number \(certificate.serial)
            """,
            metadata: fields(name, .certificateTaken)
        )
    }

    static func authoritiesTaken(_ name: String, _ logger: Logger) {
        logger.notice(
            """
            New connections use other authorities, or another list of revoked certificates; the \
            \(name) certificate is the same
            """,
            metadata: fields(name, .certificateTaken)
        )
    }

    static func restartNeeded(for keys: [String], _ logger: Logger) {
        logger.warning("settings: a restart is needed for \(keys.joined(separator: ", "))")
    }

    static func allowListGone(_ logger: Logger) {
        logger.warning(
            """
            settings: peer_allow_list is empty or missing now, so peers may connect from every \
            address. If the file was cut short, mend it and reload
            """
        )
    }

    static func certificateRefused(_ name: String, _ error: TLSError, _ logger: Logger) {
        logger.error(
            "The \(name) certificate stays as it was: \(error)",
            metadata: fields(name, .certificateRefused)
        )
    }

    static func certificateInDoubt(_ name: String, _ sentence: String, _ logger: Logger) {
        logger.warning("\(sentence)", metadata: fields(name, .certificateInDoubt))
    }

    static func memoryLimitLow(_ shortage: String, _ logger: Logger) {
        logger.warning(
            "Under load this daemon may stall or be killed: \(shortage)",
            metadata: ["message-id": "\(MessageID.memoryLimitLow)"]
        )
    }

    static func logLeftOpen(_ logger: Logger) {
        logger.warning(
            """
            The disk is too slow to finish its work in the time of a stop. All that was \
            acknowledged is stored, and the next start does the rest. Look at the disk: dmesg; \
            iostat -x 1
            """
        )
    }

    static func tokenKeysRefused(_ error: any Error, _ logger: Logger) {
        logger.error("The keys that tokens are checked with stay as they were: \(error)")
    }

    /// - Parameter now: seconds since 1970.
    static func certificateExpires(
        _ name: String,
        _ certificate: CertificateSummary,
        at now: Int,
        _ logger: Logger
    ) {
        let seconds = certificate.notAfter - now
        let days = abs(seconds) / 86_400
        let age = days == 1 ? "1 day" : "\(days) days"
        let when = seconds < 0 ? "has expired \(age) ago" : "expires in \(age)"
        logger.log(
            level: seconds < 7 * 86_400 ? .error : .warning,
            "The \(name) certificate \(when): \(certificate.subject)",
            metadata: fields(name, .certificateExpires)
        )
    }

    static func wrongPeerName(_ error: TLSError, _ logger: Logger) {
        logger.error(
            "All daemons that speak TLS refuse this one: \(error)",
            metadata: fields("peer", .certificateOfAnother)
        )
    }

    private static func fields(_ certificate: String, _ event: MessageID) -> Logger.Metadata {
        ["MARTLET_CERTIFICATE": "\(certificate)", "message-id": "\(event)"]
    }
}
