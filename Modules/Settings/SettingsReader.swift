import Model

/// Takes typed values out of one group of keys and remembers what was asked for.
///
/// Problems are gathered, so that an operator sees all of them at once: after a problem the default
/// (or a stand-in) is returned, and ``SettingsFile`` throws at the end.
final class SettingsReader {
    /// What all readers of one file share.
    final class Problems {
        var list: [SettingsError.Problem] = []

        func add(_ line: Int?, _ sentence: String) {
            list.append(.init(line: line, sentence: sentence))
        }
    }

    let problems: Problems
    /// `listeners.` for the group `listeners`, empty at the top.
    private let prefix: String
    private let entries: [YAMLEntry]
    private var known: [String] = []
    private var groups: [SettingsReader] = []

    init(_ entries: [YAMLEntry], prefix: String = "", problems: Problems) {
        self.entries = entries
        self.prefix = prefix
        self.problems = problems
    }

    /// The entry with this key; an empty value (`key:`) counts as absent.
    private func entry(_ key: String) -> YAMLEntry? {
        known.append(key)
        guard let entry = entries.first(where: { $0.key == key }) else { return nil }
        if case .scalar("", isQuoted: false) = entry.value.content { return nil }
        return entry
    }

    private func refuse(_ entry: YAMLEntry, _ wanted: String) {
        problems.add(
            entry.value.line,
            "\(prefix)\(entry.key) must be \(wanted), not \(entry.value.kindName)"
        )
    }

    func missing(_ key: String, _ what: String) {
        problems.add(nil, "\(prefix)\(key) is missing: \(what)")
    }

    /// Whether a key is there with a value, which may be a wrong one.
    func hasValue(_ key: String) -> Bool { entry(key) != nil }

    /// Adds a problem for each of these keys that stands there without a value.
    ///
    /// It is for keys whose default protects nothing: a template leaves such a line where a
    /// variable is not set, and so does a file that was cut short.
    func refuseWithoutValue(_ keys: String...) {
        for key in keys {
            guard let place = line(key), !hasValue(key) else { continue }
            problems.add(
                place,
                "\(prefix)\(key) has no value, and its default protects less: give it one, or "
                    + "take the line out"
            )
        }
    }

    /// The line of a key, for a problem that concerns two keys.
    func line(_ key: String) -> Int? { entries.first { $0.key == key }?.line }

    /// The line of the first key; nil without any.
    var firstLine: Int? { entries.first?.line }

    /// A group of keys below this one; an absent group is an empty one.
    func group(_ key: String) -> SettingsReader {
        var below: [YAMLEntry] = []
        if let entry = entry(key) {
            if case .mapping(let entries) = entry.value.content {
                below = entries
            } else {
                refuse(entry, "a group of keys")
            }
        }
        let reader = SettingsReader(below, prefix: "\(prefix)\(key).", problems: problems)
        groups.append(reader)
        return reader
    }

    /// A group of keys, or `true` for one that says nothing more; nil for `false` and if absent.
    func optionalGroup(_ key: String) -> SettingsReader? {
        guard let entry = entry(key) else { return nil }
        switch entry.value.content {
        case .mapping: return group(key)
        case .scalar("true", isQuoted: false), .scalar("on", isQuoted: false):
            let reader = SettingsReader([], prefix: "\(prefix)\(key).", problems: problems)
            groups.append(reader)
            return reader
        case .scalar("false", isQuoted: false), .scalar("off", isQuoted: false): return nil
        default:
            refuse(entry, "true, false or a group of keys")
            return nil
        }
    }

    /// The groups below a key whose names are the user's own, in the order of the file.
    func namedGroups(_ key: String) -> [(name: String, group: SettingsReader)] {
        let names = group(key)
        return names.entries.map { ($0.key, names.group($0.key)) }
    }

    /// A scalar's text.
    func optionalText(_ key: String) -> String? {
        guard let entry = entry(key) else { return nil }
        guard case .scalar(let text, _) = entry.value.content else {
            refuse(entry, "a text")
            return nil
        }
        return text
    }

    func text(_ key: String, default standard: String) -> String {
        optionalText(key) ?? standard
    }

    func integer(_ key: String, default standard: Int, in range: ClosedRange<Int>) -> Int {
        optionalInteger(key, in: range) ?? standard
    }

    func optionalInteger(_ key: String, in range: ClosedRange<Int>) -> Int? {
        guard let entry = entry(key) else { return nil }
        let wanted = "a whole number from \(range.lowerBound) to \(range.upperBound)"
        guard
            case .scalar(let text, _) = entry.value.content,
            let value = Int(text), range.contains(value)
        else {
            refuse(entry, wanted)
            return nil
        }
        return value
    }

    /// How many copies partitions have; nil for `auto`, which is the default.
    func replicas(_ key: String) -> Int? { integerOrAuto(key, in: 1...9) }

    /// A whole number; nil for `auto`, which is the default.
    func integerOrAuto(_ key: String, in range: ClosedRange<Int>) -> Int? {
        guard let entry = entry(key) else { return nil }
        if case .scalar("auto", _) = entry.value.content { return nil }
        guard
            case .scalar(let text, _) = entry.value.content,
            let value = Int(text), range.contains(value)
        else {
            refuse(entry, "auto or a whole number from \(range.lowerBound) to \(range.upperBound)")
            return nil
        }
        return value
    }

    func milliseconds(_ key: String, default standard: Int, in range: ClosedRange<Int>) -> Duration
    {
        .milliseconds(integer(key, default: standard, in: range))
    }

    func hours(_ key: String, default standard: Int, in range: ClosedRange<Int>) -> Duration {
        .seconds(integer(key, default: standard, in: range) * 3_600)
    }

    /// How long a stop may wait for others; the same key for both daemons.
    func stopWait() -> Duration {
        milliseconds("stop_wait_ms", default: 60_000, in: 0...Self.millisecondsMax)
    }

    /// A number of bytes: `1048576`, `1024KiB`, `1MiB`.
    func bytes(_ key: String, default standard: Int, in range: ClosedRange<Int>) -> Int {
        optionalBytes(key, in: range) ?? standard
    }

    /// The same for a key without a fixed default; nil if the key is absent.
    func optionalBytes(_ key: String, in range: ClosedRange<Int>) -> Int? {
        guard let entry = entry(key) else { return nil }
        let wanted =
            "a size from \(ByteSize.text(range.lowerBound)) to \(ByteSize.text(range.upperBound))"
        guard
            case .scalar(let text, _) = entry.value.content,
            let value = ByteSize.parse(text), range.contains(value)
        else {
            let example = min(max(64 << 20, range.lowerBound), range.upperBound)
            refuse(entry, "\(wanted), such as \(ByteSize.text(example))")
            return nil
        }
        return value
    }

    /// `true` or `false`; `on` and `off` mean the same.
    func flag(_ key: String, default standard: Bool) -> Bool {
        guard let entry = entry(key) else { return standard }
        switch entry.value.content {
        case .scalar("true", isQuoted: false), .scalar("on", isQuoted: false): return true
        case .scalar("false", isQuoted: false), .scalar("off", isQuoted: false): return false
        default:
            refuse(entry, "true or false")
            return standard
        }
    }

    /// Words that mean the same: programs that rewrite YAML turn `on` into `true`.
    private static let synonyms = ["on": "true", "true": "on", "off": "false", "false": "off"]

    /// One word of a fixed list, or its synonym.
    func choice<Value: RawRepresentable & CaseIterable>(
        _ key: String,
        default standard: Value
    ) -> Value where Value.RawValue == String {
        guard let entry = entry(key) else { return standard }
        guard case .scalar(let text, _) = entry.value.content,
            let value = Value(rawValue: text) ?? Value(rawValue: Self.synonyms[text] ?? text)
        else {
            let words = Value.allCases.map(\.rawValue).joined(separator: ", ")
            refuse(entry, "one of \(words)")
            return standard
        }
        return value
    }

    func optionalAddress(_ key: String) -> Address? {
        guard let entry = entry(key) else { return nil }
        guard case .scalar(let text, _) = entry.value.content, let address = Address(text) else {
            refuse(entry, "an address host:port, such as 127.0.0.1:9092")
            return nil
        }
        return address
    }

    /// An address, or nil for `off` and `false`.
    func addressOrOff(_ key: String, default standard: Address) -> Address? {
        switch entry(key)?.value.content {
        case .scalar("off", _), .scalar("false", _): nil
        default: optionalAddress(key) ?? standard
        }
    }

    /// Addresses separated by commas; a missing key is a problem.
    func addresses(_ key: String) -> [Address] {
        let example = "host:port, or several with commas between them"
        guard let entry = entry(key) else {
            missing(key, example)
            return []
        }
        guard case .scalar(let text, _) = entry.value.content else {
            refuse(entry, example)
            return []
        }
        let parts = text.split(separator: ",").map { part in
            Address(part.drop { $0 == " " })
        }
        let addresses = parts.compactMap(\.self)
        if parts.isEmpty || addresses.count < parts.count { refuse(entry, example) }
        return addresses
    }

    /// A list of texts with their lines; an absent list is empty.
    func list(_ key: String, countMax: Int) -> [(text: String, line: Int)] {
        guard let entry = entry(key) else { return [] }
        guard case .sequence(let nodes) = entry.value.content, nodes.count <= countMax else {
            refuse(entry, "a list of at most \(countMax) texts")
            return []
        }
        return nodes.compactMap { node in
            guard case .scalar(let text, _) = node.content, !text.isEmpty else {
                problems.add(node.line, "\(prefix)\(key) holds \(node.kindName), not a text")
                return nil
            }
            return (text, node.line)
        }
    }

    /// Adds a problem for every key that nobody has asked for, with the nearest one that exists.
    func finish() {
        for entry in entries where !known.contains(entry.key) {
            var sentence = "unknown key \"\(prefix)\(entry.key)\""
            if let near = NearestName.of(entry.key, among: known) {
                sentence += ", did you mean \"\(prefix)\(near)\"?"
            } else {
                sentence += "; known are \(Set(known).sorted().joined(separator: ", "))"
            }
            problems.add(entry.line, sentence)
        }
        for group in groups { group.finish() }
    }
}
