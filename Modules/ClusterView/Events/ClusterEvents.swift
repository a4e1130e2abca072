import ActivityLog
import JournalHistory
import KafkaProtocol
import Systemd
import Wording

/// The events that all brokers keep, put together.
struct ClusterEvents: Sendable {
    /// Each event once, in the order of time.
    private let events: [LoggedEvent]
    /// The same as a journal would have them.
    let entries: [JournalEntry]
    /// The brokers that have told their events, as events name them.
    private let heard: Set<String>
    /// Sentences about what is missing.
    let gaps: [String]

    /// - Parameters:
    ///   - answers: what each broker has told.
    ///   - brokers: all that there are.
    init(_ answers: [Int32: [LoggedEvent]], brokers: Set<Int32>) {
        // Every broker has a copy of the controllers' events; the newest copy has counted the most.
        var seen: Set<[String]> = []
        events = answers.sorted { $0.key < $1.key }.flatMap(\.value)
            .filter { (0..<1 << 50).contains($0.time) && ($0.time..<1 << 50).contains($0.lastTime) }
            .sorted { ($0.time, $1.count) < ($1.time, $0.count) }
            .filter { seen.insert([$0.source, "\($0.time)", $0.messageID, $0.text]).inserted }
        entries = events.compactMap(\.entry)
        heard = Set(answers.keys.map { "broker \($0)" })
        let silent = brokers.subtracting(answers.keys).sorted()
        gaps = silent.map { "What broker \($0) has logged is missing: it does not tell." }
    }

    /// The last lines, the newest first.
    func lines(since: Int64, limit: Int) -> [TimelineEvent] {
        var joined: [(event: LoggedEvent, kind: EventKind, sources: Set<String>)] = []
        for event in events {
            // The new leader tells of the same change.
            guard let kind = EventKind.of(event.messageID), kind.id != .leaderLost else { continue }
            // What befalls partitions is told by many brokers at once.
            let place = joined.indices.suffix(kind.subject == .partitions ? 64 : 0).last {
                joined[$0].event.isLike(event)
                    && event.time - joined[$0].event.lastTime <= EventKind.pauseMax
            }
            // Where a broker has begun a new line of elections, as after a restart, the partitions
            // are the same again and must not be added up.
            if let place, kind.id != .leaderElected || !joined[place].sources.contains(event.source)
            {
                joined[place].event.add(event)
                joined[place].sources.insert(event.source)
            } else {
                joined.append((event, kind, [event.source]))
            }
        }
        return joined.filter { $0.event.lastTime >= since }.suffix(limit).reversed().map {
            line($0.event, $0.kind, $0.sources.sorted())
        }
    }

    private func line(_ event: LoggedEvent, _ kind: EventKind, _ sources: [String]) -> TimelineEvent
    {
        let meaning = EventCatalog.entries[event.messageID]
        let isElection = kind.id == .leaderElected
        let isFailover = isElection && event.reason.hasPrefix("leader-")
        return TimelineEvent(
            time: event.time,
            lastTime: event.lastTime,
            count: Int(event.count),
            kind: kind.name,
            category: TimelineEvent.Category(kind.subject),
            severity: event.priority <= 3
                ? .error : event.priority == 4 || isFailover ? .warning : .info,
            sources: sources,
            title: Self.title(event, kind, sources) ?? meaning?.subject ?? event.text,
            text: event.text,
            cause: isElection ? cause(of: event) : nil,
            explanation: meaning.map { Self.fill($0.body, event) },
            messageID: event.messageID,
            topic: event.topic.isEmpty ? nil : event.topic
        )
    }

    /// A headline that names who it was, where the catalog's cannot.
    private static func title(_ event: LoggedEvent, _ kind: EventKind, _ sources: [String])
        -> String?
    {
        let who = event.source.prefix(1).uppercased() + event.source.dropFirst()
        switch kind.id {
        case .leaderElected:
            let topic = event.topic.isEmpty ? "" : " of \(event.topic)"
            let partitions = Words.count(Int(event.count), "partition") + topic
            // The line stands at the time of the first one, before the causes of the others.
            let seconds = (event.lastTime - event.time + 999) / 1_000
            let span = seconds > 2 ? " within \(Words.span(milliseconds: seconds * 1_000))" : ""
            guard !event.peer.isEmpty else { return "\(partitions) got a leader\(span)" }
            guard sources != [event.peer] else { return "\(who) leads \(partitions) again" }
            let leaders = sources.count == 1 ? who : Words.count(sources.count, "broker")
            return "\(leaders) took over \(partitions) from \(event.peer)\(span)"
        case .daemonReady: return "\(who) is ready"
        case .daemonStopping: return "\(who) begins to stop"
        case .daemonStopped: return "\(who) has ended"
        case .daemonFailed: return "\(who) has failed"
        case .brokerOnline, .brokerOffline, .brokerStopped, .controllerElected: return event.text
        default: return nil
        }
    }

    private func cause(of election: LoggedEvent) -> String? {
        guard !election.peer.isEmpty, let entry = election.entry else { return nil }
        guard heard.contains(election.peer) else {
            let seen = [
                "handover": "handed over", "leader-gone": "was gone", "leader-silent": "was silent",
            ][election.reason]
            return seen.map { "\(election.peer) \($0); it is away and cannot say why" }
        }
        let former = zip(events, entries).filter { $0.0.source == election.peer }.map(\.1)
        return LeaderHistory.cause(of: entry, among: former)
    }

    /// Puts into the catalog's text what journalctl would.
    private static func fill(_ text: String, _ event: LoggedEvent) -> String {
        let unit = event.source.hasPrefix("broker") ? "brokerd" : "controllerd"
        return text.replacing("@_SYSTEMD_UNIT@", with: unit)
            .replacing("@MARTLET_PARTITION@", with: "PARTITION")
            .replacing("@MARTLET_GROUP@", with: "GROUP")
            .replacing("@MARTLET_TOPIC@", with: event.topic.isEmpty ? "TOPIC" : event.topic)
    }
}

extension LoggedEvent {
    init(_ event: DescribeEventsResponse.DescribedEvent) {
        self.init()
        (source, run, messageID) = (event.source, event.run, event.messageId)
        (time, lastTime, count) = (event.time, event.lastTime, event.repeats)
        (priority, text, topic) = (event.priority, event.text, event.topicName)
        (peer, reason) = (event.peer, event.reason)
    }

    /// The event as its daemon's journal has it.
    ///
    /// It may stand for many Raft groups, so all events get the same one.
    fileprivate var entry: JournalEntry? {
        var fields = [
            "__REALTIME_TIMESTAMP": "\(time)000", "MESSAGE_ID": messageID, "MESSAGE": text,
            "_PID": "\(run)", "MARTLET_GROUP": "0", "MARTLET_PEER": peer, "MARTLET_REASON": reason,
        ]
        let broker = "broker "
        if source.hasPrefix(broker) {
            fields["MARTLET_BROKER"] = "\(source.dropFirst(broker.count))"
        }
        fields["MARTLET_FORMER_LEADER"] = "\(peer.dropFirst(broker.count))"
        return JournalEntry(fields: fields)
    }
}

extension TimelineEvent.Category {
    fileprivate init(_ subject: EventKind.Subject) {
        switch subject {
        case .partitions: self = .partitions
        case .daemons: self = .daemons
        case .changes: self = .changes
        case .security: self = .security
        case .storage: self = .storage
        }
    }
}
