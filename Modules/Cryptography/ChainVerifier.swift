import COpenSSL

/// Finds the way from a certificate to a root authority, and checks it as TLS demands (RFC 5280).
///
/// The names of hosts are left to the caller. Certificates are in DER form.
///
/// - Thread: any.
public final class ChainVerifier: Sendable {
    /// What has come of a check.
    public enum Verdict: Equatable, Sendable {
        /// All is right; with the serial numbers of the authorities below the root.
        ///
        /// `until` is the earliest end of an authority, the root included, in seconds since 1970.
        case trusted(intermediates: [[UInt8]], until: Int)
        /// A key or a signature is weaker than RSA with 2048 bits.
        case weak
        /// An authority above the certificate is out of date.
        case authorityExpired
        /// Anything else is wrong.
        case untrusted
    }

    /// No more certificates are read of what a stranger shows, since each takes time.
    private static let shownMax = 10

    /// Filled once; libcrypto locks it by itself.
    nonisolated(unsafe) private let store: OpaquePointer? = X509_STORE_new()

    /// Takes the authorities that are believed; one that cannot be read vouches for nobody.
    public init(authorities: [[UInt8]]) {
        defer { ERR_clear_error() }
        guard let store else { return }
        for authority in authorities.compactMap(Self.read) {
            X509_STORE_add_cert(store, authority)
            X509_free(authority)
        }
    }

    deinit { X509_STORE_free(store) }

    /// Checks what a server or a client has shown, its own certificate first.
    public func verify(_ shown: [[UInt8]], isServer: Bool) -> Verdict {
        let wanted = shown.prefix(Self.shownMax)
        let certificates = wanted.compactMap(Self.read)
        let (context, others) = (X509_STORE_CTX_new(), OPENSSL_sk_new_null())
        defer {
            X509_STORE_CTX_free(context)
            OPENSSL_sk_free(others)
            for certificate in certificates { X509_free(certificate) }
            ERR_clear_error()
        }
        guard let store, let context, let others, let own = certificates.first,
            certificates.count == wanted.count,
            certificates.allSatisfy({ OPENSSL_sk_push(others, UnsafeRawPointer($0)) > 0 }),
            X509_STORE_CTX_init(context, store, own, others) == 1,
            X509_STORE_CTX_set_default(context, isServer ? "ssl_server" : "ssl_client") == 1,
            let rules = X509_STORE_CTX_get0_param(context),
            X509_VERIFY_PARAM_add0_policy(rules, OBJ_nid2obj(NID_any_policy)) > 0,
            X509_VERIFY_PARAM_set_flags(rules, UInt(X509_V_FLAG_POLICY_CHECK)) == 1
        else { return .untrusted }
        X509_VERIFY_PARAM_set_auth_level(rules, 2)
        guard X509_verify_cert(context) == 1, let chain = X509_STORE_CTX_get0_chain(context) else {
            if X509_STORE_CTX_get_error(context) == X509_V_ERR_CERT_HAS_EXPIRED,
                X509_STORE_CTX_get_error_depth(context) > 0
            {
                return .authorityExpired
            }
            let weak = [
                X509_V_ERR_EE_KEY_TOO_SMALL, X509_V_ERR_CA_KEY_TOO_SMALL, X509_V_ERR_CA_MD_TOO_WEAK,
            ]
            return weak.contains(X509_STORE_CTX_get_error(context)) ? .weak : .untrusted
        }
        let serials = (0..<OPENSSL_sk_num(chain)).dropFirst().dropLast().map { place in
            let serial = X509_get0_serialNumber(OpaquePointer(OPENSSL_sk_value(chain, place)))
            let count = Int(ASN1_STRING_length(serial))
            return Array(UnsafeBufferPointer(start: ASN1_STRING_get0_data(serial), count: count))
        }
        let ends = (0..<OPENSSL_sk_num(chain)).dropFirst().map { place in
            Self.end(of: OpaquePointer(OPENSSL_sk_value(chain, place)))
        }
        return .trusted(intermediates: serials, until: ends.min() ?? .max)
    }

    /// When a certificate ends, in seconds since 1970; 0 if that cannot be read.
    private static func end(of certificate: OpaquePointer?) -> Int {
        var parts = tm()
        return ASN1_TIME_to_tm(X509_get0_notAfter(certificate), &parts) == 1 ? timegm(&parts) : 0
    }

    /// A new object for libcrypto, which the caller frees with `X509_free`.
    private static func read(_ bytes: [UInt8]) -> OpaquePointer? {
        bytes.withUnsafeBufferPointer { bytes in
            var start = bytes.baseAddress
            return bytes.isEmpty ? nil : d2i_X509(nil, &start, bytes.count)
        }
    }
}
