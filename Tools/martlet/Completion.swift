import Glibc

/// Finds how a command line may go on, for the shells' completion: `martlet complete WORD...`.
///
/// It asks the tools themselves, so that a verb that somebody adds, and an option that a verb gets,
/// complete as well; and the cluster, for the names of topics, groups and brokers.
struct Completion {
    let verbs: VerbFinder
    /// The words before the one that is being typed, without `martlet`.
    private let before: [String]
    /// The beginning of the word that is being typed.
    private let current: String

    /// - Parameter words: those behind `martlet`; the last one is being typed and may be empty.
    init(_ words: [String], _ verbs: VerbFinder) {
        let words = Self.joined(words)
        self.verbs = verbs
        before = Array(words.dropLast())
        current = words.last ?? ""
    }

    /// The words that may stand in place of the last one; none where only the user knows.
    var candidates: [String] {
        all.filter { $0.hasPrefix(current) && $0 != "" }
    }

    /// Puts names and addresses together again, which bash takes apart at colons.
    private static func joined(_ words: [String]) -> [String] {
        var joined: [String] = []
        var isOpen = false
        for word in words {
            let isMark = !word.isEmpty && word.allSatisfy { $0 == ":" || $0 == "=" }
            if isMark || isOpen, let last = joined.popLast() {
                joined.append(last + word)
            } else {
                joined.append(word)
            }
            isOpen = isMark
        }
        return joined
    }

    private var all: [String] {
        guard let verb = before.first else { return verbs.all().map(\.name) + ["help"] }
        if verb == "help" { return before.count == 1 ? verbs.all().map(\.name) : [] }
        guard let path = verbs.path(of: verb), var help = CapturedOutput.of(path, ["--help"]) else {
            return []
        }
        let subcommands = Self.subcommands(in: help)
        if !subcommands.isEmpty, before.count == 1, !current.hasPrefix("-") { return subcommands }
        var subcommand = ""
        if before.count > 1, subcommands.contains(before[1]) {
            subcommand = before[1]
            guard let text = CapturedOutput.of(path, [subcommand, "--help"]) else { return [] }
            help = text
        }
        if let option = before.last, let value = Self.valueName(of: option, help) {
            return values(of: option, named: value, verb)
        }
        if current.hasPrefix("-") { return Self.options(in: help) }
        let typed = before.dropFirst(subcommand.isEmpty ? 1 : 2)
        let place = Self.argumentCount(typed, help)
        guard let argument = Self.argumentName(at: place, help) else { return [] }
        return kind(ofArgument: argument, verb, subcommand).map(names) ?? []
    }

    /// What may follow an option; none where only the user knows.
    private func values(of option: String, named value: Substring, _ verb: String) -> [String] {
        switch (option, value) {
        case ("--context", _), ("--from", "host:port"):
            let text = verbs.path(of: verb).flatMap { CapturedOutput.of($0, ["--contexts"]) } ?? ""
            return text.split(separator: "\n").map(String.init)
        case ("--to", "place"): return ["earliest", "latest"]
        case ("--broker", "id"): return names(.broker)
        default: return Kind(value).map(names) ?? []
        }
    }

    // MARK: What help texts say

    /// The first words of the lines below SUBCOMMANDS.
    private static func subcommands(in help: String) -> [String] {
        let lines = help.split(separator: "\n", omittingEmptySubsequences: false)
        guard let start = lines.firstIndex(of: "SUBCOMMANDS:") else { return [] }
        return lines[(start + 1)...].prefix { !$0.isEmpty }.compactMap { line in
            // Lines that go on with an explanation are further in.
            guard line.hasPrefix("  "), !line.hasPrefix("   ") else { return nil }
            return line.split(separator: " ").first.map(String.init)
        }
    }

    /// The parts of lines such as `  -e, --exit   Exit at the end.`; `--wait/--no-wait` are two.
    private static func options(in help: String) -> [String] {
        var options: [String] = []
        for line in help.split(separator: "\n") where line.hasPrefix("  -") {
            for word in line.split(whereSeparator: { " ,/".contains($0) }) {
                guard word.hasPrefix("-") else { break }
                options.append(String(word))
            }
        }
        return options
    }

    /// What the help calls an option's value: `topic` for `--read <topic>`; nil for a flag.
    private static func valueName(of option: String, _ help: String) -> Substring? {
        guard option.hasPrefix("-") else { return nil }
        for line in help.split(separator: "\n") where line.hasPrefix("  -") {
            let words = line.split(separator: " ")
            let spellings = words.prefix { $0.hasPrefix("-") }
            guard spellings.contains(where: { $0 == option || $0 == option + "," }) else {
                continue
            }
            return words.dropFirst(spellings.count).first.flatMap(placeholder)
        }
        return nil
    }

    /// The first name in angle brackets: `topic` for `[<topic>[/<n>]`; nil for other words.
    private static func placeholder(_ word: Substring) -> Substring? {
        let rest = word.drop { $0 == "[" }
        return rest.first == "<" ? rest.dropFirst().prefix { $0 != ">" } : nil
    }

    /// How many of the words are neither options nor their values.
    private static func argumentCount(_ words: ArraySlice<String>, _ help: String) -> Int {
        var count = 0
        var isValue = false
        for word in words {
            if !isValue, !word.hasPrefix("-") { count += 1 }
            isValue = !isValue && valueName(of: word, help) != nil
        }
        return count
    }

    /// What the usage calls the argument at a place, counted from 0; nil if there is none.
    private static func argumentName(at place: Int, _ help: String) -> Substring? {
        let usage = help.split(separator: "\n").first { $0.hasPrefix("USAGE:") } ?? ""
        let words = usage.split(separator: " ").prefix { word in
            !word.hasPrefix("-") && !word.hasPrefix("[-") && !word.contains("<option")
        }
        let names = words.compactMap(placeholder)
        if place < names.count { return names[place] }
        return words.last?.hasPrefix("...") == true ? names.last : nil
    }

    // MARK: What the cluster has

    private enum Kind {
        case topic
        case group
        case broker
        case user

        /// The kind that a name in a help text stands for, such as `topic[/n]` or `broker,...`.
        init?(_ name: Substring) {
            switch name.prefix(while: \.isLetter) {
            case "topic": self = .topic
            case "group": self = .group
            case "broker": self = .broker
            case "user": self = .user
            default: return nil
            }
        }
    }

    /// The kind of an argument with this name in the usage; nil if the cluster cannot list it.
    private func kind(ofArgument name: Substring, _ verb: String, _ subcommand: String) -> Kind? {
        switch (verb, subcommand, name) {
        // The name is new, or that of a topic in a backup.
        case (_, "create", _), ("restore", _, _): nil
        case ("topic", _, "name"): .topic
        case ("group", _, "name"): .group
        case ("cluster", "can-stop", _): before.contains("--controller") ? nil : .broker
        case ("cluster", "decommission", _): .broker
        default: Kind(name)
        }
    }

    /// The names that the cluster of this command line has; none if it does not answer at once.
    private func names(_ kind: Kind) -> [String] {
        let (verb, list) =
            switch kind {
            case .topic: ("topic", "list")
            case .group: ("group", "list")
            case .broker: ("cluster", "brokers")
            case .user: ("user", "list")
            }
        guard let path = verbs.path(of: verb), let clusterOptions else { return [] }
        // The user's context may ask for JSON.
        setenv("MARTLET_OUTPUT", "text", 1)
        let text = CapturedOutput.of(path, [list, "--timeout", "1"] + clusterOptions) ?? ""
        let lines = text.split(separator: "\n")
        guard kind == .broker else {
            // A client can name its group "--bootstrap=HOST:PORT", which a verb would obey.
            return lines.filter { $0.utf8.first != UInt8(ascii: "-") }.map(String.init)
        }
        // A table with a head; the number comes first.
        return lines.dropFirst().compactMap { $0.split(separator: " ").first.map(String.init) }
    }

    /// The options that say which cluster is meant; nil while that is not known.
    private var clusterOptions: [String]? {
        // A mirror copies the topics of the other cluster.
        if before.first == "mirror" {
            return value(of: "--from").map { [$0.contains(":") ? "--bootstrap" : "--context", $0] }
        }
        return ["--bootstrap", "--context"].flatMap { option in
            value(of: option).map { [option, $0] } ?? []
        }
    }

    /// The value that was typed for an option.
    private func value(of option: String) -> String? {
        for (place, word) in before.enumerated().reversed() {
            if word.hasPrefix("\(option)=") { return String(word.dropFirst(option.count + 1)) }
            if word == option, place + 1 < before.count { return before[place + 1] }
        }
        return nil
    }
}
