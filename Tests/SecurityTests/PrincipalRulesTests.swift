import Model
import Testing

@testable import Security

/// Whom a certificate stands for.
@Suite struct PrincipalRulesTests {
    private let alice = "CN=alice,OU=payments,O=Example"

    private func user(_ rules: [String], _ subject: String, _ commonName: String? = nil) -> String?
    {
        try? PrincipalRules(texts: rules).principal(subject: subject, commonName: commonName)?.name
    }

    @Test func `without rules the common name is the user's`() {
        #expect(
            PrincipalRules.commonName.principal(subject: alice, commonName: "alice")?.name
                == "alice"
        )
        #expect(PrincipalRules.commonName.principal(subject: "O=x", commonName: nil) == nil)
        let marks = "a" + String(repeating: "\u{301}", count: 31)
        for name in ["", "ANONYMOUS", "*", "a\nb", "a\0", "\u{301}a", marks] {
            #expect(PrincipalRules.commonName.principal(subject: "", commonName: name) == nil)
        }
    }

    @Test func `rules are those of Kafka`() {
        // The examples of Kafka's own documentation.
        let rules = [
            "RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/",
            "RULE:^CN=(.*?),OU=(.*?),O=(.*?),L=(.*?),ST=(.*?),C=(.*?)$/$1@$2/L",
            "RULE:^.*[Cc][Nn]=([a-zA-Z0-9.]*).*$/$1/L",
            "DEFAULT",
        ]
        let service = "CN=serviceuser,OU=ServiceUsers,O=Unknown,L=Unknown,ST=Unknown,C=Unknown"
        #expect(user(rules, service) == "serviceuser")
        let admin = "CN=adminUser,OU=Admin,O=Unknown,L=Unknown,ST=Unknown,C=Unknown"
        #expect(user(rules, admin) == "adminuser@admin")
        #expect(user(rules, "OU=x,CN=Bob.B") == "bob.b")
        #expect(user(["DEFAULT"], alice) == alice)
        #expect(user(["RULE:^CN=(\\w+),OU=\\w+,O=Example$/$1/U"], alice) == "ALICE")
        #expect(user(["RULE:CN=bob.*/bob/"], alice) == nil, "no rule fits")
        #expect(user(["RULE:CN=alice/alice/"], alice) == nil, "the whole name has to match")
        #expect(user([#"RULE:CN=a\/b/a\/b \$1/"#], "CN=a/b") == "a/b $1")
    }

    @Test func `no pattern passes over a part that is no text`() throws {
        let subject = "CN=admin,2.5.4.11=#1c0400000067"
        func named(_ texts: String...) throws -> String? {
            let rules = try PrincipalRules(texts: texts)
            return rules.principal(subject: subject, commonName: "admin", isReadable: false)?.name
        }
        let names = try [
            named("RULE:.*,OU=g/guest/", "RULE:CN=([^,]+),.*/$1/"),
            named("RULE:.*,OU=g/guest/", "DEFAULT"), named("DEFAULT"), named(),
        ]
        #expect(names == [nil, nil, subject, "admin"])
    }

    @Test func `lower case makes no letter of a sign`() {
        #expect(user(["RULE:CN=(.*)/$1/L"], "CN=Kate") == "kate")
        #expect(user(["RULE:CN=(.*)/$1/L"], "CN=\u{212A}ate") == nil)
    }

    @Test func `a rule that is wrong is refused with the reason`() {
        for (rule, reason) in [
            ("CN=x", "begins with RULE:"), ("RULE:x", "of the form"), ("RULE:x/y", "of the form"),
            ("RULE:x/y/Z", "only L or U"), ("RULE:x/$1/", "a group"),
            ("RULE:(x/y/", "close a group"),
            ("RULE:x)/y/", "a group too many"), ("RULE:[x/y/", "close a ["),
            ("RULE:*/y/", "repeats nothing"), ("RULE:a**/y/", "repeats a repetition"),
            (#"RULE:(a)\1/y/"#, "is not known here"), ("RULE:(?=a)/y/", "is not known here"),
            ("RULE:a{9999}/y/", "{"), ("RULE:((a{90}){90}){90}/y/", "repeats too much"),
        ] {
            #expect {
                _ = try PrincipalRules(texts: [rule])
            } throws: { "\($0)".contains(reason) }
        }
    }

    @Test func `patterns match as elsewhere`() throws {
        for (pattern, text, groups) in [
            ("a|b|cd", "cd", []), ("(a*)(a*)", "aaa", ["aaa", ""]),
            ("(a*?)(a*)", "aaa", ["", "aaa"]),
            ("(a)|b", "b", [""]), ("x(?:ab)+", "xabab", []), ("a{2,3}", "aaa", []),
            ("[^,]+,[]a-c-]+", "é,]b-", []), (#"[\d.]+\s\S"#, "1.2 x", []),
            ("(a|ab)(c|bcd)", "abcd", ["a", "bcd"]),
            ("(?:a?){3}b", "b", []), ("(a*)*", "aa", [""]),
        ] as [(String, String, [String])] {
            let match = try NamePattern(pattern).match(text)
            #expect(match?.first == text, "\(pattern)")
            if pattern != "(a*)*" {
                #expect(match?.dropFirst().map(\.self) == groups, "\(pattern)")
            }
        }
        for (pattern, text) in [("a{2,3}", "aaaa"), ("[^a]", "a"), ("a.c", "ac"), ("^$", "a")] {
            #expect(try NamePattern(pattern).match(text) == nil, "\(pattern)")
        }
    }

    @Test func `no pattern takes exponential time`() throws {
        let text = String(repeating: "a", count: 1_000) + "!"
        for pattern in [
            "(a+)+", "(a|a)*", "(a|aa)+b", "(?:(?:a*)*)*b", "(?:(?:(?:){100}){100}){100}",
        ] {
            #expect(try NamePattern(pattern).match(text) == nil, "\(pattern)")
        }
        #expect(user(["DEFAULT"], String(repeating: "x", count: 2_000)) == nil)
    }
}
