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
        if let lacking = LackingTopicConfig.named(key), lacking.offValue == plain(value, .boolean) {
            return nil
        }
        guard let config = TopicConfig.named(key) else { return value }
        return plain(value, config.kind)
    }

    /// The plain settings of a new topic; of a repeated key only the last value is looked at.
    static func plain(ofTopic given: [(key: String, value: String?)]) -> [String: String] {
        var last: [String: String] = [:]
        for (key, value) in given where value != nil { last[key] = value }
        var settings: [String: String] = [:]
        for (key, value) in last { settings[key] = plain(value, ofTopicKey: key) }
        return settings
    }

    /// Looks at bytes: going through the characters of a long request would take seconds.
    private static func trimmed(_ text: Substring) -> String {
        func isKept(_ byte: UInt8) -> Bool { byte != 32 && (byte < 9 || byte > 13) }
        let bytes = Array(text.utf8)
        guard let first = bytes.firstIndex(where: isKept), let last = bytes.lastIndex(where: isKept)
        else { return "" }
        return String(decoding: bytes[first...last], as: UTF8.self)
    }
}
