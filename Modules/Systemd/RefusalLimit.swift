import Logging

/// Limits how many lines of the audit say that clients were refused.
///
/// Lines about offsets and transactions (``AuditEvent/progress``) have another such limit.
///
/// Whoever guesses passwords or asks again and again must not fill the journal. Of each event, so
/// many lines are written in a window for one principal at one address, for one address and for all
/// together. What is left out is counted, and reported when the window is over.
///
/// A refusal cannot be hidden behind others: above these limits, the first one of each operation on
/// each thing that exists is still written. Names that somebody makes up count as one thing.
struct RefusalLimit {
    /// Who is counted; nil stands for anybody.
    private struct Key: Hashable {
        var event: String
        var address: String?
        var principal: String?
    }

    /// What somebody has tried.
    private struct Attempt: Hashable {
        var who: Key
        var operation: String?
        /// The resource if it exists, else only its kind.
        var resource: String?
    }

    /// The most first attempts that are written above the limits, for one principal in a window.
    ///
    /// For logins it is one address.
    static let firstLinesMax = 500
    /// The same for all together.
    private static let allFirstLinesMax = 2_000

    private struct Count {
        var lines = 0
        /// How many lines were left out because this was too many.
        var left = 0
        /// The first of them.
        var example: LogEntry?
    }

    /// The most lines of one event for a principal at an address.
    let linesMax: Int
    /// The most lines of one event for an address, whatever names are tried there.
    let addressLinesMax: Int
    /// The most lines of one event.
    let eventLinesMax: Int
    /// How long a window is.
    let window: Duration

    /// Only lines that are written add keys, so that `eventLinesMax` limits their number, too.
    private var counts: [Key: Count] = [:]
    /// The attempts of which a line was written.
    private var told: Set<Attempt> = []
    /// How many lines were written above the limits, by principal or address.
    private var firstLines: [String: Int] = [:]
    private var allFirstLines = 0
    private var windowEnd: ContinuousClock.Instant?

    init(
        linesMax: Int = 10,
        addressLinesMax: Int = 50,
        eventLinesMax: Int = 500,
        window: Duration = .seconds(60)
    ) {
        self.linesMax = linesMax
        self.addressLinesMax = addressLinesMax
        self.eventLinesMax = eventLinesMax
        self.window = window
    }

    /// When something that was left out is to be reported; nil when nothing was.
    private(set) var nextReport: ContinuousClock.Instant?

    /// Counts a line and says whether the journal takes it.
    mutating func admits(_ entry: LogEntry, at now: ContinuousClock.Instant) -> Bool {
        // Without a report to wait for, a window that is over ends here.
        if nextReport == nil, let end = windowEnd, now >= end { begin() }
        let end = windowEnd ?? now + window
        windowEnd = end
        let event = entry.value(of: "MESSAGE_ID") ?? ""
        let address = entry.value(of: "MARTLET_ADDRESS") ?? ""
        let principal = entry.value(of: "MARTLET_PRINCIPAL") ?? ""
        let keys = [
            (Key(event: event, address: address, principal: principal), linesMax),
            (Key(event: event, address: address), addressLinesMax),
            (Key(event: event), eventLinesMax),
        ]
        let attempt = Self.attempt(entry, by: keys[0].0)
        for (key, most) in keys {
            guard var count = counts[key], count.lines >= most else { continue }
            if let attempt, admitsFirst(attempt) { return true }
            count.left += 1
            if count.example == nil { count.example = entry }
            counts[key] = count
            nextReport = end
            return false
        }
        for (key, _) in keys { counts[key, default: Count()].lines += 1 }
        if let attempt { told.insert(attempt) }
        return true
    }

    /// What a line tells of; nil for a login with a name that no user has.
    private static func attempt(_ entry: LogEntry, by who: Key) -> Attempt? {
        let exists = entry.value(of: AuditEvent.existsField) != nil
        guard let resource = entry.value(of: "MARTLET_RESOURCE") else {
            return exists ? Attempt(who: who) : nil
        }
        return Attempt(
            who: who,
            operation: entry.value(of: "MARTLET_OPERATION"),
            resource: exists ? resource : String(resource.prefix { $0 != " " })
        )
    }

    /// Whether a line above the limits is written, because none has told of the same attempt.
    private mutating func admitsFirst(_ attempt: Attempt) -> Bool {
        let who = (attempt.resource == nil ? attempt.who.address : attempt.who.principal) ?? ""
        guard allFirstLines < Self.allFirstLinesMax,
            firstLines[who, default: 0] < Self.firstLinesMax, told.insert(attempt).inserted
        else { return false }
        firstLines[who, default: 0] += 1
        allFirstLines += 1
        return true
    }

    /// What was left out in a window that is over.
    mutating func reports(at now: ContinuousClock.Instant) -> [LogEntry] {
        guard let end = windowEnd, now >= end else { return [] }
        return lastReports()
    }

    /// What was left out in this window up to now; then a new window begins.
    mutating func lastReports() -> [LogEntry] {
        let left = counts.filter { $0.value.left > 0 }
        begin()
        return left.compactMap { report($0.key, $0.value) }.sorted { $0.message < $1.message }
    }

    private mutating func begin() {
        counts = [:]
        (told, firstLines, allFirstLines) = ([], [:], 0)
        windowEnd = nil
        nextReport = nil
    }

    /// The line has the fields that all those left out have in common.
    private func report(_ key: Key, _ count: Count) -> LogEntry? {
        guard let example = count.example else { return nil }
        var metadata: Logger.Metadata = [
            "message-id": "\(key.event)", "MARTLET_COUNT": "\(count.left)",
        ]
        if let address = key.address { metadata["MARTLET_ADDRESS"] = "\(address)" }
        if let principal = key.principal { metadata["MARTLET_PRINCIPAL"] = "\(principal)" }
        return LogEntry(
            level: example.level,
            message: """
                and \(count.left) more in the last \(window.components.seconds) s; the first was: \
                \(example.message)
                """,
            metadata: metadata,
            label: example.label
        )
    }
}
