public import Model

/// How the name in a client's certificate becomes that of a user.
///
/// - Shape: each rule is `DEFAULT`, the whole name as RFC 2253 writes it, or Kafka's
///   `RULE:pattern/replacement/` with an `L` or `U` behind it for lower or upper case. The first
///   rule whose pattern is the whole name counts. Without rules a user is called as the common name
///   says.
public struct PrincipalRules: Equatable, Sendable {
    /// The user's name is the certificate's common name.
    public static let commonName = PrincipalRules(rules: [])

    /// The most rules.
    static let rulesMax = 100
    /// The longest name of a certificate that is looked at, in bytes.
    static let subjectBytesMax = 1_024

    private enum Letters: Equatable {
        case asTheyAre
        case lower
        case upper
    }

    private struct Rule: Equatable {
        /// nil for `DEFAULT`.
        var pattern: NamePattern?
        var replacement = ""
        var letters = Letters.asTheyAre
    }

    private let rules: [Rule]

    private init(rules: [Rule]) { self.rules = rules }

    /// Reads the rules of a settings file.
    ///
    /// - Throws: the first text that is no rule, and why.
    public init(texts: [String]) throws(PrincipalRuleError) {
        var rules: [Rule] = []
        for text in texts.prefix(Self.rulesMax) { rules.append(try Self.rule(text)) }
        self.rules = rules
    }

    private static func rule(_ text: String) throws(PrincipalRuleError) -> Rule {
        if text == "DEFAULT" { return Rule() }
        func refusal(_ reason: String) -> PrincipalRuleError {
            PrincipalRuleError(rule: text, reason: reason)
        }
        guard text.hasPrefix("RULE:") else {
            throw refusal("it is neither DEFAULT nor begins with RULE:")
        }
        // A slash in a part stands behind a backslash, as in Kafka.
        var parts = [""]
        var isEscaped = false
        for character in text.dropFirst("RULE:".count) {
            if character == "/", !isEscaped {
                parts.append("")
            } else {
                parts[parts.count - 1].append(character)
            }
            isEscaped = character == "\\" && !isEscaped
        }
        guard parts.count == 3 else {
            throw refusal("it is not of the form RULE:pattern/replacement/")
        }
        let letters: Letters
        switch parts[2] {
        case "": letters = .asTheyAre
        case "L": letters = .lower
        case "U": letters = .upper
        default: throw refusal("only L or U may stand at its end")
        }
        let pattern: NamePattern
        do throws(NamePattern.Failure) { pattern = try NamePattern(parts[0]) } catch {
            throw refusal(error.reason)
        }
        guard pattern.groupCount >= highestGroup(in: parts[1]) else {
            throw refusal("its replacement names a group that its pattern does not have")
        }
        return Rule(pattern: pattern, replacement: parts[1], letters: letters)
    }

    /// The user whom a certificate stands for; nil if it names none.
    ///
    /// - Parameters:
    ///   - subject: the whole name as RFC 2253 writes it: `CN=alice,OU=payments,O=Example`.
    ///   - commonName: the common name in it.
    ///   - isReadable: whether all its parts with a short name are text. If not, no pattern can
    ///     tell whether it is meant, and the next part or rule must not stand in.
    public func principal(
        subject: String,
        commonName: String?,
        isReadable: Bool = true
    ) -> Principal? {
        guard subject.utf8.count <= Self.subjectBytesMax else { return nil }
        guard !rules.isEmpty else { return Self.principal(named: commonName ?? "") }
        for rule in rules {
            guard let pattern = rule.pattern else { return Self.principal(named: subject) }
            guard isReadable else { return nil }
            guard let groups = pattern.match(subject) else { continue }
            let name = Self.fill(rule.replacement, groups)
            switch rule.letters {
            case .asTheyAre: return Self.principal(named: name)
            case .lower:
                // The signs for ohms, kelvins and angstroms would become letters of other names.
                let signs: [UInt32] = [0x2126, 0x212A, 0x212B]
                if name.unicodeScalars.contains(where: { signs.contains($0.value) }) { return nil }
                return Self.principal(named: name.lowercased())
            case .upper: return Self.principal(named: name.uppercased())
            }
        }
        return nil
    }

    /// No user is called like nobody or everybody, and none has a name that would break a line of
    /// the journal.
    private static func principal(named name: String) -> Principal? {
        let isPrintable = name.unicodeScalars.allSatisfy { $0.value >= 0x20 && $0.value != 0x7F }
        guard !name.isEmpty, isPrintable, name != Principal.anonymous.name,
            name != AccessRule.wildcard, Principal(name).canBeReadBack
        else { return nil }
        return Principal(name)
    }

    // MARK: Replacements

    private static func highestGroup(in replacement: String) -> Int {
        var highest = 0
        _ = replaced(replacement) { number in
            highest = max(highest, number)
            return ""
        }
        return highest
    }

    private static func fill(_ replacement: String, _ groups: [String]) -> String {
        replaced(replacement) { groups[$0] }
    }

    /// Puts a text in the place of each `$1`; `$0` is the whole name.
    private static func replaced(_ replacement: String, _ group: (Int) -> String) -> String {
        var filled = ""
        var rest = Substring(replacement)
        while let character = rest.popFirst() {
            if character == "\\", let next = rest.popFirst() {
                filled.append(next)
            } else if character == "$", let next = rest.first, next.isASCII,
                let number = next.wholeNumberValue
            {
                rest.removeFirst()
                filled += group(number)
            } else {
                filled.append(character)
            }
        }
        return filled
    }
}

/// Why a rule for the names in certificates was refused.
public struct PrincipalRuleError: Error, Equatable, Sendable, CustomStringConvertible {
    /// The rule as it was written.
    public let rule: String
    /// What is wrong with it.
    public let reason: String

    /// A sentence for the operator.
    public var description: String { "principal_rules holds \"\(rule)\": \(reason)" }
}

extension Principal {
    /// Whether rules, requests to controllers and answers to tools can name it.
    ///
    /// A combining mark at the start would join the colon of `User:`, and readers of Kafka's
    /// messages refuse more than 30 in a row.
    public var canBeReadBack: Bool {
        Principal(text: description) == self && name.allSatisfy { $0.unicodeScalars.count <= 30 }
    }
}
