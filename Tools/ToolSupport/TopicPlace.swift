import ArgumentParser
import Model

/// A topic or one of its partitions, as it is typed: `orders` or `orders/0`.
public struct TopicPlace: Sendable {
    /// The topic's name.
    public let topic: String
    /// The partition's number; nil for all of them.
    public let partition: Int32?

    /// As it is typed.
    public var text: String { partition.map { "\(topic)/\($0)" } ?? topic }

    /// Reads a place; made for `@Argument(transform:)`.
    ///
    /// - Throws: `ValidationError` if the text is none.
    public static func parse(_ text: String) throws -> TopicPlace {
        let parts = text.split(separator: "/", omittingEmptySubsequences: false)
        let number = parts.count == 2 ? Int32(parts[1]) : nil
        guard parts.count <= 2, TopicName(String(parts[0])) != nil,
            parts.count == 1 || number ?? -1 >= 0
        else { throw ValidationError("'\(text)' is neither TOPIC nor TOPIC/PARTITION") }
        return TopicPlace(topic: String(parts[0]), partition: number)
    }
}
