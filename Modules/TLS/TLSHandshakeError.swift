import NIOSSL

/// Why a connection did not come to speak TLS.
public struct TLSHandshakeError: Error, Hashable, Sendable, CustomStringConvertible {
    /// The kinds of failures; the raw value is the label of the metrics.
    public enum Reason: String, CaseIterable, Sendable {
        /// The other side was too slow.
        case timeout
        /// The other side has closed the connection.
        case closed
        /// The other side does not speak TLS.
        case noTLS = "no_tls"
        /// The two sides have no version or encryption in common.
        case version
        /// The other side showed no certificate.
        case certificateMissing = "certificate_missing"
        /// The other side's certificate is out of date.
        case certificateExpired = "certificate_expired"
        /// The other side's certificate is not valid yet.
        case certificateNotYetValid = "certificate_not_yet_valid"
        /// No authority that is believed vouches for the other side's certificate.
        case certificateUntrusted = "certificate_untrusted"
        /// The other side's certificate is on the list of refused ones.
        case certificateRevoked = "certificate_revoked"
        /// A key or a signature in the other side's certificates is too easy to break.
        case certificateWeak = "certificate_weak"
        /// The server's certificate is for another name.
        case wrongHost = "wrong_host"
        /// The other side does not accept what it was shown.
        case refusedByPeer = "refused_by_peer"
        /// Anything else.
        case other
    }

    /// The kind of failure.
    public let reason: Reason
    /// What the TLS library says; empty where it adds nothing.
    public let detail: String

    init(_ reason: Reason, detail: String = "") {
        self.reason = reason
        // A stranger chooses the names in it, and they go to the journal.
        let start = String(detail.unicodeScalars.prefix(500))
        self.detail = start.utf8.count < detail.utf8.count ? start + "..." : detail
    }

    /// A sentence without a full stop: `the certificate has expired`.
    public var description: String {
        let sentence =
            switch reason {
            case .timeout: "the other side was too slow"
            case .closed: "the other side closed the connection"
            case .noTLS: "the other side does not speak TLS"
            case .version: "no version or encryption of TLS in common"
            case .certificateMissing: "no certificate was shown"
            case .certificateExpired: "the certificate has expired"
            case .certificateNotYetValid: "the certificate is not valid yet"
            case .certificateUntrusted: "no trusted authority has signed the certificate"
            case .certificateRevoked: "the certificate is on the list of refused ones"
            case .certificateWeak: "a certificate has too short a key or too weak a signature"
            case .wrongHost: "the certificate is for another host"
            case .refusedByPeer: "the other side refuses"
            case .other: "TLS failed"
            }
        return detail.isEmpty ? sentence : "\(sentence) (\(detail))"
    }
}

extension TLSHandshakeError {
    /// Parts of what the library says, and what they mean; the first that fits counts.
    private static let meanings: [(part: String, reason: Reason)] = [
        ("EOF during handshake", .closed), ("reset by peer", .closed), ("roken pipe", .closed),
        ("CERTIFICATE_VERIFY_FAILED", .certificateUntrusted),
        ("PEER_DID_NOT_RETURN_A_CERTIFICATE", .certificateMissing),
        ("HTTP_REQUEST", .noTLS), ("HTTPS_PROXY_REQUEST", .noTLS),
        ("WRONG_VERSION_NUMBER", .noTLS), ("ENCRYPTED_LENGTH_TOO_LONG", .noTLS),
        ("UNSUPPORTED_PROTOCOL", .version), ("NO_SHARED_CIPHER", .version),
        ("NO_SHARED_GROUP", .version), ("PROTOCOL_VERSION", .version),
        ("HANDSHAKE_FAILURE", .version), ("NO_COMMON_SIGNATURE_ALGORITHMS", .version),
        ("ALERT", .refusedByPeer), ("TLSV1_CERTIFICATE", .refusedByPeer),
    ]

    /// Explains an error of the TLS library.
    ///
    /// - Parameters:
    ///   - certificate: the one that the other side has shown, which says why it was refused.
    ///   - now: seconds since 1970.
    init(_ error: any Error, certificate: CertificateSummary?, now: Int) {
        if let error = error as? TLSHandshakeError {
            self = error
            return
        }
        if error is NIOSSLExtraError {
            self = certificate.map(Self.init(wrongHost:)) ?? Self(.wrongHost)
            return
        }
        // Thousands may leave at once, and making the text of an error is slow.
        if error as? NIOSSLError == .handshakeFailed(.sslError([.eofDuringHandshake])) {
            self.init(.closed)
            return
        }
        let text = "\(error)"
        let meaning = Self.meanings.first { text.contains($0.part) }?.reason ?? .other
        switch meaning {
        case .certificateUntrusted:
            // libcrypto refuses a certificate in its last second already.
            if let certificate, certificate.notAfter <= now {
                self.init(.certificateExpired, detail: certificate.subject)
            } else if let certificate, certificate.notBefore > now {
                self.init(.certificateNotYetValid, detail: certificate.subject)
            } else {
                self.init(.certificateUntrusted, detail: certificate?.subject ?? "")
            }
        case .refusedByPeer, .other: self.init(meaning, detail: Self.shortened(text))
        default: self.init(meaning)
        }
    }

    /// Says for which hosts the certificate is.
    init(wrongHost certificate: CertificateSummary) {
        let hosts = (certificate.sanDNS + certificate.sanAddresses).prefix(5)
        self.init(.wrongHost, detail: hosts.joined(separator: ", "))
    }

    /// The library's own words for the reason: `TLSV1_ALERT_UNKNOWN_CA`.
    private static func shortened(_ text: String) -> String {
        let words = text.split { !($0.isASCII && ($0.isUppercase || $0.isNumber || $0 == "_")) }
        return words.first { $0.contains("_") && !$0.hasSuffix("_") }.map(String.init)
            ?? String(text.prefix(100))
    }
}
