import Cryptography
import FoundationEssentials
import Metadata
public import Model

/// Which tokens (JWT) are believed.
///
/// - Source: RFC 7519 and RFC 8725.
public struct TokenRules: Equatable, Sendable {
    /// Who issues them.
    public var issuer: String
    /// For whom they must be.
    public var audience: String
    /// The claim that names the user; `sub` is usual.
    public var principalClaim: String
    /// The issuer's keys.
    public var keys: TokenKeys

    /// By how much clocks may differ, in seconds.
    static let leeway = 30.0

    /// Describes the rules.
    public init(issuer: String, audience: String, principalClaim: String, keys: TokenKeys) {
        self.issuer = issuer
        self.audience = audience
        self.principalClaim = principalClaim
        self.keys = keys
    }

    /// What a token says.
    public struct Holder: Equatable, Sendable {
        /// Who has it.
        public var principal: Principal
        /// Until when it is believed, in seconds since 1970, leeway included.
        public var end: Double
    }

    private struct Header: Decodable {
        var alg: String
        var kid: String?
        var crit: [String]?
    }

    /// Judges a token; takes a part of a millisecond.
    ///
    /// - Parameter now: the time, in seconds since 1970.
    public func judge(_ token: String, at now: Double) throws(TokenError) -> Holder {
        // Other text may take a second for each comparison: see `JSONNames`.
        guard token.utf8.allSatisfy({ $0 < 0x80 }) else { throw .malformed("it is not ASCII") }
        let parts = token.split(separator: ".", omittingEmptySubsequences: false)
        guard parts.count == 3 else { throw .malformed("it has no three parts") }
        let header = try Self.decode(Header.self, parts[0], "header")
        guard header.crit == nil else { throw .malformed("it has critical extensions") }
        guard let signature = Base64.url.decode(parts[2]) else {
            throw .malformed("its signature is no Base64")
        }
        let signed = Array(token.utf8.prefix(parts[0].utf8.count + 1 + parts[1].utf8.count))
        guard try candidates(header).contains(where: { $0.verifies(signature, of: signed) }) else {
            throw .signature
        }
        return try holder(try Self.decode(TokenClaims.self, parts[1], "claims"), at: now)
    }

    /// The user that a token names; it checks nothing, so it is only for one that was believed.
    public static func user(ofBelieved token: String, claim: String) -> String? {
        let parts = token.utf8.split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false)
        guard parts.count == 3,
            let claims = try? decode(TokenClaims.self, Substring(parts[1]), "claims")
        else { return nil }
        return claims[claim]?.first
    }

    /// The keys that may have signed a token: the algorithm is the key's, whatever the token says.
    private func candidates(_ header: Header) throws(TokenError) -> [PublicKey] {
        // A stranger's texts are compared as bytes, which never takes long.
        guard ["RS256", "ES256"].contains(where: { $0.utf8.elementsEqual(header.alg.utf8) }) else {
            // It comes to the journal.
            let isName = header.alg.utf8.allSatisfy { (33...126).contains($0) }
            throw .algorithm(isName ? String(header.alg.prefix(32)) : "something else")
        }
        return keys.keys.filter { key in
            if let name = header.kid, let own = key.name, !name.utf8.elementsEqual(own.utf8) {
                return false
            }
            switch key.key {
            case .rsa: return header.alg == "RS256"
            case .p256: return header.alg == "ES256"
            }
        }.map(\.key)
    }

    private func holder(_ claims: TokenClaims, at now: Double) throws(TokenError) -> Holder {
        guard claims["iss"] == [issuer] else { throw .claim("is not from \(issuer)") }
        guard claims["aud"]?.contains(audience) == true else {
            throw .claim("is not for \(audience)")
        }
        guard let end = claims.time("exp") else { throw .claim("has no end (exp)") }
        guard now < end + Self.leeway else { throw .claim("has expired") }
        if claims.names.contains("nbf") {
            guard let start = claims.time("nbf"), start - Self.leeway <= now else {
                throw .claim("is not valid yet")
            }
        }
        guard let names = claims[principalClaim], names.count == 1 else {
            throw .claim("names no user (\(principalClaim))")
        }
        if let refusal = User.refusal(ofName: names[0]) { throw .claim("is of nobody: \(refusal)") }
        let principal = Principal(names[0])
        guard principal.canBeReadBack else {
            throw .claim("is of nobody: the name begins with a combining mark, or has too many")
        }
        return Holder(principal: principal, end: end + Self.leeway)
    }

    private static func decode<Value: Decodable>(
        _ type: Value.Type,
        _ part: Substring,
        _ name: String
    ) throws(TokenError) -> Value {
        guard let bytes = Base64.url.decode(part) else {
            throw .malformed("its \(name) is no Base64")
        }
        // Anybody can send a header; claims are read only once the signature is right.
        guard type != Header.self || JSONNames.areShort(in: bytes) else {
            throw .malformed("its \(name) has a name of more than \(JSONNames.bytesMax) bytes")
        }
        let read: TokenPart<Value>
        do {
            try bytes.withUnsafeBytes { try JSONNesting.validate($0) }
            read = try JSONDecoder().decode(TokenPart<Value>.self, from: Data(bytes))
        } catch {
            throw .malformed("its \(name) is no JSON of a token")
        }
        // The decoder keeps the first of two equal names, where the issuer may have read the last.
        guard read.nameCount == JSONNames.count(in: bytes) else {
            throw .malformed("a name stands twice in its \(name)")
        }
        return read.value
    }
}

/// Any name in the header or the claims of a token.
private struct FieldName: CodingKey {
    var stringValue: String
    var intValue: Int? { nil }

    init(stringValue: String) { self.stringValue = stringValue }
    init?(intValue: Int) { nil }
}

/// The header or the claims of a token.
private struct TokenPart<Value: Decodable>: Decodable {
    /// How many names the decoder can tell apart.
    let nameCount: Int
    let value: Value

    init(from decoder: any Decoder) throws {
        let names = try decoder.container(keyedBy: FieldName.self).allKeys
        nameCount = Set(names.map { $0.stringValue }).count
        value = try Value(from: decoder)
    }
}

/// The claims of a token that are texts, lists of texts or numbers; others mean nothing here.
private struct TokenClaims: Decodable {
    private var texts: [String: [String]] = [:]
    private var numbers: [String: Double] = [:]
    /// The names of all claims.
    private(set) var names: Set<String> = []

    init(from decoder: any Decoder) throws {
        let fields = try decoder.container(keyedBy: FieldName.self)
        for key in fields.allKeys {
            let name = key.stringValue
            names.insert(name)
            if let text = try? fields.decode(String.self, forKey: key) {
                texts[name] = [text]
            } else if let list = try? fields.decode([String].self, forKey: key) {
                texts[name] = list
            } else if let number = try? fields.decode(Double.self, forKey: key) {
                numbers[name] = number
            }
        }
    }

    /// The texts of a claim.
    subscript(name: String) -> [String]? { texts[name] }

    /// The time of a claim, in seconds since 1970.
    func time(_ name: String) -> Double? {
        numbers[name].flatMap { $0.isFinite && abs($0) < 1e12 ? $0 : nil }
    }
}
