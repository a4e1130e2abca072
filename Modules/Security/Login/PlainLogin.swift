/// The one message of a client that sends its password itself.
///
/// - Shape: `[USER] NUL USER NUL PASSWORD`.
/// - Source: RFC 4616.
public struct PlainLogin: Equatable, Sendable {
    /// The user's name.
    public let user: String
    /// The password.
    public let password: String

    /// The longest password, in bytes.
    static let passwordBytesMax = 1_024

    /// Reads a message; nil if it is none.
    public init?(_ message: [UInt8]) {
        guard message.count <= 3 * Self.passwordBytesMax else { return nil }
        let parts = message.split(separator: 0, omittingEmptySubsequences: false)
        guard parts.count == 3, (1...Self.passwordBytesMax).contains(parts[2].count),
            // To act for another user is not supported.
            !parts[1].isEmpty, parts[0].isEmpty || parts[0] == parts[1],
            LoginUsers.isQuickToCompare(parts[1]),
            let user = String(validating: parts[1], as: UTF8.self),
            let password = String(validating: parts[2], as: UTF8.self)
        else { return nil }
        self.user = user
        self.password = password
    }
}
