import DequeModule
import NIOCore

/// The markers that are to be tried again, in one line for each partition.
///
/// Thousands of transactions can wait for the same full disk. If all their markers were tried
/// every few seconds, they would crowd out those for sound partitions. So if a line is long, at
/// most one of its markers is tried in each tick. Each success lets two more go, unless the
/// line has its share of attempts under way.
struct FailedMarkers<Marker> {
    /// A partition by its name: a marker stays in its line if the topic is created again.
    struct Place: Hashable {
        let topic: String
        let partition: Int32
    }

    private var lines: [Place: Deque<(marker: Marker, time: NIODeadline)>] = [:]
    /// How many markers that have failed before are waiting for an answer.
    private var underWay: [Place: Int] = [:]

    /// A line with more markers than this is long.
    static var shortLineMax: Int { 10 }

    /// About so many attempts of all lines are under way: new markers wait behind them.
    ///
    /// Each line has an equal share, so a partition that does not answer holds up no other.
    static var underWayMax: Int { 4_000 }

    /// Keeps a marker until a time, or until others have succeeded in its partition.
    mutating func add(_ marker: Marker, for place: Place, until time: NIODeadline) {
        lines[place, default: []].append((marker, time))
    }

    /// Takes the markers that are to be tried in this tick.
    ///
    /// - Parameter needsCall: whether an attempt for a partition would ask its leader. If it would
    ///   not, since the topic is missing, all markers that are due are taken.
    mutating func takeDue(at now: NIODeadline, needsCall: (Place) -> Bool) -> [Marker] {
        var due: [Marker] = []
        for place in Array(lines.keys) {
            guard var line = lines.removeValue(forKey: place) else { continue }
            let isLimited = line.count > Self.shortLineMax && needsCall(place)
            for _ in 0..<(isLimited ? 1 : line.count) {
                let one = line.removeFirst()
                if one.time <= now { due.append(one.marker) } else { line.append(one) }
            }
            if !line.isEmpty { lines[place] = line }
        }
        return due
    }

    /// Notes that a marker which has failed before is sent again.
    mutating func noteSent(to place: Place) { underWay[place, default: 0] += 1 }

    /// Notes that such an attempt has ended, in whatever way.
    mutating func noteAnswer(from place: Place) {
        let left = underWay[place, default: 0] - 1
        underWay[place] = left > 0 ? left : nil
    }

    /// Takes up to two more markers of a line, after one of that line has succeeded.
    mutating func takeAfterSuccess(in place: Place) -> [Marker] {
        let share = max(1, Self.underWayMax / max(1, lines.count))
        let count = min(2, max(0, share - underWay[place, default: 0]))
        let next = (0..<count).compactMap { _ in lines[place]?.popFirst()?.marker }
        if lines[place]?.isEmpty == true { lines[place] = nil }
        return next
    }
}
