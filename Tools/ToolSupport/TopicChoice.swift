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

    private func isExcepted(_ name: String) -> Bool {
        except.contains { fnmatch($0, name, 0) == 0 }
    }
}
