import Model

/// Which offset a record has in a copy of its partition.
///
/// The copy begins elsewhere when the source had lost its oldest records, and falls behind at each
/// gap: where records were compacted away, and at the markers of transactions.
///
/// - Invariant: a translated offset is never behind the record that is meant. Where the map has
///   forgotten details it is before that one, so that a consumer reads some records twice.
/// - Source: `OffsetSyncStore` of Kafka's MirrorMaker 2 works in the same way.
public struct OffsetMap: Equatable, Sendable {
    /// Records that follow each other without a gap in both partitions.
    struct Stretch: Equatable {
        /// The first one's offset in the source.
        var source: Int64
        /// The first one's offset in the copy.
        var target: Int64
        /// How many there are.
        var count: Int64
    }

    /// The most stretches that are remembered; the oldest details go first.
    static let stretchesMax = 100

    private(set) var stretches: [Stretch] = []

    /// A map of nothing.
    public init() {}

    /// Notes that records were copied; they are behind all that were noted before.
    public mutating func add(_ source: Range<Int64>, at target: Int64) {
        let count = Int64(source.count)
        if let last = stretches.last, last.source + last.count == source.lowerBound,
            last.target + last.count == target
        {
            stretches[stretches.count - 1].count += count
            return
        }
        stretches.append(Stretch(source: source.lowerBound, target: target, count: count))
        if stretches.count > Self.stretchesMax { forget() }
    }

    /// Forgets the offsets of the source from one on: other records have got them.
    mutating func cut(from offset: Int64) {
        stretches.removeAll { $0.source >= offset }
        guard let last = stretches.last else { return }
        stretches[stretches.count - 1].count = min(last.count, offset - last.source)
    }

    /// Where a consumer goes on in the copy that wants an offset of the source next.
    ///
    /// Nil while nothing was copied. What is not copied yet translates to the copy's end.
    public func translate(_ offset: Int64) -> Int64? {
        guard let first = stretches.first else { return nil }
        guard offset > first.source else { return first.target }
        let found = stretches[stretches.firstPosition { $0.source > offset } - 1]
        return found.target + min(offset - found.source, found.count)
    }

    /// Forgets the stretch that is missed least: one whose neighbours are close to each other for
    /// their distance from the end.
    private mutating func forget() {
        let end = stretches[stretches.count - 1].source
        var (least, place) = (Double.infinity, 1)
        for index in 1..<stretches.count - 1 {
            let span = stretches[index + 1].source - stretches[index - 1].source
            let worth = Double(span) / Double(end - stretches[index].source + 1)
            if worth < least { (least, place) = (worth, index) }
        }
        stretches.remove(at: place)
    }
}

/// As a list of numbers: three for each stretch.
extension OffsetMap: Codable {
    /// Reads the list.
    ///
    /// - Throws: `DecodingError` for a list that no map has written.
    public init(from decoder: any Decoder) throws {
        let container = try decoder.singleValueContainer()
        let numbers = try container.decode([Int64].self)
        var last = Stretch(source: -1, target: -1, count: 0)
        for start in stride(from: 0, to: numbers.count - numbers.count % 3, by: 3) {
            let next = Stretch(
                source: numbers[start],
                target: numbers[start + 1],
                count: numbers[start + 2]
            )
            let isSound =
                next.count > 0 && next.count < .max / 4 && next.source < .max / 4
                && next.target < .max / 4 && next.source >= last.source + last.count
                && next.target >= last.target + last.count && next.source >= 0 && next.target >= 0
            guard isSound else {
                throw DecodingError.dataCorruptedError(
                    in: container,
                    debugDescription: "offsets that do not grow"
                )
            }
            stretches.append(next)
            last = next
        }
    }

    /// Writes the list.
    public func encode(to encoder: any Encoder) throws {
        var container = encoder.singleValueContainer()
        try container.encode(stretches.flatMap { [$0.source, $0.target, $0.count] })
    }
}
