/// Which letters in a partition of a dead letter topic `martlet dead-letters retry --all` has sent.
///
/// - Shape: an offset of ``group``. Its note is the offset from which half messages still wait.
///   After a restore, further letters that wait may follow: `17 0-2 9-10` also names 0, 1 and 9.
public struct RetriedLetters: Equatable, Sendable {
    /// The consumer group that keeps this.
    ///
    /// Brokers know the name, and never let its offsets expire.
    public static let group = "martlet-dead-letters"
    /// The most half messages that a note names one by one: brokers limit its size.
    private static let halvesMax = 50

    /// From here on all letters wait.
    private var next: Int64
    /// From here on half messages wait.
    private var firstHalf: Int64
    /// Other offsets at which letters wait.
    private var others: [Range<Int64>]

    /// Reads what the group has committed; with nil all letters wait.
    public init(_ committed: GroupOffset?) {
        let words = committed?.note.split(separator: " ") ?? []
        let offset = committed?.offset ?? 0
        next = offset
        firstHalf = min(words.first.flatMap { Int64($0) } ?? offset, offset)
        others = words.dropFirst().compactMap { word in
            let ends = word.split(separator: "-").compactMap { Int64($0) }
            return ends.count == 2 && ends[0] < ends[1] ? ends[0]..<ends[1] : nil
        }
    }

    /// What the group has to commit.
    public var committed: GroupOffset {
        let ranges = others.filter { !$0.isEmpty }.map { " \($0.lowerBound)-\($0.upperBound)" }
        return GroupOffset(offset: next, note: "\(firstHalf)" + ranges.joined())
    }

    /// The offset before which nothing waits.
    public var start: Int64 { others.reduce(firstHalf) { min($0, $1.lowerBound) } }

    /// All offsets that it names.
    public var offsets: [Int64] {
        [next, firstHalf] + others.flatMap { [$0.lowerBound, $0.upperBound] }
    }

    /// Whether a letter is still to be dealt with.
    public func waits(_ offset: Int64, isHalf: Bool) -> Bool {
        offset >= (isHalf ? firstHalf : next) || others.contains { $0.contains(offset) }
    }

    /// How it is when all letters before `end` are sent, except some half messages.
    ///
    /// - Parameter halves: their offsets, in order.
    public func advanced(to end: Int64, without halves: [Int64]) -> RetriedLetters {
        let early = halves.prefix(Self.halvesMax).filter { $0 < firstHalf }
        var new = self
        new.next = max(next, end)
        new.firstHalf = halves.dropFirst(early.count).first ?? max(firstHalf, end)
        new.others = early.map { $0..<$0 + 1 } + others.map { $0.clamped(to: end..<Int64.max) }
        return RetriedLetters(new.committed)
    }

    /// How it is in a copy of the partition.
    ///
    /// Letters that others have written there wait.
    func translated(by progress: CopyProgress) -> RetriedLetters {
        let end = progress.translate(next)
        var new = self
        (new.next, new.firstHalf) = (end, progress.translate(firstHalf))
        new.others = others.map {
            let first = progress.translate($0.lowerBound)
            return first..<max(first, progress.translate($0.upperBound))
        }
        new.others += progress.foreign.filter { $0.lowerBound < end }
        return new
    }
}

extension CopyProgress {
    /// What a group commits in the copy that has committed this in the source.
    public func translate(_ committed: GroupOffset, ofGroup group: String) -> GroupOffset {
        guard group == RetriedLetters.group else {
            return GroupOffset(offset: translate(committed.offset), note: committed.note)
        }
        return RetriedLetters(committed).translated(by: self).committed
    }
}
