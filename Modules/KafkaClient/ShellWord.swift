/// Names that clients have chosen, for commands that a person is told to run.
public enum ShellWord {
    /// A name as the last argument of a command, where it cannot pass for an option.
    public static func last(_ name: String) -> String {
        (looksLikeOption(name) ? "-- " : "") + of(name)
    }

    /// A topic or `topic/n`, and options: these come first if the name could pass for one.
    public static func topic(_ name: String, with options: String = "") -> String {
        let words = looksLikeOption(name) ? [options, "--", place(name)] : [place(name), options]
        return words.filter { !$0.isEmpty }.joined(separator: " ")
    }

    /// The option `--partition` with `topic/n` as its value.
    public static func partitionOption(_ name: String) -> String {
        "--partition" + (looksLikeOption(name) ? "=" : " ") + place(name)
    }

    /// A word of which a shell makes this very text, and that cannot steer a terminal.
    public static func of(_ text: String) -> String {
        let scalars = text.unicodeScalars
        if !scalars.isEmpty, scalars.allSatisfy(isPlain) { return text }
        guard scalars.contains(where: isHidden) else {
            // In fish a backslash means something between quotes, too, and could undo them.
            let parts: [String] = scalars.map { $0 == "'" || $0 == "\\" ? "'\\\($0)'" : String($0) }
            return "'\(parts.joined())'"
        }
        let bytes = text.utf8.map { byte -> String in
            let scalar = Unicode.Scalar(byte)
            if isPlain(scalar) { return String(scalar) }
            return (byte < 16 ? #"\x0"# : #"\x"#) + String(byte, radix: 16)
        }
        return "$'" + bytes.joined() + "'"
    }

    private static func looksLikeOption(_ name: String) -> Bool {
        name.utf8.first == UInt8(ascii: "-")
    }

    private static func place(_ name: String) -> String {
        name.unicodeScalars.allSatisfy { isPlain($0) || $0 == "/" } ? name : of(name)
    }

    private static func isPlain(_ scalar: Unicode.Scalar) -> Bool {
        switch scalar {
        case "a"..."z", "A"..."Z", "0"..."9", ".", "_", "-": true
        default: false
        }
    }

    private static func isHidden(_ scalar: Unicode.Scalar) -> Bool {
        switch scalar.properties.generalCategory {
        case .control, .format, .lineSeparator, .paragraphSeparator: true
        default: false
        }
    }
}
