import Cryptography
import Metadata
import Model
import Testing

@testable import Security

/// SCRAM as RFC 5802 and RFC 7677 have it, both sides, and what is refused.
@Suite struct ScramTests {
    private func bytes(_ text: String) -> [UInt8] { Array(text.utf8) }
    private func text(_ bytes: [UInt8]) -> String { String(decoding: bytes, as: UTF8.self) }

    /// The credential of the RFC's example.
    private static func pencil(
        _ mechanism: SaslMechanism = .scramSHA256,
        salt: [UInt8] = [
            0x5b, 0x6d, 0x99, 0x68, 0x9d, 0x12, 0x35, 0x8e, 0xec, 0xa0, 0x4b, 0x14, 0x12, 0x36,
            0xfa, 0x81,
        ],
        iterations: Int = 4_096
    ) -> ScramCredential {
        let salted = ScramCredential.saltedPassword(
            "pencil",
            mechanism,
            salt: salt,
            iterations: iterations
        )
        return ScramCredential(
            mechanism,
            saltedPassword: salted,
            salt: salt,
            iterations: iterations
        )
    }

    @Test func `the example of RFC 7677 is spoken word for word`() throws {
        let nonce = "rOprNGfwEbeRWgbNEkqO"
        var client = ScramClient(.scramSHA256, user: "user", password: "pencil", nonce: nonce)
        #expect(text(client.firstMessage) == "n,,n=user,r=rOprNGfwEbeRWgbNEkqO")
        let first = try ScramClientFirst(client.firstMessage)
        #expect(first.user == "user")
        let server = ScramServer(first, Self.pencil(), nonce: "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0")
        #expect(
            text(server.firstMessage) == """
                r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
                s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096
                """
        )
        let proof = try client.answer(server.firstMessage)
        #expect(
            text(proof) == """
                c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
                p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=
                """
        )
        let answer = try server.finish(proof)
        #expect(text(answer) == "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=")
        try client.verify(answer)
    }

    @Test func `SHA-512 gives what another implementation gives, and names may hold commas`()
        throws
    {
        var client = ScramClient(.scramSHA512, user: "a,b", password: "pencil", nonce: "abc")
        #expect(text(client.firstMessage) == "n,,n=a=2Cb,r=abc")
        let first = try ScramClientFirst(client.firstMessage)
        #expect(first.user == "a,b")
        let credential = Self.pencil(.scramSHA512, salt: Array(0..<16), iterations: 8_192)
        let server = ScramServer(first, credential, nonce: "def")
        let proof = try client.answer(server.firstMessage)
        #expect(
            text(proof) == """
                c=biws,r=abcdef,p=TB2VCKK0LAzRwMmpeyf3pIYp61O1xyl/beHSh4qJ43uZrjMRHkMS9TZGYxvx5n\
                hH5P1oCCXvOftCmzu/Ah+upA==
                """
        )
        let answer = try server.finish(proof)
        #expect(
            text(answer) == """
                v=xj3J9Qni5R+rXUZF7N+QjcEWGT0HzzwUHzfJsqko22A4Iw8kwy3mAAMrk/mwtyT03iqp/HoCWLtOic\
                Ow98Diug==
                """
        )
        try client.verify(answer)
    }

    @Test(arguments: ["a,\u{301}b", "a=\u{301}b", "a\u{600}", "a\u{600},b"])
    func `a name is read as it was sent, whatever stands beside a separator`(name: String) throws {
        let client = ScramClient(.scramSHA256, user: name, password: "pencil", nonce: "abc")
        let first = try ScramClientFirst(client.firstMessage)
        #expect(bytes(first.user) == bytes(name))
        #expect(first.nonce == "abc")
    }

    @Test func `older librdkafka, which sends its own nonce twice, can log in`() throws {
        let server = ScramServer(
            try ScramClientFirst(bytes("n,,n=u,r=abc")),
            Self.pencil(),
            nonce: "def"
        )
        let salted = ScramCredential.saltedPassword(
            "pencil",
            .scramSHA256,
            salt: Self.pencil().salt.bytes,
            iterations: 4_096
        )
        let keys = ScramKeys(.sha256, saltedPassword: salted)
        let last = "c=biws,r=abcabcdef"
        let signature = DigestAlgorithm.sha256.authenticationCode(
            of: bytes("n=u,r=abc,\(text(server.firstMessage)),\(last)"),
            key: keys.storedKey
        )
        let proof = zip(keys.clientKey, signature).map { $0 ^ $1 }
        let message = bytes("\(last),p=\(Base64.standard.encode(proof))")
        #expect(throws: Never.self) { try server.finish(message) }
    }

    @Test func `a wrong password, and a proof from another exchange, are refused`() throws {
        func proof(_ server: ScramServer, _ password: String) throws -> [UInt8] {
            var client = ScramClient(.scramSHA256, user: "u", password: password, nonce: "abc")
            return try client.answer(server.firstMessage)
        }
        let first = try ScramClientFirst(bytes("n,,n=u,r=abc"))
        let (one, other) = (ScramServer(first, Self.pencil()), ScramServer(first, Self.pencil()))
        let right = try proof(one, "pencil")
        _ = try one.finish(right)
        #expect(throws: ScramError.wrongProof) { try one.finish(try proof(one, "pencils")) }
        #expect(throws: ScramError.wrongNonce) { try other.finish(right) }
        // Who knows only the first half of the nonce has seen nothing of this exchange.
        let half = bytes("c=biws,r=abc,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=")
        #expect(throws: ScramError.wrongNonce) { try one.finish(half) }
    }

    @Test(arguments: [
        "", "n", "n,,", "n,,n=u", "n,,r=abc,n=u", "n,,n=u,r=", "n,,n=u,r=a b", "n,,n=u=,r=abc",
        "n,,n=u=2,r=abc", "x,,n=u,r=abc", "p=tls-unique,,n=u,r=abc", "n,a=other,n=u,r=abc",
        "n,,m=x,n=u,r=abc", "n,,n=u,r=abc,tokenauth=true", "n,,n=u\0,r=abc",
    ])
    func `a first message that is damaged, or wants more, is refused`(message: String) {
        #expect(throws: ScramError.self) { try ScramClientFirst(bytes(message)) }
    }

    @Test func `what is refused is named, and long messages are not looked at`() throws {
        #expect(throws: ScramError.unsupported("channel binding")) {
            try ScramClientFirst(bytes("p=tls-unique,,n=u,r=abc"))
        }
        #expect(throws: ScramError.unsupported("the extension tokenauth=true")) {
            try ScramClientFirst(bytes("n,,n=u,r=abc,tokenauth=true"))
        }
        let long = String(repeating: "a", count: 5_000)
        #expect(throws: ScramError.self) { try ScramClientFirst(bytes("n,,n=\(long),r=abc")) }
        #expect(throws: ScramError.self) { try ScramClientFirst([110, 44, 44, 0xff, 0xfe]) }
        #expect(try ScramClientFirst(bytes("y,a=u,n=u,r=abc")).user == "u")
    }

    @Test func `a damaged last message is refused`() throws {
        let server = ScramServer(
            try ScramClientFirst(bytes("n,,n=u,r=abc")),
            Self.pencil(),
            nonce: "def"
        )
        for message in [
            "", "c=biws", "c=biws,r=abcdef", "c=biws,r=abcdef,p=", "c=biws,r=abcdef,p=AA==",
            "c=eSws,r=abcdef,p=AA==", "r=abcdef,c=biws,p=AA==", "c=biws,r=abcdef,p=A",
            "c=biws,r=abcdef,m=1,p=AA==",
        ] {
            #expect(throws: ScramError.self, "\(message)") { try server.finish(bytes(message)) }
        }
    }

    @Test func `a client believes no server that does not know its keys`() throws {
        func client() -> ScramClient {
            ScramClient(.scramSHA256, user: "u", password: "pencil", nonce: "abc")
        }
        var one = client()
        #expect(throws: ScramError.wrongNonce) { try one.answer(bytes("r=xyz,s=AA==,i=4096")) }
        #expect(throws: ScramError.wrongNonce) { try one.answer(bytes("r=abc,s=AA==,i=4096")) }
        #expect(throws: ScramError.wrongIterations(1)) {
            try one.answer(bytes("r=abcdef,s=AA==,i=1"))
        }
        #expect(throws: ScramError.wrongIterations(2_000_000_000)) {
            try one.answer(bytes("r=abcdef,s=AA==,i=2000000000"))
        }
        #expect(throws: ScramError.refused("unknown-user")) {
            try one.answer(bytes("e=unknown-user"))
        }
        _ = try one.answer(bytes("r=abcdef,s=AA==,i=4096"))
        #expect(throws: ScramError.wrongSignature) { try one.verify(bytes("v=AA==")) }
        #expect(throws: ScramError.self) { try one.verify([]) }
        #expect(throws: ScramError.wrongSignature) { try client().verify(bytes("v=AA==")) }
    }

    // MARK: Users

    private func cluster(_ users: [(String, [ScramCredential])]) -> ClusterMetadata {
        var cluster = ClusterMetadata()
        for (name, credentials) in users {
            let change = UserChange(
                name: name,
                set: credentials,
                loginSecret: SecretBytes([1, 2, 3])
            )
            _ = cluster.apply(.changeUser(change), at: cluster.version + 1)
        }
        return cluster
    }

    @Test func `who does not exist looks as others do, each time and everywhere`() throws {
        let usual = Self.pencil(salt: Array(0..<20), iterations: 8_192)
        let cluster = cluster([
            ("a", [usual]), ("b", [usual]), ("c", [Self.pencil(salt: [1], iterations: 5_000)]),
        ])
        let (here, there) = (LoginUsers(cluster), LoginUsers(cluster))
        #expect(here.credential(of: "a", .scramSHA256) == usual)
        #expect(here.contains("a") && !here.contains("x") && !here.contains("aa"))
        let fake = here.credential(of: "x", .scramSHA256)
        #expect(fake.inconsistency == nil)
        #expect(fake.iterations == 8_192 && fake.salt.bytes.count == 20)
        #expect(fake.salt == there.credential(of: "x", .scramSHA256).salt)
        #expect(fake.salt != here.credential(of: "y", .scramSHA256).salt)
        // No password is right, not even that of others.
        #expect(!fake.accepts("pencil"))
        // A user without this mechanism is no different.
        #expect(here.credential(of: "a", .scramSHA512).inconsistency == nil)
        #expect(LoginUsers(ClusterMetadata()).credential(of: "x").inconsistency == nil)
    }

    @Test func `a password itself is checked with the same keys`() {
        let users = LoginUsers(
            cluster([("a", [Self.pencil(iterations: 8_192), Self.pencil(.scramSHA512)])])
        )
        let credential = users.credential(of: "a")
        #expect(credential.mechanism == .scramSHA512, "it has fewer rounds")
        #expect(credential.accepts("pencil"))
        #expect(!credential.accepts("") && !credential.accepts("Pencil"))
    }

    @Test func `a user has one name, however a client writes its accents`() {
        let users = LoginUsers(cluster([("Jos\u{e9}", [Self.pencil()])]))
        #expect(users.name(of: "Jose\u{301}").map { Array($0.utf8) } == Array("Jos\u{e9}".utf8))
        #expect(users.name(of: "Jose") == nil)
        let alike = cluster([("\u{e9}\u{e8}", [Self.pencil()]), ("\u{e9}\u{e8}2", [Self.pencil()])])
        #expect(LoginUsers(alike).contains("e\u{301}e\u{300}"))
    }

    @Test func `PLAIN is a user and a password, and nothing else`() {
        let login = PlainLogin([0] + bytes("alice") + [0] + bytes("secret"))
        #expect(login?.user == "alice" && login?.password == "secret")
        #expect(PlainLogin(bytes("alice\0alice\0secret"))?.user == "alice")
        for damaged in ["", "\0", "\0\0", "\0alice\0", "\0\0secret", "bob\0alice\0secret", "alice"]
        {
            #expect(PlainLogin(bytes(damaged)) == nil, "\(damaged)")
        }
        #expect(PlainLogin(bytes("\0alice\0secret\0")) == nil)
        #expect(PlainLogin([0, 0xff, 0, 1]) == nil)
        #expect(PlainLogin([0, 97, 0] + [UInt8](repeating: 97, count: 2_000)) == nil)
    }

    @Test func `another way to write a name does not show whether there is such a user`() {
        let users = LoginUsers(cluster([("a", [Self.pencil()])]))
        // The second one begins with the sign for Kelvin.
        let salts = ["Karl", "\u{212a}arl"].map { users.credential(of: $0, .scramSHA256).salt }
        #expect(salts[0] == salts[1])
    }

    @Test func `a name that takes long to compare is not looked up`() throws {
        let long = String(repeating: "\u{301}\u{316}", count: 500)
        #expect(PlainLogin(bytes("\0\(long)\0secret")) == nil)
        #expect(throws: ScramError.self) { try ScramClientFirst(bytes("n,,n=\(long),r=abc")) }
        let name = String(repeating: "\u{e9}", count: User.nameBytesMax / 2)
        #expect(try ScramClientFirst(bytes("n,a=\(name),n=\(name),r=abc")).user == name)
    }
}
