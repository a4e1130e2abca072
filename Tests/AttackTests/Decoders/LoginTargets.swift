import Captures
import Model
import Security

/// What clients send before anybody knows who they are.
extension FuzzTarget {
    /// The messages of a login, and keys of those who issue tokens; the first byte says which.
    static let logins = FuzzTarget("logins") {
        let texts = [
            "n,a=alice,n=alice,r=abc", "\0alice\0secret", "n,,\u{1}auth=Bearer a.b.c\u{1}\u{1}",
            issuerKeys,
        ]
        return texts.enumerated().map { [UInt8($0)] + Array($1.utf8) }
    } _: { bytes in
        let message = Array(bytes.dropFirst())
        switch (bytes.first ?? 0) % 4 {
        case 0:
            if let server = challenge { _ = try? server.finish(message) }
            guard let first = try? ScramClientFirst(message) else { return 0 }
            let server = ScramServer(first, Samples.credential)
            return 1 + first.user.utf8.count + server.firstMessage.count
        case 1:
            guard let login = PlainLogin(message) else { return 0 }
            return 1 + login.user.utf8.count + login.password.utf8.count
        case 2:
            guard let login = BearerLogin(message) else { return 0 }
            if let rules { _ = try? rules.judge(login.token, at: 1_000) }
            return 1 + login.token.utf8.count
        default:
            return (try? TokenKeys(json: message)) == nil ? 0 : 1 + message.count
        }
    }

    /// A server that has asked for a proof.
    private static let challenge = (try? ScramClientFirst(Array("n,,n=u,r=abc".utf8)))
        .map { ScramServer($0, Samples.credential) }

    /// Rules with the keys of the seeds.
    ///
    /// They are not kept: Swift stores the case of a key in spare bits of a pointer, so the
    /// sanitizer would not find that pointer, and report a leak.
    private static var rules: TokenRules? {
        try? TokenRules(
            issuer: "i",
            audience: "a",
            principalClaim: "sub",
            keys: TokenKeys(json: Array(issuerKeys.utf8))
        )
    }

    /// The keys of somebody who issues tokens.
    private static let issuerKeys = """
        {"keys":[{"kty":"EC","crv":"P-256","x":"f83OJ3D2xF1Bg8vub9tLe1gHMzV76e8Tus9uPHvRVEU",\
        "y":"x_FEzRu9m36HLN_tue659LNpXW6pCyStikYjKIWI5a0"}]}
        """
}
