/// Makes the commands that a tool advises name the cluster that it has asked.
///
/// Else a pasted one goes to the default cluster, which may have the same topics and brokers.
/// It works on finished texts, since daemons write some of them and know no contexts.
public enum AdvisedCommands {
    /// The shell words that name the cluster of the running verb.
    @TaskLocal static var clusterWords: [String] = []

    private static let verbs: Set<String> = [
        "acl", "cluster", "dead-letters", "delayed", "group", "log", "topic", "txn", "user",
    ]

    /// Commands that get no cluster: `brokers` is advised with another address, and the others work
    /// on files.
    private static let leftAlone: Set<String> = [
        "cluster accept-copy", "cluster recover-controllers", "log dump", "log verify",
        "cluster brokers",
    ]

    /// Puts the cluster behind each `martlet VERB SUBCOMMAND`: at the end it could follow a `--`.
    public static func naming(in text: String) -> String {
        guard !clusterWords.isEmpty else { return text }
        let options = clusterWords.joined(separator: " ")
        var words = Self.words(of: text)
        for place in words.indices.dropFirst(2) {
            // A command may begin a line, and only blanks divide the words.
            let word = words[place - 2].split(separator: "\n").last ?? ""
            let (program, verb) = (word.drop { "`(".contains($0) }, words[place - 1])
            guard program == "martlet" else { continue }
            let name = words[place].prefix { $0.isLowercase || $0 == "-" }
            let rest = words[place].dropFirst(name.count)
            // "martlet log dump: …" is the beginning of a message, not a command.
            guard name.first?.isLowercase == true, rest.first != ":", takesCluster(verb, name)
            else { continue }
            // One that names a context already is for another user.
            if words.dropFirst(place + 1).first == "--context" { continue }
            words[place] = "\(name) \(options)\(rest)"
        }
        return words.joined(separator: " ")
    }

    /// The same with the shell words of one cluster, for a verb that works with two.
    public static func naming(cluster: [String], in text: String) -> String {
        $clusterWords.withValue(cluster) { naming(in: text) }
    }

    private static func takesCluster(_ verb: String, _ name: Substring) -> Bool {
        let command = "\(verb) \(name)"
        return command == "cert status" || (verbs.contains(verb) && !leftAlone.contains(command))
    }

    /// Splits at blanks, but not within a quoted name, which may look like a command.
    private static func words(of text: String) -> [String] {
        var words: [String] = []
        var (word, isQuoted, isEscaped) = ("", false, false)
        for scalar in text.unicodeScalars {
            if scalar == " ", !isQuoted {
                words.append(word)
                word = ""
            } else {
                word.unicodeScalars.append(scalar)
            }
            // Only a word that begins with ' is quoted; elsewhere that sign is an apostrophe.
            if scalar == "'", !isEscaped, word.unicodeScalars.first == "'" { isQuoted.toggle() }
            isEscaped = scalar == "\\" && !isQuoted && !isEscaped
        }
        return words + [word]
    }
}
