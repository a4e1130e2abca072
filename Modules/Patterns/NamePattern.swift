import CPCRE2

/// Why a regular expression cannot be used.
public struct PatternError: Error, Equatable, Sendable, CustomStringConvertible {
    /// The reason, as a part of a sentence.
    public let description: String

    /// Makes an error of its reason.
    public init(_ description: String) { self.description = description }
}

/// A regular expression that whole names are compared with, in bounded time.
///
/// - Thread: one at a time.
public final class NamePattern {
    /// The longest pattern, in bytes.
    public static let bytesMax = 8_192

    /// Numbers that one match may keep: six for each way through the pattern that is still open.
    private static let workspaceCount = 12_000
    /// How often one match may begin anew inside the pattern, as it does to look ahead.
    private static let stepsMax: UInt32 = 500
    /// How deep it may do so.
    private static let depthMax: UInt32 = 4
    /// How many properties, such as `\pL`, a pattern may name.
    private static let propertiesMax = 32

    private let code: OpaquePointer

    /// Whether a pattern is read or refused within about a millisecond; others may take twenty.
    public static func isQuickToRead(_ text: String) -> Bool {
        text.utf8.count <= 1_024 || text.utf8.count > bytesMax
    }

    /// Reads a pattern.
    public init(_ text: String) throws(PatternError) {
        guard text.utf8.count <= Self.bytesMax else {
            throw PatternError("it is longer than \(Self.bytesMax) bytes")
        }
        try Self.refuseCostlyParts(of: Array(text.utf8))
        var (error, offset) = (Int32(0), 0)
        // To optimize the start, PCRE2 would search the whole code for each reference to a group.
        let quick = PCRE2_NO_AUTO_POSSESS | PCRE2_NO_START_OPTIMIZE
        let options = PCRE2_ANCHORED | PCRE2_NEVER_UTF | PCRE2_NEVER_UCP | quick
        var compiled = pcre2_compile_8(text, text.utf8.count, options, &error, &offset, nil)
        if compiled == nil, error == PCRE2_ERROR_CLASS_INVALID_RANGE {
            let (bytes, added) = Self.quotingHyphens(in: Array(text.utf8))
            compiled = pcre2_compile_8(bytes, bytes.count, options, &error, &offset, nil)
            offset -= added.count { $0 < offset }
        }
        guard let code = compiled else {
            throw PatternError("\(Self.message(of: error)) at position \(offset)")
        }
        var references: UInt32 = 0
        pcre2_pattern_info_8(code, UInt32(PCRE2_INFO_BACKREFMAX), &references)
        guard references == 0 else {
            pcre2_code_free_8(code)
            throw PatternError("it refers to an earlier group")
        }
        self.code = code
    }

    deinit { pcre2_code_free_8(code) }

    /// Puts a backslash before each hyphen that follows a set, and tells where it has put them.
    ///
    /// For RE2 the hyphen in `[\w-.]` is a plain one; PCRE2 takes it for a wrong range. Outside of
    /// brackets the backslash changes nothing.
    private static func quotingHyphens(in bytes: [UInt8]) -> (bytes: [UInt8], added: [Int]) {
        var (quoted, added) = ([UInt8](), [Int]())
        var rest = bytes[...]
        while !rest.isEmpty {
            let isEscape = rest.first == UInt8(ascii: "\\")
            let letter = isEscape ? rest.dropFirst().first ?? 0 : 0
            var length = isEscape || rest.starts(with: ":]".utf8) ? 2 : 1
            var isSet = isEscape ? "dDsSwW".utf8.contains(letter) : length == 2
            if "pP".utf8.contains(letter) {
                let hasBraces = rest.dropFirst(2).first == UInt8(ascii: "{")
                length = hasBraces ? rest.prefix { $0 != UInt8(ascii: "}") }.count + 1 : 3
                isSet = true
            }
            quoted += rest.prefix(length)
            rest = rest.dropFirst(length)
            if isSet, rest.first == UInt8(ascii: "-") {
                added.append(quoted.count)
                quoted.append(UInt8(ascii: "\\"))
            }
        }
        return (quoted, added)
    }

    /// Refuses what can keep PCRE2 busy for long within one call, which nothing interrupts.
    ///
    /// For each call of a group it searches the whole code while it reads a pattern. The properties
    /// in a class are tried one by one at each step of a match. Quoted text counts too: no topic's
    /// name has `(` or `\`.
    private static func refuseCostlyParts(of bytes: [UInt8]) throws(PatternError) {
        var properties = 0
        for place in bytes.indices {
            func has(_ text: String, at offset: Int) -> Bool {
                bytes.dropFirst(place + offset).starts(with: text.utf8)
            }
            var isCall = false
            if bytes[place] == UInt8(ascii: "\\") {
                if has("p", at: 1) || has("P", at: 1) { properties += 1 }
                isCall = has("g<", at: 1) || has("g'", at: 1)
            } else if bytes[place] == UInt8(ascii: "("), has("?", at: 1) {
                let hasSign = has("+", at: 2) || has("-", at: 2)
                let next = bytes.dropFirst(place + (hasSign ? 3 : 2)).first ?? 0
                let isNumber = (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(next)
                isCall = isNumber || has("R", at: 2) || has("&", at: 2) || has("P>", at: 2)
            }
            guard !isCall else { throw PatternError("it calls a group at position \(place)") }
        }
        guard properties <= propertiesMax else {
            throw PatternError("it names more than \(propertiesMax) properties of characters")
        }
    }

    /// The names that match, in their order.
    ///
    /// - Parameter time: how long this thread may compute for all of them; waiting does not count.
    public func matches(among names: [String], within time: Duration) throws(PatternError)
        -> [String]
    {
        let (result, limits) = (
            pcre2_match_data_create_8(1, nil), pcre2_match_context_create_8(nil)
        )
        defer {
            pcre2_match_data_free_8(result)
            pcre2_match_context_free_8(limits)
        }
        guard let result, let limits else { throw PatternError("there is no memory for it") }
        pcre2_set_match_limit_8(limits, Self.stepsMax)
        pcre2_set_depth_limit_8(limits, Self.depthMax)
        var workspace = [Int32](repeating: 0, count: Self.workspaceCount)
        let end = Self.processorTime + time
        var found: [String] = []
        for name in names {
            let outcome = pcre2_dfa_match_8(
                code,
                name,
                name.utf8.count,
                0,
                0,
                result,
                limits,
                &workspace,
                Self.workspaceCount
            )
            if outcome >= 0 {
                // The longest match comes first. PCRE2_ENDANCHORED lets shorter ones through here.
                if pcre2_get_ovector_pointer_8(result)[1] == name.utf8.count { found.append(name) }
            } else if outcome != PCRE2_ERROR_NOMATCH {
                throw PatternError("it is too complex: \(Self.message(of: outcome))")
            }
            guard Self.processorTime <= end else { throw PatternError("it takes too long") }
        }
        return found
    }

    /// How long this thread has computed.
    private static var processorTime: Duration {
        var time = timespec()
        clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time)
        return .seconds(time.tv_sec) + .nanoseconds(time.tv_nsec)
    }

    private static func message(of error: Int32) -> String {
        var text = [UInt8](repeating: 0, count: 256)
        let length = pcre2_get_error_message_8(error, &text, 256)
        return String(decoding: text.prefix(max(Int(length), 0)), as: UTF8.self)
    }
}
