/// Which rows of a long list are wanted.
public struct RowRange: Equatable, Sendable {
    /// The most rows that are given at once.
    public static let limitMax = 500

    /// How many rows are left out at the start.
    public let offset: Int
    /// How many rows are given.
    public let limit: Int

    /// Takes any numbers, and brings them into their ranges.
    public init(offset: Int = 0, limit: Int = 50) {
        self.offset = max(0, offset)
        self.limit = min(max(1, limit), Self.limitMax)
    }
}

/// A part of a long list.
public struct Listing<Row: Encodable & Equatable & Sendable>: Encodable, Equatable, Sendable {
    /// The rows that were wanted.
    public var rows: [Row] = []
    /// How many rows stand before them.
    public var offset = 0
    /// How many rows the whole list has.
    public var total = 0
    /// A sentence if the whole list may lack rows.
    public var gap: String?
}

extension Listing {
    init(_ all: [Row], _ range: RowRange) {
        self.init(
            rows: Array(all.dropFirst(range.offset).prefix(range.limit)),
            offset: range.offset,
            total: all.count
        )
    }

    func map<Other>(_ change: (Row) -> Other) -> Listing<Other> {
        Listing<Other>(rows: rows.map(change), offset: offset, total: total, gap: gap)
    }
}

/// How topics are sorted: names upwards, numbers downwards.
public enum TopicOrder: String, CaseIterable, Sendable {
    /// By name.
    case name
    /// By bytes in and out.
    case rate
    /// By bytes that are kept.
    case size
    /// By the number of partitions.
    case partitions
}

/// How groups are sorted: names upwards, numbers downwards.
public enum GroupOrder: String, CaseIterable, Sendable {
    /// By name.
    case name
    /// By lag.
    case lag
    /// By the number of members.
    case members
}
