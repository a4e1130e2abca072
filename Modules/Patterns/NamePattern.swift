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

    private let code: OpaquePointer

    /// Reads a pattern; this is quick.
    public init(_ text: String) throws(PatternError) {
        guard text.utf8.count <= Self.bytesMax else {
            throw PatternError("it is longer than \(Self.bytesMax) bytes")
        }
        var (error, offset) = (Int32(0), 0)
        let options = PCRE2_ANCHORED | PCRE2_NEVER_UTF | PCRE2_NEVER_UCP | PCRE2_NO_AUTO_POSSESS
        guard let code = pcre2_compile_8(text, text.utf8.count, options, &error, &offset, nil)
        else { throw PatternError("\(Self.message(of: error)) at position \(offset)") }
        var references: UInt32 = 0
        pcre2_pattern_info_8(code, UInt32(PCRE2_INFO_BACKREFMAX), &references)
        guard references == 0 else {
            pcre2_code_free_8(code)
            throw PatternError("it refers to an earlier group")
        }
        self.code = code
    }

    deinit { pcre2_code_free_8(code) }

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
