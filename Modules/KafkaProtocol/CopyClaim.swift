/// What a mirror says with a batch, so that the leader can keep two mirrors from doubling records.
///
/// The leader refuses the batch with `producerFenced` if another producer has copied records from
/// the same source that this one cannot know of. Kafka and releases up to 0.10.53 skip the claim.
///
/// - Shape: the tagged fields `copySource` and `copyEnd` of a partition in Produce. Client and
///   broker write and read that request by hand.
public struct CopyClaim: Equatable, Sendable {
    /// Stands for the cluster from which the records come.
    public var source: Int64
    /// The offset that the batch gets if only this mirror has written since it looked at the copy.
    public var end: Int64

    private static let sourceTag: UInt32 = 10_000
    private static let endTag: UInt32 = 10_001

    /// Describes a claim.
    public init(source: Int64, end: Int64) {
        self.source = source
        self.end = end
    }

    /// Reads all tagged fields of a partition; nil if they hold no claim.
    public static func read(from reader: inout KafkaReader) throws(KafkaCodecError) -> CopyClaim? {
        var claim = CopyClaim(source: 0, end: -1)
        for _ in 0..<(try reader.readTagCount()) {
            var field = try reader.readTaggedField()
            switch field.tag {
            case sourceTag: claim.source = try field.reader.readInteger(as: Int64.self)
            case endTag: claim.end = try field.reader.readInteger(as: Int64.self)
            default: break
            }
        }
        return claim.end >= 0 ? claim : nil
    }

    /// Writes the tagged fields of a partition, with their count.
    public func write(to writer: inout KafkaWriter) {
        writer.writeUnsignedVarint(2)
        writer.writeTaggedField(Self.sourceTag) { $0.writeInteger(source) }
        writer.writeTaggedField(Self.endTag) { $0.writeInteger(end) }
    }
}
