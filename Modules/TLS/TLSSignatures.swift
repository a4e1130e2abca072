import NIOSSL

/// How the other side of a handshake may prove that it has its key.
///
/// The library's own list lacks P-521 and Ed25519, although it loads such keys and signs with them.
/// A daemon that got one would be refused by all others.
public enum TLSSignatures {
    static let accepted: [SignatureAlgorithm] = [
        .ecdsaSecp256R1Sha256, .rsaPssRsaeSha256, .rsaPkcs1Sha256, .ecdsaSecp384R1Sha384,
        .rsaPssRsaeSha384, .rsaPkcs1Sha384, .ecdsaSecp521R1Sha512, .ed25519, .rsaPssRsaeSha512,
        .rsaPkcs1Sha512, .rsaPkcs1Sha1,
    ]

    /// Their numbers in RFC 8446, 4.2.3.
    public static var numbers: [UInt16] { accepted.map(\.rawValue) }
}
