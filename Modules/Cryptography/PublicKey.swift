import COpenSSL

/// A public key that signatures are checked with.
///
/// - Thread: any.
public enum PublicKey: Equatable, Sendable {
    /// RSA with PKCS #1 v1.5 padding and SHA-256: RS256 of RFC 7518.
    ///
    /// Both numbers are big-endian, without a sign.
    case rsa(modulus: [UInt8], exponent: [UInt8])
    /// ECDSA on the curve P-256 with SHA-256: ES256 of RFC 7518.
    ///
    /// The coordinates of its point are 32 bytes each.
    case p256(x: [UInt8], y: [UInt8])

    /// Whether libcrypto can use the key, and whether it is of a length that is held to be safe:
    /// RSA from 2,048 to 16,384 bits.
    public var isUsable: Bool { withKey { _ in true } ?? false }

    /// Whether the owner of the key has signed the message.
    ///
    /// - Parameter signature: as in a JWT: for ECDSA the two numbers, 32 bytes each.
    public func verifies(_ signature: [UInt8], of message: [UInt8]) -> Bool {
        guard let signature = encoded(signature) else { return false }
        return withKey { key in
            guard let context = EVP_MD_CTX_new() else { return false }
            defer { EVP_MD_CTX_free(context) }
            guard EVP_DigestVerifyInit(context, nil, EVP_sha256(), nil, key) == 1 else {
                return false
            }
            return EVP_DigestVerify(
                context,
                signature,
                signature.count,
                message,
                message.count
            ) == 1
        } ?? false
    }

    /// The signature as libcrypto reads it; nil if it has the wrong length.
    private func encoded(_ signature: [UInt8]) -> [UInt8]? {
        guard case .p256 = self else { return signature }
        guard signature.count == 64, let pair = ECDSA_SIG_new() else { return nil }
        defer { ECDSA_SIG_free(pair) }
        let r = BN_bin2bn(signature, 32, nil)
        let s = BN_bin2bn(Array(signature[32...]), 32, nil)
        guard r != nil, s != nil, ECDSA_SIG_set0(pair, r, s) == 1 else {
            BN_free(r)
            BN_free(s)
            return nil
        }
        let length = i2d_ECDSA_SIG(pair, nil)
        guard length > 0 else { return nil }
        return Array(unsafeUninitializedCapacity: Int(length)) { buffer, count in
            var end = buffer.baseAddress
            count = max(0, Int(i2d_ECDSA_SIG(pair, &end)))
        }
    }

    /// Makes libcrypto's form of the key for one call; nil if it refuses the key.
    private func withKey<Result>(_ body: (OpaquePointer) -> Result) -> Result? {
        // What goes wrong stays in a queue of the thread, where others would take it for theirs.
        defer { ERR_clear_error() }
        guard let builder = OSSL_PARAM_BLD_new() else { return nil }
        defer { OSSL_PARAM_BLD_free(builder) }
        // The builder keeps the pointer to a name. That of a `String` holds for one call only.
        func name(_ text: StaticString) -> UnsafePointer<CChar> {
            UnsafeRawPointer(text.utf8Start).assumingMemoryBound(to: CChar.self)
        }
        switch self {
        case .rsa(let modulus, let exponent):
            let bits = modulus.drop { $0 == 0 }.count * 8
            guard (2048...16_384).contains(bits), (1...8).contains(exponent.count) else {
                return nil
            }
            let n = BN_bin2bn(modulus, Int32(modulus.count), nil)
            let e = BN_bin2bn(exponent, Int32(exponent.count), nil)
            defer {
                BN_free(n)
                BN_free(e)
            }
            guard n != nil, e != nil, BN_is_odd(n) == 1, BN_is_odd(e) == 1, BN_is_one(e) == 0,
                OSSL_PARAM_BLD_push_BN(builder, name("n"), n) == 1,
                OSSL_PARAM_BLD_push_BN(builder, name("e"), e) == 1
            else { return nil }
            return Self.withKey("RSA", of: builder, body)
        case .p256(let x, let y):
            guard x.count == 32, y.count == 32 else { return nil }
            // 4 stands before a point whose two coordinates are given.
            let point = [4] + x + y
            // The builder keeps both pointers until the key is made.
            return "prime256v1".withCString { group in
                point.withUnsafeBytes { point in
                    guard OSSL_PARAM_BLD_push_utf8_string(builder, name("group"), group, 0) == 1,
                        OSSL_PARAM_BLD_push_octet_string(
                            builder,
                            name("pub"),
                            point.baseAddress,
                            point.count
                        ) == 1
                    else { return nil }
                    return Self.withKey("EC", of: builder, body)
                }
            }
        }
    }

    private static func withKey<Result>(
        _ type: String,
        of builder: OpaquePointer,
        _ body: (OpaquePointer) -> Result
    ) -> Result? {
        guard let parameters = OSSL_PARAM_BLD_to_param(builder) else { return nil }
        defer { OSSL_PARAM_free(parameters) }
        guard let context = EVP_PKEY_CTX_new_from_name(nil, type, nil) else { return nil }
        defer { EVP_PKEY_CTX_free(context) }
        var key: OpaquePointer?
        defer { EVP_PKEY_free(key) }
        // A public key with its parameters: EVP_PKEY_PUBLIC_KEY, a macro that Swift does not see.
        let publicKey: Int32 = 0x86
        guard EVP_PKEY_fromdata_init(context) == 1,
            EVP_PKEY_fromdata(context, &key, publicKey, parameters) == 1, let key
        else { return nil }
        return body(key)
    }
}
