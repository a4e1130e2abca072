import Systemd

/// Finds the reason for a change of leader.
///
/// The new leader logs what it saw: the earlier leader handed over, its process was gone, or it was
/// silent. That tells what to look for in the earlier leader's journal.
struct MoveCause {
    private let from: LeaderHistory.Leader?
    private let to: LeaderHistory.Leader
    private let group: UInt64
    private let nodes: NodeJournals
    /// Whether the earlier leader has led since before its first entry.
    private let ledAllAlong: Bool

    /// How far back to look for the reason; 2 minutes.
    private static let lookBack: Int64 = 120_000_000
    /// How much the clocks of two machines may differ; 1 s.
    private static let skew: Int64 = 1_000_000
    /// How much later an isolated leader may step down than the next one begins; 15 s.
    private static let lookAhead: Int64 = 15_000_000
    /// How long after a leader is back its end may still cause an election; 15 s.
    private static let electionTimeMax: Int64 = 15_000_000
    /// How old a leader's last entry may be to stand for its end; 5 s.
    private static let lastEntryAgeMax: Int64 = 5_000_000

    init(
        from: LeaderHistory.Leader?,
        to: LeaderHistory.Leader,
        group: UInt64,
        nodes: NodeJournals,
        ledAllAlong: Bool = false
    ) {
        self.from = from
        self.to = to
        self.group = group
        self.nodes = nodes
        self.ledAllAlong = ledAllAlong
    }

    var move: LeaderHistory.Move {
        let found = cause
        var evidence = found.evidence
        if let lost, !evidence.contains(lost) { evidence.append(lost) }
        evidence.sort { $0.time < $1.time }
        evidence.append(to.entry)
        var end = found.end ?? lost?.time
        // Unless the majority was lost, a successor may have led for most of a long time.
        if let time = end, !followsDirectly, time < to.entry.time - Self.electionTimeMax,
            let lost, lost.fields["MARTLET_REASON"] != "no-quorum"
        {
            end = nil
        }
        return LeaderHistory.Move(
            from: from,
            to: to,
            // A leader that stood still or was isolated notices the next leader afterwards.
            leaderless: end.flatMap { $0 <= to.entry.time ? to.entry.time - $0 : nil },
            cause: found.text,
            evidence: evidence
        )
    }

    /// The change if the earlier leader's journal was not read; nil if it was.
    var moveWithoutJournal: LeaderHistory.Move? {
        guard let from, !hasJournal(from) else { return nil }
        return LeaderHistory.Move(
            from: from,
            to: to,
            leaderless: nil,
            cause: unread(from).text,
            evidence: [to.entry]
        )
    }

    /// Entries with a leader's number may come from its replacement, or from another cluster.
    ///
    /// Its own journal has a trace of a handover.
    private func hasJournal(_ from: LeaderHistory.Leader) -> Bool {
        guard nodes.known.contains(from.node) else { return false }
        guard from.term == 0, to.entry.fields["MARTLET_REASON"] == "handover" else { return true }
        return lost != nil || !handover(from).evidence.isEmpty
    }

    private struct Finding {
        var text: String
        var evidence: [JournalEntry] = []
        /// When the earlier leader ended; nil if it logged the end of its term itself.
        var end: Int64?
    }

    private var cause: Finding {
        let reason = to.entry.fields["MARTLET_REASON"]
        guard let from else {
            return Finding(
                text: reason == "no-leader"
                    ? "it is the first leader that the journals know"
                    : "what came before is not in these journals"
            )
        }
        if reason != "handover", let outage = outage(from) { return outage }
        if from.node == to.node, reason != "handover" { return ownReturn(from) }
        switch reason {
        case "handover": return handover(from)
        case "leader-gone": return gone(from)
        case "leader-silent": return silent(from)
        default:
            if let end = processEnd(from) { return end }
            return Finding(text: "the members did not know \(name(from)), as after a restart")
        }
    }

    // MARK: Long without a leader

    /// Why a term has ended long before the next election, as it does when no majority is left.
    ///
    /// What happens near such an election is the cure, and not the cause.
    private func outage(_ from: LeaderHistory.Leader) -> Finding? {
        guard from.term > 0 || ledAllAlong, followsDirectly, from.entry.time < to.entry.time
        else { return nil }
        let all = nodes.entries(of: from.node, from.entry.time...to.entry.time)
        guard let first = all.first else { return nil }
        let place = all.firstIndex { entry in
            if entry.fields["_BOOT_ID"] != first.fields["_BOOT_ID"] { return true }
            if entry.isOfManager { return entry.message.contains("Main process exited") }
            if entry.isEvent(.leaderLost) { return entry.group == group }
            // A process that has started since then is not the one that led.
            if from.term == 0, entry.isEvent(.daemonReady) { return true }
            let tellsOfOwnEnd = entry.ends(writerOf: entry)
            let isOfNextProcess = !first.isOfManager && !entry.hasWriter(of: first)
            return tellsOfOwnEnd || isOfNextProcess
        }
        guard let place, all[place].host == first.host else { return nil }
        let end = all[place]
        guard end.fields["_BOOT_ID"] == first.fields["_BOOT_ID"] else {
            return reboot(from, between: all[place - 1], and: end)
        }
        guard end.time < to.entry.time - Self.electionTimeMax else { return nil }
        if end.isEvent(.leaderLost) {
            guard end.fields["MARTLET_REASON"] == "no-quorum" else { return nil }
            let text = "\(name(from)) heard no majority any more, and stepped down"
            return Finding(text: text, evidence: [end], end: end.time)
        }
        let near = all[...place].filter { $0.time >= end.time - Self.lookBack }
        return processEnd(from, in: near) ?? stopped(from, in: near)
    }

    /// Whether it is known that nobody led in between; that one's journal may be missing.
    private var followsDirectly: Bool {
        guard let from else { return false }
        let named = to.entry.number("MARTLET_FORMER_LEADER")
        return from.term + 1 == to.term || named == Int64(from.node)
    }

    // MARK: Handed over

    private func handover(_ from: LeaderHistory.Leader) -> Finding {
        let near = former(from).filter { $0.time <= to.entry.time + Self.skew }
        if let stop = stopRequest(from, in: near) {
            return Finding(
                text: "\(name(from)) was stopped, and handed over before it went",
                evidence: [stop]
            )
        }
        let moved = near.last { $0.group == group && $0.message.hasPrefix("Reassignment of ") }
        if let moved, !moved.message.hasSuffix("the members are complete") {
            return Finding(
                text: "\(name(from)) handed over while the replicas were moved",
                evidence: [moved]
            )
        }
        let unfit = near.last { entry in
            let isOwn = entry.group == group && entry.message.hasPrefix("Handing Raft group ")
            return isOwn || entry.isEvent(.linkSlow)
        }
        if let unfit {
            return Finding(
                text: "\(name(from)) handed over because it could not serve well",
                evidence: [unfit]
            )
        }
        return Finding(text: "\(name(from)) handed over, and stayed")
    }

    // MARK: Gone

    private func gone(_ from: LeaderHistory.Leader) -> Finding {
        if let end = processEnd(from) ?? stopped(from) { return end }
        if let boot = reboot(from) { return boot }
        guard nodes.known.contains(from.node) else { return unread(from) }
        let after = nodes.next(of: from.node, after: to.entry.time)
        let before = lastEntry(ofProcessThatLed: from)
        if let after, let before, after.fields["_PID"] == before.fields["_PID"] {
            return Finding(
                text: "the connections to \(name(from)) broke, though it went on: a network fault"
            )
        }
        return Finding(
            text: "the process of \(name(from)) ended, and its journal does not say why",
            evidence: [before].compactMap(\.self),
            end: before.flatMap(endTime(after:))
        )
    }

    /// The last entry of the earlier leader before the change, but none from after a restart.
    ///
    /// It may be back before the election, above all if the others need its vote.
    private func lastEntry(ofProcessThatLed from: LeaderHistory.Leader) -> JournalEntry? {
        guard let last = nodes.last(of: from.node, before: to.entry.time) else { return nil }
        let earlier = nodes.entries(of: from.node, Int64.min...last.time).last {
            !$0.isOfManager && $0.fields["_PID"] != last.fields["_PID"]
        }
        guard let earlier, let start = nodes.next(of: from.node, after: earlier.time),
            start.time > max(from.entry.time, to.entry.time - Self.electionTimeMax)
        else { return last }
        return earlier
    }

    /// The earlier leader was stopped properly, but nobody could take over in time.
    private func stopped(_ from: LeaderHistory.Leader, in near: [JournalEntry]? = nil) -> Finding? {
        let near = near ?? former(from).filter { $0.time <= to.entry.time + Self.skew }
        guard let stop = stopRequest(from, in: near) else { return nil }
        let end = near.last { $0.isEvent(.daemonStopped) && $0.time >= stop.time }
        return Finding(
            text: "\(name(from)) was stopped before another one could take over",
            evidence: [stop, end].compactMap(\.self),
            end: end?.time
        )
    }

    /// The entry with which the earlier leader began to stop; it may have been elected after that.
    private func stopRequest(_ from: LeaderHistory.Leader, in near: [JournalEntry]) -> JournalEntry?
    {
        if let stop = near.last(where: { $0.isEvent(.daemonStopping) }) { return stop }
        guard from.term > 0 else { return nil }
        return nodes.entries(of: from.node, Int64.min...from.entry.time).last {
            $0.isEvent(.daemonStopping) && $0.hasWriter(of: from.entry)
        }
    }

    /// The end of the earlier leader's process, as the service manager or the daemon logged it.
    private func processEnd(
        _ from: LeaderHistory.Leader,
        in near: [JournalEntry]? = nil
    ) -> Finding? {
        let near = near ?? former(from).filter { $0.time <= to.entry.time + Self.skew }
        let failed = near.last { $0.isEvent(.daemonFailed) || $0.isEvent(.storageFailed) }
        if let failed {
            return Finding(
                text: "\(name(from)) failed: \(failed.message)",
                evidence: [failed],
                end: failed.time
            )
        }
        let stalled = near.last { $0.isEvent(.progressStalled) }
        for (words, text) in Self.ends {
            guard let end = near.last(where: { $0.isOfManager && $0.message.contains(words) })
            else { continue }
            return Finding(
                text: "\(name(from)) \(text)",
                evidence: [stalled, end].compactMap(\.self),
                end: end.time
            )
        }
        return nil
    }

    /// Texts of the service manager about the end of a process, the most precise ones first.
    private static let ends: [(String, String)] = [
        ("Watchdog timeout", "hung, and was ended by its watchdog"),
        ("killed by the OOM killer", "was killed because memory ran out"),
        ("status=9/KILL", "was killed (signal KILL)"),
        ("status=6/ABRT", "was aborted (signal ABRT)"),
        ("code=dumped", "crashed"),
        ("code=killed", "was killed by a signal"),
        ("code=exited, status=", "ended with an error"),
    ]

    // MARK: Silent

    private func silent(_ from: LeaderHistory.Leader) -> Finding {
        if let end = processEnd(from) ?? stopped(from) { return end }
        if let boot = reboot(from) { return boot }
        guard nodes.known.contains(from.node) else { return unread(from) }
        let near = former(from)
        let held = near.last { $0.isEvent(.progressStalled) || $0.isEvent(.diskSlow) }
        if let held {
            // The first line describes the stall; further lines contain the daemon's state.
            return Finding(
                text: "\(name(from)) was held up: \(held.message.prefix { $0 != "\n" })",
                evidence: [held]
            )
        }
        switch lost?.fields["MARTLET_REASON"] {
        case "no-quorum":
            return Finding(
                text: "\(name(from)) was cut off from the majority, and stepped down"
            )
        case "newer-term":
            return Finding(
                text: """
                    the others did not hear \(name(from)), which heard them: a network fault in \
                    one direction, or a process that stood still
                    """
            )
        default:
            return Finding(text: "\(name(from)) was silent, and its journal does not say why")
        }
    }

    /// A restart of the earlier leader's machine soon after.
    private func reboot(_ from: LeaderHistory.Leader) -> Finding? {
        guard let before = nodes.last(of: from.node, before: to.entry.time),
            let after = nodes.next(of: from.node, after: before.time),
            let boot = before.fields["_BOOT_ID"], after.fields["_BOOT_ID"] != boot
        else { return nil }
        return reboot(from, between: before, and: after)
    }

    private func reboot(
        _ from: LeaderHistory.Leader,
        between before: JournalEntry,
        and after: JournalEntry
    ) -> Finding {
        Finding(
            text: "the machine of \(name(from)) went down without a reason, and was booted again",
            evidence: [before, after],
            end: endTime(after: before)
        )
    }

    // MARK: Returned

    private func ownReturn(_ from: LeaderHistory.Leader) -> Finding {
        if let end = processEnd(from) {
            return Finding(
                text: end.text + "; it was elected again when it was back",
                evidence: end.evidence,
                end: end.end
            )
        }
        let starts = former(from).filter { $0.isEvent(.daemonReady) }
        if let start = starts.last(where: { $0.hasWriter(of: to.entry) }) {
            return Finding(
                text: "\(name(from)) was restarted, and elected again",
                evidence: [start]
            )
        }
        return Finding(text: "\(name(from)) had lost the majority for a while, and got it back")
    }

    // MARK: Places to look

    private func unread(_ from: LeaderHistory.Leader) -> Finding {
        Finding(text: "the journal of \(name(from)), which would say why, is not among those read")
    }

    /// When a leader ended that did not log its end; nil if its last entry is too old to tell.
    ///
    /// A healthy daemon may log nothing for hours.
    private func endTime(after last: JournalEntry) -> Int64? {
        to.entry.time - last.time <= Self.lastEntryAgeMax ? last.time : nil
    }

    private func name(_ leader: LeaderHistory.Leader) -> String { "\(nodes.kind) \(leader.node)" }

    /// The entries of the earlier leader and of its service manager around the change.
    private func former(_ from: LeaderHistory.Leader) -> [JournalEntry] {
        let start = max(from.entry.time, to.entry.time - Self.lookBack)
        let all = nodes.entries(of: from.node, start...max(start, to.entry.time + Self.lookAhead))
        guard from.term == 0 else { return all }
        // Without the start of its term, the end of an earlier process could pass for the reason.
        let restart = all.lastIndex {
            $0.isEvent(.daemonReady) && $0.time < to.entry.time - Self.electionTimeMax
        }
        return Array(all.dropFirst(restart ?? 0))
    }

    /// The entry with which the earlier leader ended its term.
    private var lost: JournalEntry? {
        guard let from else { return nil }
        let end = max(from.entry.time, to.entry.time + Self.lookAhead)
        // Without the start of its term, only what is near the change can belong to it.
        let start = from.term == 0 ? max(0, to.entry.time - Self.lookAhead) : from.entry.time
        return nodes.entries(of: from.node, start...end).first {
            $0.isEvent(.leaderLost) && $0.group == group
        }
    }
}
