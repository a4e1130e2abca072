import Model

/// Why the last delivery of a record came to nothing.
enum ShareFailure: UInt8, Sendable {
    /// There was no delivery yet.
    case none = 0
    /// The member gave the record back, to be tried again.
    case released
    /// The member said nothing before its lock ended.
    case expired
    /// The member ended its session and said nothing about the record.
    case closed
    /// The member said that the record cannot be processed.
    case rejected
}

/// A member's right to work on records alone.
struct ShareLock: Equatable, Sendable {
    /// The member, as a hash of its id.
    var holder: UInt64
    /// How long the lock lasts, from the delivery or from the last renewal.
    var milliseconds: Int32
    /// When it ends, by the leader's uptime in milliseconds; this is not in the log.
    var end: Int64 = 0
    /// Whether a former leader gave it; this is not in the log.
    var isInherited = false

    /// Whether its member has not heard of it yet, so that its time does not run.
    ///
    /// Then `end` lies in the far future, and tells it from all other locks.
    var isUnheard: Bool { end > .max / 2 }
}

/// Offsets that follow each other, with which a share group has come equally far.
struct ShareRun: Equatable, Sendable {
    enum State: Equatable, Sendable {
        /// Any member may get them from a time on; Unix milliseconds, or 0 for at once.
        case waiting(until: Int64, after: ShareFailure)
        /// One member works on them.
        case locked(ShareLock)
        /// They are given up, and their dead letters are not written yet.
        case dead(ShareFailure)
        /// Nothing more is to be done with them.
        case done
    }

    var first: Int64
    var last: Int64
    /// How often they were handed to a member.
    var deliveries: Int16 = 0
    var state = State.waiting(until: 0, after: .none)

    var count: Int64 { last - first + 1 }

    /// The lock on them; nil if there is none.
    var lock: ShareLock? { if case .locked(let lock) = state { lock } else { nil } }

    /// Whether only their dead letters are missing.
    var isDead: Bool { if case .dead = state { true } else { false } }

    /// The part between two offsets, which must overlap with it.
    func part(from low: Int64, through high: Int64) -> ShareRun {
        ShareRun(
            first: max(first, low),
            last: min(last, high),
            deliveries: deliveries,
            state: state
        )
    }

    /// The same offsets in another state.
    func with(_ state: State) -> ShareRun {
        ShareRun(
            first: first,
            last: last,
            deliveries: state == .done ? 0 : deliveries,
            state: state
        )
    }
}

extension [ShareRun] {
    /// Adds a run behind all others, as a part of the last one if nothing tells them apart.
    mutating func join(_ run: ShareRun) {
        guard let before = last, before.last + 1 == run.first, before.deliveries == run.deliveries,
            before.state == run.state
        else { return append(run) }
        self[count - 1].last = run.last
    }

    /// How many offsets they have together.
    var offsetCount: Int64 { reduce(0) { $0 + $1.count } }
}

/// What one share group has done with the records of one partition.
///
/// - Invariant: `runs` are in order, do not overlap, lie before `end`, and none is `done`. An
///   offset before `end` that is in no run is done.
struct ShareDeliveries: Equatable, Sendable {
    /// The first offset that was never looked at.
    private(set) var end: Int64
    /// The offsets before it that are not done.
    private(set) var runs: [ShareRun] = []

    /// Begins at an offset: nothing before it is delivered.
    init(at offset: Int64) { end = offset }

    /// The first offset that is not done.
    var start: Int64 { runs.first?.first ?? end }

    /// How many offsets before the end of the log are not done.
    func lag(behind logEnd: Int64) -> Int64 { max(0, logEnd - end) + runs.offsetCount }

    /// Gives offsets the states that the changes name, which are in order and do not overlap.
    mutating func apply(_ changes: [ShareRun]) {
        guard let lowest = changes.first?.first, let highest = changes.last?.last else { return }
        if highest >= end {
            // What the changes leave out waits: an entry that is lost must not skip records.
            runs.join(ShareRun(first: end, last: highest))
            end = highest + 1
        }
        // With the neighbours, which may be joined.
        let touched = place(of: lowest - 1)..<min(runs.count, place(of: highest + 1) + 1)
        var old = Array(runs[touched].reversed())
        var new: [ShareRun] = []
        for change in changes {
            while let run = old.last, run.first <= change.last {
                if run.first < change.first {
                    new.join(run.part(from: run.first, through: change.first - 1))
                }
                guard run.last <= change.last else {
                    old[old.count - 1].first = change.last + 1
                    break
                }
                old.removeLast()
            }
            if change.state != .done { new.join(change) }
        }
        for run in old.reversed() { new.join(run) }
        runs.replaceSubrange(touched, with: new)
        runs.shrinkIfSparse()
    }

    /// Forgets the offsets whose records are deleted.
    mutating func trim(before offset: Int64) {
        guard offset > start else { return }
        end = max(end, offset)
        runs.removeFirst(place(of: offset))
        runs.shrinkIfSparse()
        if !runs.isEmpty { runs[0].first = max(runs[0].first, offset) }
    }

    /// The parts of runs between two offsets.
    func runs(from low: Int64, through high: Int64) -> [ShareRun] {
        runs[place(of: low)...].prefix { $0.first <= high }.map {
            $0.part(from: low, through: high)
        }
    }

    /// The place of the first run that ends at or after an offset.
    private func place(of offset: Int64) -> Int {
        runs.firstPosition { $0.last >= offset }
    }
}
