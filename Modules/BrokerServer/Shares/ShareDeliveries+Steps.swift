import Metadata
import Model

/// What a member says of records; the numbers are Kafka's.
enum ShareVerdict: Int8, Sendable {
    /// There is no record at the offset.
    case gap = 0
    case accept
    case release
    case reject
    /// The member needs more time.
    case renew
}

/// A member's word about offsets that follow each other.
struct ShareAcknowledgement: Equatable, Sendable {
    var first: Int64
    var last: Int64
    var verdict: ShareVerdict
}

/// What a member wants of a fetch.
struct ShareWish: Sendable {
    let group: String
    /// The member, as a hash of its id.
    let holder: UInt64
    var recordsMax: Int64
    var bytesMax: Int
    /// Whether `recordsMax` holds within a batch, too; else the last batch is taken whole.
    let isExact: Bool
}

/// The offsets of a record batch that was read, or of a part of it.
struct ShareBatch: Equatable, Sendable {
    let first: Int64
    let last: Int64
    /// Whether members get nothing of it: a marker, an aborted batch, or one without records.
    var isSkipped = false
}

/// What happens to records, as it is counted.
enum ShareEvent: String, CaseIterable, Sendable {
    case delivered, accepted, released, rejected, expired
    /// Given up, in a topic without dead letters.
    case dropped
    case deadLetter = "dead_letter"
    /// A try to write dead letters that has failed; it is repeated.
    case deadLetterFailed = "dead_letter_failed"
}

/// What a leader has decided; nothing of it has happened yet.
struct ShareStep: Equatable, Sendable {
    /// What goes into the log.
    var changes: [ShareRun] = []
    /// Locks that end later, which only the leader has to know.
    var renewals: [ShareRun] = []
    /// How many records each event has.
    var counts: [ShareEvent: Int64] = [:]
    /// Whether it locks records that must be the only ones of their answer.
    var isAlone = false

    fileprivate mutating func add(_ run: ShareRun, as event: ShareEvent? = nil) {
        changes.join(run)
        if let event { counts[event, default: 0] += run.count }
    }

    /// Frees records of which their member has never heard: that was no try.
    mutating func takeBack(_ run: ShareRun) {
        var run = run
        run.deliveries -= 1
        // How the try before has ended is not known any more, so a last one goes alone.
        add(run.with(.waiting(until: 0, after: run.deliveries > 0 ? .expired : .none)))
    }

    /// Ends a delivery that came to nothing: the records wait, or are given up.
    fileprivate mutating func fail(
        _ run: ShareRun,
        _ failure: ShareFailure,
        _ rules: ShareRules,
        _ now: ShareTime
    ) {
        let event: ShareEvent =
            failure == .rejected ? .rejected : failure == .expired ? .expired : .released
        guard failure == .rejected || run.deliveries >= rules.deliveriesMax else {
            // A member that leaves says nothing against the records.
            let pause =
                failure == .closed
                ? 0 : rules.backoff.milliseconds(afterDelivery: Int(run.deliveries))
            let until = pause > 0 ? now.unix + pause : 0
            return add(run.with(.waiting(until: until, after: failure)), as: event)
        }
        guard rules.deadLetterTopic == nil, !rules.mayBeOld else {
            return add(run.with(.dead(failure)), as: event)
        }
        add(run.with(.done), as: event)
        counts[.dropped, default: 0] += run.count
    }
}

// The rules of share groups, as functions of what is stored, what is asked and the time.
extension ShareDeliveries {
    /// How many more records may be locked, and how many of them may be new ones.
    ///
    /// Locks of a former leader do not count: their members may never speak of them again, and the
    /// partition would stand still until they end.
    private func room(_ rules: ShareRules) -> (locks: Int64, new: Int64) {
        var (locked, unfinished): (Int64, Int64) = (0, 0)
        for run in runs {
            unfinished += run.count
            if run.lock?.isInherited == false { locked += run.count }
        }
        return (rules.locksMax - locked, rules.unfinishedLimit - unfinished)
    }

    /// By so much the clock of a former leader may differ; milliseconds.
    private static let clockTolerance: Int64 = 60_000

    private static func isDue(_ run: ShareRun, _ rules: ShareRules, _ now: ShareTime) -> Bool {
        guard case .waiting(let until, _) = run.state else { return false }
        // If more than a whole pause is left, a clock was wrong or the backoff was lowered.
        let pause = rules.backoff.milliseconds(afterDelivery: Int(run.deliveries))
        return until <= now.unix || until - pause > now.unix + clockTolerance
    }

    /// Where the next record for a member is, and how many may be locked; nil if none may.
    ///
    /// - Parameters:
    ///   - logEnd: the first offset that members may not see.
    ///   - prefersNew: whether new records come before those that are due for another try.
    func next(
        below logEnd: Int64,
        prefersNew: Bool = false,
        _ rules: ShareRules,
        _ now: ShareTime
    ) -> (offset: Int64, count: Int64)? {
        let room = room(rules)
        let takesNew = prefersNew && room.new > 0 && end < logEnd
        let due = takesNew ? nil : runs.first { Self.isDue($0, rules, now) }
        let offset = due?.first ?? end
        let count = due == nil ? min(room.locks, room.new) : room.locks
        return count > 0 && offset < logEnd ? (offset, count) : nil
    }

    /// Locks for a member what is free in some batches.
    ///
    /// - Parameters:
    ///   - batches: all that the log has from `offset` up to the last of them. Offsets that none
    ///     of them has were cleaned away.
    ///   - lockEnd: when the locks end; an uptime.
    func acquire(
        _ batches: [ShareBatch],
        from offset: Int64,
        for wish: ShareWish,
        until lockEnd: Int64,
        _ rules: ShareRules,
        _ now: ShareTime
    ) -> ShareStep {
        guard let highest = batches.last?.last, highest >= offset else { return ShareStep() }
        var free = runs(from: offset, through: highest).filter { Self.isDue($0, rules, now) }
        if (offset...highest).contains(end) { free.append(ShareRun(first: end, last: highest)) }
        free.reverse()
        var room = room(rules)
        if wish.isExact { room.locks = min(room.locks, wish.recordsMax) }
        let lock = ShareLock(
            holder: wish.holder,
            milliseconds: rules.lockMilliseconds,
            end: lockEnd
        )
        let loneFailures = loneFailures(rules)
        let partSizes = partSizes(rules, now)
        var (step, taken) = (ShareStep(), Int64(0))
        for batch in batches where taken < wish.recordsMax {
            while let run = free.last, run.first <= batch.last {
                let isGap = run.first < batch.first
                var part = run.part(from: run.first, through: isGap ? batch.first - 1 : batch.last)
                if isGap || batch.isSkipped {
                    step.add(part.with(.done))
                } else {
                    let isNew = part.first >= end
                    let goesAlone = loneFailures.contains { part.awaitsLastTry(after: $0, rules) }
                    let sizeMax = goesAlone ? 1 : partSizes[part.deliveries]
                    room.locks = min(room.locks, sizeMax ?? .max)
                    let count = min(part.count, room.locks - taken, isNew ? room.new : .max)
                    guard count > 0 else { return step }
                    part.last = part.first + count - 1
                    part.deliveries = Int16(clamping: Int(part.deliveries) + 1)
                    step.add(part.with(.locked(lock)), as: .delivered)
                    if sizeMax != nil { step.isAlone = true }
                    if goesAlone { return step }
                    taken += count
                    if isNew { room.new -= count }
                }
                free.removeLast()
                if part.last < run.last {
                    free.append(run.part(from: part.last + 1, through: .max))
                }
            }
        }
        return step
    }

    /// The most records of an answer that has one with so many deliveries, where there is a limit.
    ///
    /// The two tries before the last one come in parts, so that few good records stay with a bad
    /// one. Single tries are slow: librdkafka waits at each idle broker before it asks here again.
    /// The first retry is never split, since most failures pass by themselves.
    private func partSizes(_ rules: ShareRules, _ now: ShareTime) -> [Int16: Int64] {
        var sizes: [Int16: Int64] = [:]
        for (triesLeft, least) in ShareRules.partSizesMin {
            let deliveries = rules.deliveriesMax - triesLeft
            guard deliveries >= 2 else { continue }
            var due: Int64 = 0
            for run in runs where run.deliveries == deliveries && Self.isDue(run, rules, now) {
                due += run.count
            }
            // Parts grow with what waits, or they would be thousands after an outage.
            if due > least { sizes[deliveries] = max(least, due / ShareRules.partDivisor) }
        }
        return sizes
    }

    /// The failures after which records get their last try one by one.
    ///
    /// One record that kills each member would else take all that came with it to the dead letters.
    /// A member that fails often still closes its consumer (KAFKA-17541, KAFKA-19972).
    /// Or it releases all that it has got; as in Kafka, that counts with three tries or more.
    private func loneFailures(_ rules: ShareRules) -> [ShareFailure] {
        var released: Int64 = 0
        for run in runs where run.awaitsLastTry(after: .released, rules) { released += run.count }
        let areFew = released <= ShareRules.loneReleasedMax
        return areFew && rules.deliveriesMax > 2
            ? [.expired, .closed, .released] : [.expired, .closed]
    }

    /// Takes what a member says of its records: all of it, or nothing.
    ///
    /// - Parameters:
    ///   - acknowledgements: in order, without overlaps.
    ///   - logStart: what lies before it is deleted, and nobody has to hold it.
    /// - Throws: `invalidRecordState` if the member does not hold one of the records.
    func acknowledge(
        _ acknowledgements: [ShareAcknowledgement],
        by holder: UInt64,
        logStart: Int64,
        _ rules: ShareRules,
        _ now: ShareTime
    ) throws(KafkaError) -> ShareStep {
        var step = ShareStep()
        for one in acknowledgements where one.last >= logStart {
            let first = max(one.first, logStart)
            let held = runs(from: first, through: one.last).filter { $0.lock?.holder == holder }
            guard one.verdict == .gap || held.offsetCount - 1 == one.last - first else {
                throw .invalidRecordState
            }
            for run in held {
                switch one.verdict {
                case .gap: step.add(run.with(.done))
                case .accept: step.add(run.with(.done), as: .accepted)
                case .release: step.fail(run, .released, rules, now)
                case .reject: step.fail(run, .rejected, rules, now)
                case .renew:
                    let length = rules.lockMilliseconds
                    let end = now.uptime + Int64(length)
                    let lock = ShareLock(holder: holder, milliseconds: length, end: end)
                    // The next leader has to know how long it must wait, but not since when.
                    if run.lock?.milliseconds == length {
                        step.renewals.join(run.with(.locked(lock)))
                    } else {
                        step.add(run.with(.locked(lock)))
                    }
                }
            }
        }
        return step
    }

    /// The uptime from which a lock has to be ended or a dead letter written; the largest if never.
    ///
    /// - Parameter isWritingLetters: whether dead letters are under way; then only locks count.
    func nextWork(isWritingLetters: Bool) -> Int64 {
        var time = Int64.max
        for run in runs {
            switch run.state {
            case .dead: if !isWritingLetters { return .min }
            case .locked(let lock): time = min(time, lock.end)
            case .waiting, .done: break
            }
        }
        return time
    }

    /// Ends the locks whose time is over.
    func expire(_ rules: ShareRules, _ now: ShareTime) -> ShareStep {
        var step = ShareStep()
        for run in runs where run.lock.map({ $0.end <= now.uptime }) == true {
            step.fail(run, .expired, rules, now)
        }
        return step
    }

    /// Ends the locks of a member that leaves.
    func release(from holder: UInt64, _ rules: ShareRules, _ now: ShareTime) -> ShareStep {
        var step = ShareStep()
        for run in runs {
            guard let lock = run.lock, lock.holder == holder else { continue }
            if lock.isUnheard { step.takeBack(run) } else { step.fail(run, .closed, rules, now) }
        }
        return step
    }

    /// Lets all locks last for their whole time from now on, as a new leader does.
    ///
    /// The former leader may have renewed each of them in its last moment.
    mutating func inherit(at now: ShareTime) {
        apply(
            runs.compactMap { run in
                guard var lock = run.lock else { return nil }
                (lock.end, lock.isInherited) = (now.uptime + Int64(lock.milliseconds), true)
                return run.with(.locked(lock))
            }
        )
    }
}

extension ShareRun {
    fileprivate func awaitsLastTry(after failure: ShareFailure, _ rules: ShareRules) -> Bool {
        guard case .waiting(_, failure) = state else { return false }
        return deliveries >= rules.deliveriesMax - 1
    }
}
