import Model
import Testing

@testable import Security

/// Tokens: only those of the issuer, for this cluster, and for this time.
@Suite struct TokenTests {
    private func rules() throws -> TokenRules {
        TokenRules(
            issuer: "https://a.example",
            audience: "martlet",
            principalClaim: "sub",
            keys: try TokenKeys(json: Array(Tokens.keys.utf8))
        )
    }

    @Test(arguments: [Tokens.good, Tokens.several, Tokens.signedWithRSA])
    func `a token of the issuer says who its holder is`(token: String) throws {
        let holder = try rules().judge(token, at: 1_000)
        #expect(holder.principal == Principal("alice"))
        #expect(holder.end == 2_030)
        // Clocks differ a little.
        #expect(throws: Never.self) { try rules().judge(token, at: 2_029) }
        #expect(throws: TokenError.claim("has expired")) { try rules().judge(token, at: 2_030) }
    }

    @Test(arguments: [
        (Tokens.foreign, "is not from"), (Tokens.forOthers, "is not for"),
        (Tokens.forNobody, "is not for"), (Tokens.endless, "has no end"),
        (Tokens.early, "not valid yet"), (Tokens.nameless, "names no user"),
        (Tokens.everybody, "is of nobody"), (Tokens.critical, "critical"),
        (Tokens.otherKey, "no known key"), (Tokens.keyed, "HS256"), (Tokens.unsigned, "none"),
    ])
    func `any other token is refused, with the reason`(token: String, reason: String) throws {
        let rules = try rules()
        do throws(TokenError) {
            _ = try rules.judge(token, at: 1_000)
            Issue.record("believed, though it \(reason)")
        } catch {
            #expect(error.description.contains(reason))
        }
    }

    @Test func `a token that is not ASCII is not taken apart`() throws {
        #expect(throws: TokenError.malformed("it is not ASCII")) {
            try rules().judge("a\u{301}\u{316}.e30.AA", at: 1_000)
        }
    }

    @Test func `a header with a long name is not decoded`() throws {
        // {"a, then 60 times two combining marks with a space between, then ":1}
        let header = "eyJh" + String(repeating: "zIEgzJYg", count: 60) + "IjoxfQ"
        #expect(throws: TokenError.malformed("its header has a name of more than 256 bytes")) {
            try rules().judge(header + ".e30.AA", at: 1_000)
        }
    }

    @Test func `a name that stands twice is refused, however it is written`() throws {
        // {"alg":"ES256","alg":"none"}, and the same with an escape for the second a.
        for header in [
            "eyJhbGciOiJFUzI1NiIsImFsZyI6Im5vbmUifQ",
            "eyJhbGciOiJFUzI1NiIsIlx1MDA2MWxnIjoibm9uZSJ9",
        ] {
            #expect(throws: TokenError.malformed("a name stands twice in its header")) {
                try rules().judge(header + ".e30.AA", at: 1_000)
            }
        }
        func user(_ claims: String) -> String? {
            TokenRules.user(ofBelieved: "e30.\(claims).AA", claim: "sub")
        }
        // {"sub":"a","sub":"b"}, and the same with an escape for the second u.
        #expect(user("eyJzdWIiOiJhIiwic3ViIjoiYiJ9") == nil)
        #expect(user("eyJzdWIiOiJhIiwic1x1MDA3NWIiOiJiIn0") == nil)
        // {"sub":"a","act":{"sub":"b"}}
        #expect(user("eyJzdWIiOiJhIiwiYWN0Ijp7InN1YiI6ImIifX0") == "a")
    }

    @Test func `only the names of the outermost object are counted`() {
        let text = #"{"a\\":"\":{","b":[{"c":1},":"],"d":{"e":{"f":2}},"b" : 3}"#
        #expect(JSONNames.count(in: Array(text.utf8)) == 4)
    }

    @Test func `only the names in JSON have to be short`() {
        let long = String(repeating: #"\":"#, count: 100)
        #expect(JSONNames.areShort(in: Array(#"{"a":"\#(long)","b\\":["\#(long)"],"c":1}"#.utf8)))
        #expect(!JSONNames.areShort(in: Array(#"{"a\\":{"\#(long)" :1}}"#.utf8)))
    }

    @Test func `a token that was changed anywhere is refused`() throws {
        let rules = try rules()
        let token = Array(Tokens.good.utf8)
        for place in stride(from: 0, to: token.count, by: 5) {
            var changed = token
            changed[place] = changed[place] == 65 ? 66 : 65
            let text = String(decoding: changed, as: UTF8.self)
            #expect(throws: TokenError.self, "\(place)") { try rules.judge(text, at: 1_000) }
        }
        for text in ["", ".", "..", "...", "a.b.c", Tokens.good + ".", Tokens.good + "="] {
            #expect(throws: TokenError.self, "\(text)") { try rules.judge(text, at: 1_000) }
        }
    }

    @Test func `keys that sign nothing are left out, and a set without others is refused`() throws {
        #expect(try TokenKeys(json: Array(Tokens.keys.utf8)).keys.map(\.name) == ["e", "r"])
        let deep = String(repeating: "[", count: 1_000)
        for text in ["", "{}", #"{"keys":[]}"#, #"{"keys":[{"kty":"oct","k":"AAAA"}]}"#, deep] {
            #expect(throws: TokenError.self, "\(text)") { try TokenKeys(json: Array(text.utf8)) }
        }
        let weak = #"{"keys":[{"kty":"RSA","n":"AQAB","e":"AQAB"}]}"#
        #expect(throws: TokenError.self) { try TokenKeys(json: Array(weak.utf8)) }
    }

    @Test func `the message around a token is read as RFC 7628 has it`() {
        func login(_ text: String) -> BearerLogin? { BearerLogin(Array(text.utf8)) }
        #expect(login("n,,\u{1}auth=Bearer a.b.c\u{1}\u{1}")?.token == "a.b.c")
        #expect(login("n,,\u{1}host=h\u{1}auth=Bearer a\u{1}port=1\u{1}\u{1}")?.token == "a")
        for damaged in [
            "", "\u{1}", "n,,\u{1}\u{1}", "n,,\u{1}auth=Bearer a\u{1}",
            "n,,auth=Bearer a\u{1}\u{1}",
            "n,a=bob,\u{1}auth=Bearer a\u{1}\u{1}", "n,,\u{1}auth=Basic a\u{1}\u{1}",
            "n,,\u{1}auth=Bearer \u{1}\u{1}", "n,,\u{1}auth=Bearer a\u{1}auth=Bearer b\u{1}\u{1}",
        ] {
            #expect(login(damaged) == nil, "\(damaged.debugDescription)")
        }
    }
}
