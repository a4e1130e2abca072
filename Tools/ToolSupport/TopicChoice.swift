import Glibc

/// Topics that are chosen by names and patterns.
public struct TopicChoice: Sendable {
    private let topics: [String]
    private let except: [String]
    private let takesReserved: Bool

    /// Chooses by names or patterns such as `orders-*`; all topics if none is given.
    ///
    /// - Parameter takesReserved: also topics whose names begin with two underscores.
    public init(_ topics: [String], except: [String] = [], takesReserved: Bool = false) {
        self.takesReserved = takesReserved
        self.topics = topics
        self.except = except
    }

    /// Whether a topic is chosen.
    public func contains(_ name: String) -> Bool {
        let isNamed = topics.isEmpty || topics.contains { fnmatch($0, name, 0) == 0 }
        return isNamed && (takesReserved || !name.hasPrefix("__")) && !isExcepted(name)
    }

    /// The topics that are named in full and were not found; a pattern need not fit any.
    public func missing(among found: [String]) -> [String] {
        let found = Set(found)
        return topics.filter { name in
            !name.contains { "*?[".contains($0) } && !found.contains(name) && !isExcepted(name)
        }
    }

    /// The names and patterns that fit none of the topics that were found; they may be mistyped.
    public func unused(among found: [String]) -> [String] {
        topics.filter { pattern in !found.contains { fnmatch(pattern, $0, 0) == 0 } }
    }

    /// Whether a name or pattern can fit a topic at all; `a,b`, `a b` and `^a` cannot.
    public static func canFit(_ pattern: String) -> Bool {
        // Between brackets anything may stand.
        if pattern.contains(where: { $0 == "[" }) { return true }
        let signs: [Character] = [".", "_", "-", "*", "?", "\\"]
        return pattern.allSatisfy { letter in
            letter.isASCII && (letter.isLetter || letter.isNumber || signs.contains(letter))
        }
    }

    /// The exceptions such as `tmp.*` that fit no topic, but would as regular expressions.
    public func exceptionsMeantAsExpressions(among found: [String]) -> [String] {
        func fits(_ pattern: String) -> Bool { found.contains { fnmatch(pattern, $0, 0) == 0 } }
        return except.filter { !fits($0) && fits($0.replacing(".*", with: "*")) }
    }

    private func isExcepted(_ name: String) -> Bool {
        except.contains { fnmatch($0, name, 0) == 0 }
    }
}
