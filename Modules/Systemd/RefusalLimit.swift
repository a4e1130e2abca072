import Logging

/// Limits how many lines of the audit say that clients were refused.
///
/// Lines about what clients have changed (``AuditEvent/progress``) have another such limit.
///
/// Whoever guesses passwords or asks again and again must not fill the journal. Of each event, so
/// many lines are written in a window for one principal at one address, for one address and for all
/// together. What is left out is counted, and reported when the window is over.
///
/// A refusal cannot be hidden behind others: above these limits, the first one of each operation on
/// each thing that exists is still written. Names that somebody makes up count as one thing.
///
/// A change cannot be hidden behind others of another operation, because each has its own room
/// above the limits. Lines that name a partition have more: one command makes one for each.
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
    /// The most attempts of one principal that have a report of their own in a window.
    static let reportsMax = 50

    /// What is allowed above the limits.
    private enum Room {
        /// The first line of an attempt.
        case first
        /// A further line of an attempt, about a partition of which little was told yet.
        case partition
        /// A report that counts only one attempt.
        case report

        /// How many there may be in a window, for one principal and for all together.
        var most: (one: Int, all: Int) {
            switch self {
            case .first, .partition: (RefusalLimit.firstLinesMax, RefusalLimit.allFirstLinesMax)
            case .report: (RefusalLimit.reportsMax, 4 * RefusalLimit.reportsMax)
            }
        }
    }

    /// Who uses a room; nil stands for all together.
    private struct Account: Hashable {
        var room: Room
        var operation: String?
        var who: String?
    }

    /// An attempt in one partition of its topic.
    private struct Place: Hashable {
        var attempt: Attempt
        var partition: String
    }

    /// Lines that were left out, and are reported together.
    private struct Left {
        /// The first of them.
        let example: LogEntry
        var count = 0
        /// The fields that are the same in all of them.
        var shared = [
            "MARTLET_ADDRESS", "MARTLET_OPERATION", "MARTLET_PRINCIPAL", "MARTLET_RESOURCE",
        ]

        mutating func add(_ entry: LogEntry) {
            count += 1
            let first = example
            shared.removeAll { entry.value(of: $0) != first.value(of: $0) }
        }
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
    private var counts: [Key: Int] = [:]
    /// The attempts of which a line was written.
    private var told: Set<Attempt> = []
    /// How many further lines were written about partitions; `linesMax` at most about each.
    private var places: [Place: Int] = [:]
    /// How much was allowed above the limits.
    private var used: [Account: Int] = [:]
    /// What was left out: by attempt, or else by the limit that was reached and the operation.
    private var left: [Attempt: Left] = [:]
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
        for (key, most) in keys where counts[key, default: 0] >= most {
            if let attempt, admitsFirst(attempt) || admitsPartition(of: entry, attempt) {
                return true
            }
            var subject = Attempt(who: key, operation: entry.value(of: "MARTLET_OPERATION"))
            if let attempt, left[attempt] != nil || take(.report, for: attempt) {
                subject = attempt
            }
            left[subject, default: Left(example: entry)].add(entry)
            nextReport = end
            return false
        }
        for (key, _) in keys { counts[key, default: 0] += 1 }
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
        guard !told.contains(attempt), take(.first, for: attempt) else { return false }
        told.insert(attempt)
        return true
    }

    /// Whether a line above the limits is written, because few have told of its partition.
    private mutating func admitsPartition(of entry: LogEntry, _ attempt: Attempt) -> Bool {
        guard let partition = entry.value(of: "MARTLET_PARTITION") else { return false }
        let place = Place(attempt: attempt, partition: partition)
        guard places[place, default: 0] < linesMax, take(.partition, for: attempt) else {
            return false
        }
        places[place, default: 0] += 1
        return true
    }

    /// Counts one more use of a room; false if it is full.
    private mutating func take(_ room: Room, for attempt: Attempt) -> Bool {
        let who = (attempt.resource == nil ? attempt.who.address : attempt.who.principal) ?? ""
        // What was refused has done no harm, and anybody can be refused every operation.
        let isDenial = attempt.who.event == MessageID.accessDenied.description
        let operation = isDenial ? nil : attempt.operation
        let one = Account(room: room, operation: operation, who: who)
        let all = Account(room: room, operation: operation)
        guard used[one, default: 0] < room.most.one, used[all, default: 0] < room.most.all else {
            return false
        }
        used[one, default: 0] += 1
        used[all, default: 0] += 1
        return true
    }

    /// What was left out in a window that is over.
    mutating func reports(at now: ContinuousClock.Instant) -> [LogEntry] {
        guard let end = windowEnd, now >= end else { return [] }
        return lastReports()
    }

    /// What was left out in this window up to now; then a new window begins.
    mutating func lastReports() -> [LogEntry] {
        let lines: [LogEntry] = left.map { report($0.key.who.event, $0.value) }
        begin()
        return lines.sorted { $0.message < $1.message }
    }

    private mutating func begin() {
        counts = [:]
        told = []
        places = [:]
        used = [:]
        left = [:]
        windowEnd = nil
        nextReport = nil
    }

    /// The line has the fields that all those left out have in common.
    private func report(_ event: String, _ lines: Left) -> LogEntry {
        let example = lines.example
        var metadata: Logger.Metadata = [
            "message-id": "\(event)", "MARTLET_COUNT": "\(lines.count)",
        ]
        for name in lines.shared {
            if let value = example.value(of: name) { metadata[name] = "\(value)" }
        }
        return LogEntry(
            level: example.level,
            message: """
                and \(lines.count) more in the last \(window.components.seconds) s; \
                the first was: \(example.message)
                """,
            metadata: metadata,
            label: example.label
        )
    }
}
