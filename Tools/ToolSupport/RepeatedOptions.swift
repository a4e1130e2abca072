import ArgumentParser
import FoundationEssentials
import Model

/// Finds an option that takes one value and has got two: the parser would keep the last one
/// without a word.
enum RepeatedOptions {
    /// What is needed of the parser's description of a command.
    private struct Description: Decodable {
        let command: Command
    }

    private struct Command: Decodable {
        let arguments: [Parameter]?
    }

    private struct Parameter: Decodable {
        let kind: String
        let isRepeating: Bool
        let names: [Spelling]?
        let preferredName: Spelling?
    }

    private struct Spelling: Decodable {
        let kind: String
        let name: String

        var word: String { kind == "long" ? "--\(name)" : "-\(name)" }
    }

    /// The name of the first such option in words that the parser has taken; nil if there is none.
    ///
    /// The same value may be given again, as when an advised command is pasted behind an alias.
    static func first(in words: [String], of command: any ParsableCommand.Type) -> String? {
        var rest: ArraySlice<String> = words.prefix { $0 != "--" }
        guard rest.filter({ $0.hasPrefix("-") }).count > 1 else { return nil }
        let options = Self.options(of: command)
        var values: [String: String] = [:]
        while let word = rest.popFirst() {
            guard word.hasPrefix("-") else { continue }
            let head = String(word.prefix { $0 != "=" })
            // Short flags may stand before a short option, as in `-ec 5`.
            let written = head.hasPrefix("--") ? head : "-\(head.suffix(1))"
            guard let option = options[written] else { continue }
            let joined = String(word.dropFirst(head.count + 1))
            let value: String = head == word ? (rest.popFirst() ?? "") : joined
            guard !option.isRepeating, let name = option.preferredName?.word else { continue }
            if let earlier = values[name], earlier != value { return name }
            values[name] = value
        }
        return nil
    }

    /// The options that take a value, by each of their names.
    private static func options(of command: any ParsableCommand.Type) -> [String: Parameter] {
        let json = Data(command._dumpHelp().utf8)
        guard (try? json.withUnsafeBytes { try JSONNesting.validate($0) }) != nil else {
            return [:]
        }
        let description = try? JSONDecoder().decode(Description.self, from: json)
        let all: [Parameter] = description?.command.arguments ?? []
        var found: [String: Parameter] = [:]
        for option in all where option.kind == "option" {
            for name in option.names ?? [] { found[name.word] = option }
        }
        return found
    }
}
