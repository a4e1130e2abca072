import ArgumentParser
import FoundationEssentials

extension Terminal {
    /// Writes a value to stdout as JSON on a line of its own, for listings without an end.
    ///
    /// Names are those of ``put(json:snakeCase:)``.
    public static func put(jsonLine value: some Encodable) throws {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        encoder.keyEncodingStrategy = .convertToSnakeCase
        try put(encoded: try encoder.encode(value))
    }

    /// Writes a value to stdout as JSON, with names such as `under_replicated`.
    ///
    /// What is nil is left out. Programs rely on the names: a released one is never changed.
    ///
    /// - Parameter snakeCase: false for another program's format, whose names stay as they are.
    public static func put(json value: some Encodable, snakeCase: Bool = true) throws {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes]
        if snakeCase { encoder.keyEncodingStrategy = .convertToSnakeCase }
        try put(encoded: try encoder.encode(value))
    }

    /// Writes a list as JSON; if it may lack something, the tool then ends with 1.
    ///
    /// The list itself has no place for a warning, and a script does not read standard error.
    public static func put(json list: [some Encodable], isWhole: Bool) throws {
        try put(json: list)
        if !isWhole { throw ExitCode(ToolStatus.refused.rawValue) }
    }

    private static func put(encoded json: Data) throws(ToolFailure) {
        _ = try deliver(escapingControls(inJSON: Array(json)) + [UInt8(ascii: "\n")], to: 1)
    }

    /// The same JSON, with escapes for the letters beyond ASCII that steer a terminal or hide.
    static func escapingControls(inJSON bytes: [UInt8]) -> [UInt8] {
        guard bytes.contains(where: { $0 >= 0x7f }) else { return bytes }
        var result: [UInt8] = []
        for scalar in String(decoding: bytes, as: UTF8.self).unicodeScalars {
            switch scalar.value < 0x7f ? .otherLetter : scalar.properties.generalCategory {
            case .control, .format, .lineSeparator, .paragraphSeparator:
                for unit in scalar.utf16 {
                    let digits = String(0x10000 + Int(unit), radix: 16).dropFirst()
                    result += "\\u\(digits)".utf8
                }
            default: result += scalar.utf8
            }
        }
        return result
    }
}
