import ArgumentParser
import Model
import Security

/// A user as it is typed: `app`, `User:app`, or `*` for everybody.
struct PrincipalArgument: ExpressibleByArgument {
    /// The name without `User:`.
    let name: String
    /// Whether it was typed like `user:app` or `Group:staff`.
    private let hasWrongType: Bool
    /// Whether it was typed without `User:`, and with a blank at its beginning or end.
    private let hasOuterBlank: Bool

    /// As rules have it.
    var text: String { Principal(name).description }

    init?(argument: String) {
        self.init(text: argument)
        guard !name.isEmpty, name.utf8.allSatisfy({ $0 >= 0x20 && $0 != 0x7F }) else { return nil }
    }

    init(text: String) {
        let (principal, lower) = (Principal(text: text), text.lowercased())
        name = principal?.name ?? text
        hasWrongType = principal == nil && (lower.hasPrefix("user:") || lower.hasPrefix("group:"))
        let ends: [Character?] = [text.first, text.last]
        hasOuterBlank = principal == nil && ends.contains { $0?.isWhitespace == true }
    }

    /// Refuses names such as `user:app` and `app `, which look like that of another user.
    func checkSpelling() throws {
        if hasWrongType {
            throw ValidationError(
                "'\(name)': write a user as NAME or User:NAME; there are no groups of users. If "
                    + "all of this is the name, write '\(text)'"
            )
        }
        if hasOuterBlank {
            throw ValidationError(
                "'\(name)' begins or ends with a blank. If that is part of the name, write "
                    + "'\(text)'"
            )
        }
    }

    /// Also refuses names such as `app*`: the rule would not hold for those meant.
    func checkIsOneName() throws {
        try checkSpelling()
        guard name != "*", name.hasSuffix("*") else { return }
        throw ValidationError("'\(name)': a rule is for one user, or for everybody with '*'")
    }
}

/// An operation by its name, in any of the ways in which Kafka's tools write it.
struct OperationArgument: ExpressibleByArgument {
    let value: AccessOperation

    init?(argument: String) {
        func letters(_ text: String) -> String { text.lowercased().filter(\.isLetter) }
        let wanted = letters(argument)
        guard let value = AccessOperation.allCases.first(where: { letters("\($0)") == wanted })
        else { return nil }
        self.value = value
    }

    static var allValueStrings: [String] { AccessOperation.allCases.map(\.word) }
}

/// An IP address.
struct HostArgument: ExpressibleByArgument {
    let text: String

    init?(argument: String) {
        guard IPAddressBits(argument) != nil else { return nil }
        text = argument
    }
}

/// What a rule is about: `orders`, `orders-*`, `*`, `group:billing` or `cluster`.
struct ResourceArgument: ExpressibleByArgument {
    let resource: AccessResource
    let pattern: AccessRule.Pattern

    /// What all names that it stands for begin with, or nil if it is one name.
    var prefix: String? {
        if pattern == .prefixed { return resource.name }
        return resource.name == AccessRule.wildcard ? "" : nil
    }

    private init(resource: AccessResource, pattern: AccessRule.Pattern) {
        (self.resource, self.pattern) = (resource, pattern)
    }

    /// Reads a name alone, of a known kind.
    init?(_ kind: AccessResource.Kind, _ name: String) {
        guard !name.isEmpty, name.utf8.allSatisfy({ $0 >= 0x20 && $0 != 0x7F }) else { return nil }
        let isPrefix = name.hasSuffix("*") && name != AccessRule.wildcard
        resource = AccessResource(kind, isPrefix ? String(name.dropLast()) : name)
        pattern = isPrefix ? .prefixed : .literal
    }

    init?(argument: String) {
        guard argument != AccessResource.Kind.cluster.word else {
            self.init(resource: .cluster, pattern: .literal)
            return
        }
        guard let colon = argument.firstIndex(of: ":") else {
            self.init(.topic, argument)
            return
        }
        let word = argument[..<colon]
        guard let kind = AccessResource.Kind.allCases.first(where: { $0.word == word }),
            kind != .cluster
        else { return nil }
        self.init(kind, String(argument[argument.index(after: colon)...]))
    }

    init(_ rule: AccessRule) { self.init(resource: rule.resource, pattern: rule.pattern) }

    /// As it is typed.
    var text: String {
        let name = pattern == .prefixed ? resource.name + "*" : resource.name
        switch resource.kind {
        case .cluster: return resource.kind.word
        // Only the kind tells this topic from the cluster.
        case .topic where name != AccessResource.Kind.cluster.word: return name
        default: return "\(resource.kind.word):\(name)"
        }
    }
}

extension String {
    /// `DescribeConfigs` as a command line has it: `describe-configs`.
    fileprivate var typed: String {
        reduce(into: "") { text, letter in
            if letter.isUppercase, !text.isEmpty { text += "-" }
            text += letter.lowercased()
        }
    }
}

extension AccessOperation {
    /// The name on command lines, such as `describe-configs`.
    var word: String { "\(self)".typed }
}

extension AccessResource.Kind {
    /// The name on command lines, such as `transactional-id`.
    var word: String { "\(self)".typed }
}

extension AccessRule {
    /// What the rule says: `app may read orders`.
    var sentence: String {
        let name = PrincipalArgument(text: principal).name
        let user = name == Self.wildcard ? "everybody" : name
        let place = host == Self.wildcard ? "" : " from \(host)"
        let verb = operation == .all ? "do everything with" : operation.word
        return "\(user) may \(permission == .allow ? "" : "not ")\(verb) "
            + "\(ResourceArgument(self).text)\(place)"
    }
}
