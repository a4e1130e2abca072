import Patterns
import Testing

@Suite struct NamePatternTests {
    private func matches(_ pattern: String, _ names: String...) throws -> [String] {
        try NamePattern(pattern).matches(among: names, within: .seconds(60))
    }

    @Test func `a pattern matches whole names`() throws {
        #expect(try matches("ord.*", "orders", "records", "ord") == ["orders", "ord"])
        #expect(try matches("a|ab", "a", "ab", "abc", "ba") == ["a", "ab"])
        #expect(try matches("a+?b*?", "aabb", "b") == ["aabb"])
        // librdkafka joins its patterns and names like this.
        #expect(try matches(#"(^a-\d+)|(^b$)"#, "a-12", "a-", "b", "bb") == ["a-12", "b"])
        #expect(try matches("(?i)[[:alpha:]]{2}", "Ab", "a1") == ["Ab"])
    }

    @Test func `a hyphen behind a set is a plain hyphen, as in RE2`() throws {
        for set in [#"\w"#, #"\pL"#, #"\p{Ll}"#, "[:alpha:]"] {
            #expect(try matches("[\(set)-.]+", "a-b.c", "a/b") == ["a-b.c"], "\(set)")
        }
        // A quoted backslash begins no set, so this range stays one.
        #expect(try matches(#"[\d-_]\d-[\\w-z]"#, "-1-x", "a1-x", "_1--") == ["-1-x"])
        #expect(throws: PatternError("missing closing parenthesis at position 7")) {
            _ = try NamePattern(#"[\w-.]("#)
        }
    }

    @Test func `patterns that backtrack for ever elsewhere get the right answer`() throws {
        let long = String(repeating: "a", count: 100)
        for pattern in ["(a|aa)*b", "(a*)*b", "(.*a){12}b", "(a+)+b"] {
            #expect(try matches(pattern, long, long + "b", long + "bc") == [long + "b"])
        }
    }

    @Test func `what is no pattern is refused with its reason`() {
        let long = String(repeating: "a", count: NamePattern.bytesMax + 1)
        for (pattern, reason) in [
            ("a(", "missing closing parenthesis"), (#"(a)\1"#, "earlier group"),
            (long, "longer than"), ("((a{999}){999}){999}", "too large"),
        ] {
            let error = #expect(throws: PatternError.self) { _ = try NamePattern(pattern) }
            #expect(error?.description.contains(reason) == true, "\(pattern.prefix(20))")
        }
    }

    @Test func `parts whose cost has no limit are refused unread`() throws {
        for call in ["(?1)", "(?-1)", "(?+1)", "(?R)", "(?&n)", "(?P>n)", #"\g<1>"#, #"\g'n'"#] {
            #expect(throws: PatternError("it calls a group at position 7"), "\(call)") {
                _ = try NamePattern("(?<n>a)\(call)(b)")
            }
        }
        let most = String(repeating: #"\pZ"#, count: 32)
        #expect(throws: PatternError("it names more than 32 properties of characters")) {
            _ = try NamePattern("[^\(most)\\PL]")
        }
        #expect(try matches("(?-i)(?!b)(?P<n>[^\(most)])", "a", "b") == ["a"])
    }

    @Test func `a pattern that needs too much is an error`() throws {
        let name = String(repeating: "a", count: 249)
        for pattern in ["(a?){3000}", "(a(?1)?)", "(?:(?=(?:(?=.*).)*).)*"] {
            #expect(throws: PatternError.self, "\(pattern)") { try matches(pattern, name) }
        }
        let names = [String](repeating: name, count: 100_000)
        #expect(throws: PatternError("it takes too long")) {
            try NamePattern("(.*a){40}b").matches(among: names, within: .milliseconds(20))
        }
    }
}
