import Metadata

/// Takes the values of settings as Kafka takes them.
///
/// Only one spelling reaches the controllers, so daemons of older releases can read what is stored.
enum ConfigSpelling {
    /// Longer values are wrong in any spelling, and are passed on as they are.
    static let bytesMax = 1_024

    /// A value without spaces at its ends or around the commas of a list, and with `true` and
    /// `false` in small letters: Python clients send `True`.
    ///
    /// - Parameter kind: what the setting holds; nil if that is not known.
    static func plain(_ value: String, _ kind: TopicConfig.Kind?) -> String {
        guard value.utf8.count <= bytesMax else { return value }
        switch kind {
        case .boolean: return trimmed(value[...]).lowercased()
        case .list:
            let parts = value.split(separator: ",", omittingEmptySubsequences: false)
            return parts.map(trimmed).joined(separator: ",")
        default: return trimmed(value[...])
        }
    }

    /// The plain value of a topic's setting; nil if it only switches off what Martlet lacks.
    static func plain(_ value: String, ofTopicKey key: String) -> String? {
        if LackingTopicConfig.named(key)?.offValue == plain(value, .boolean) { return nil }
        return plain(value, TopicConfig.named(key)?.kind)
    }

    private static func trimmed(_ text: Substring) -> String {
        var rest = text.drop(while: \.isWhitespace)
        while rest.last?.isWhitespace == true { rest.removeLast() }
        return String(rest)
    }
}
