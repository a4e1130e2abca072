/// A daemon's settings as lines, which get new keys and keep everything else.
///
/// - Shape: keys at the left edge, and below some of them a group that stands further right.
struct SettingsText {
    /// What was done with the keys that were to be added.
    struct Outcome: Equatable {
        /// Keys that are new, or were off or empty: `client_listeners`, `peer_tls.mode`.
        var changed: [String] = []
        /// Keys that have another value, and keep it.
        var kept: [String] = []
    }

    private var lines: [String]
    /// That of the first line: a file that was written on Windows keeps its form.
    private let lineEnd: Character

    init(_ text: String) {
        let isLineEnd: (Character) -> Bool = { $0 == "\n" || $0 == "\r\n" }
        lineEnd = text.first(where: isLineEnd) ?? "\n"
        lines = text.split(omittingEmptySubsequences: false, whereSeparator: isLineEnd)
            .map(String.init)
        if lines.last == "" { lines.removeLast() }
    }

    var text: String { lines.map { "\($0)\(lineEnd)" }.joined() }

    /// The value beside a key at the left edge; nil if there is no such key.
    func value(_ key: String) -> String? { place(of: key).map { Self.value(lines[$0.lowerBound]) } }

    /// The ports of all listeners, whatever their hosts are.
    var ports: Set<Int> {
        let own = ["listeners", "client_listeners"].compactMap { place(of: $0) }
            .flatMap { lines[$0] }
            .filter { ["client", "peer", "http", "address"].contains(Self.name($0) ?? "") }
        return Set(own.compactMap { Int(Self.value($0).split(separator: ":").last ?? "") })
    }

    /// Whether other machines may reach one of the `listeners` by IPv6.
    var listensOnIPv6: Bool {
        guard let group = place(of: "listeners") else { return false }
        return lines[group].filter { Self.isContent($0) }.contains { line in
            Self.value(line).replacing("[::1]", with: "").contains { $0 == "[" }
        }
    }

    // MARK: Adding

    /// Adds keys with what belongs to them, as far as they are missing, off or empty.
    ///
    /// - Parameters:
    ///   - wanted: the keys.
    ///   - prefix: what stands before the name of a file in the new values. What the settings are
    ///     shipped with names the same files in ``DaemonFragment/folder``, and counts as empty.
    ///   - folder: where these files lie.
    mutating func add(
        _ wanted: SettingsText,
        filesAt prefix: String,
        in folder: String
    ) -> Outcome {
        var outcome = Outcome()
        let wasInstalled = hasTracesOfInstall
        for key in wanted.lines.compactMap(Self.key) {
            // Who has taken the administrator out since the first run has meant it.
            if wasInstalled, key == "super_users" { continue }
            guard let source = wanted.place(of: key) else { continue }
            let block = Array(wanted.lines[source])
            guard let place = place(of: key) else {
                if !lines.contains(Self.head) { lines += ["", Self.head] }
                lines += block
                outcome.changed.append(key)
                continue
            }
            let present = Array(lines[place])
            if present == block { continue }
            if present.count == 1, ["", "[]", "{}"].contains(Self.value(present[0])) {
                lines.replaceSubrange(place, with: block)
                outcome.changed.append(key)
            } else if Self.value(present[0]).isEmpty, Self.isFlatGroup(block) {
                add(block.dropFirst(), below: key, filesAt: prefix, in: folder, &outcome)
            } else {
                outcome.kept.append(key)
            }
        }
        return outcome
    }

    /// Whether an earlier run has written here, even if the clients' list is another by now.
    private var hasTracesOfInstall: Bool {
        // Anywhere in a line, since a whole group may stand on one.
        func has(_ word: String) -> Bool {
            lines.contains { Self.isContent($0) && $0.firstRange(of: word) != nil }
        }
        if lines.contains(Self.head) || has("client-revoked") { return true }
        return has("certificates:") && has("peer-revoked")
    }

    private static let head = "# Certificates, see martlet-security(7)."

    /// Adds lines `name: value` to a group.
    private mutating func add(
        _ wanted: ArraySlice<String>,
        below group: String,
        filesAt prefix: String,
        in folder: String,
        _ outcome: inout Outcome
    ) {
        for line in wanted {
            guard let place = place(of: group), let name = Self.name(line) else { continue }
            let body = place.dropFirst()
            let first = body.first { Self.name(lines[$0]) != nil }
            let indent = first.map { lines[$0].prefix { $0 == " " } } ?? "  "
            let own = String(indent + line.drop { $0 == " " })
            guard let index = body.first(where: { Self.name(lines[$0]) == name }) else {
                lines.insert(own, at: place.upperBound)
                outcome.changed.append("\(group).\(name)")
                continue
            }
            let (old, new) = (Self.value(lines[index]), Self.value(own))
            let path = new.replacing(prefix, with: "\(folder)/")
            let isSameFile = old.hasPrefix("/") && SmallFiles.whole(old) == SmallFiles.whole(path)
            // A path may be written in any way, but has to give way to a credential.
            if old == new || (isSameFile && new == path) { continue }
            let shipped = new.replacing(prefix, with: "\(DaemonFragment.folder)/")
            if isSameFile || ["", "off", "false", shipped].contains(old) {
                lines[index] = own
                outcome.changed.append("\(group).\(name)")
            } else {
                outcome.kept.append("\(group).\(name)")
            }
        }
    }

    // MARK: Lines

    /// Where a key at the left edge stands with its group, without the comments behind.
    private func place(of key: String) -> Range<Int>? {
        guard let start = lines.firstIndex(where: { Self.key($0) == key }) else { return nil }
        var end = start + 1
        for index in lines.indices[end...] {
            let line = lines[index]
            // Programs that write YAML put the items of a list at the left edge.
            let isBelow = line.hasPrefix(" ") || line.hasPrefix("- ")
            if isBelow, Self.isContent(line) { end = index + 1 }
            guard isBelow || line.isEmpty || line.hasPrefix("#") else { break }
        }
        return start..<end
    }

    private static func isContent(_ line: String) -> Bool {
        line.first { $0 != " " }.map { $0 != "#" } ?? false
    }

    /// The key of a line at the left edge.
    private static func key(_ line: String) -> String? {
        line.first?.isLetter == true ? name(line) : nil
    }

    /// The key of a line, wherever it stands.
    private static func name(_ line: String) -> String? {
        guard isContent(line), let colon = line.firstIndex(of: ":") else { return nil }
        return String(line[..<colon].drop { $0 == " " })
    }

    /// What stands behind the key, without a comment and without quotes.
    private static func value(_ line: String) -> String {
        guard let colon = line.firstIndex(of: ":") else { return "" }
        var value = line[line.index(after: colon)...].drop { $0 == " " }
        if value.hasPrefix("#") { return "" }
        if let comment = value.firstRange(of: " #") { value = value[..<comment.lowerBound] }
        while value.last == " " { value.removeLast() }
        let isQuoted = value.first == "\"" || value.first == "'"
        guard value.count > 1, isQuoted, value.last == value.first else { return String(value) }
        return String(value.dropFirst().dropLast())
    }

    /// Whether a key has lines below it, all of the form `name: value`.
    private static func isFlatGroup(_ block: [String]) -> Bool {
        block.count > 1 && block.dropFirst().allSatisfy { name($0) != nil && !value($0).isEmpty }
    }
}
