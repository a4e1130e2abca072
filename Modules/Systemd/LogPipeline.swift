public import Logging
import Synchronization

/// The way of log entries from any thread to the one logger thread: a bounded ring in between.
///
/// journald can block a sender for as long as it likes, so event loops and Raft threads never write
/// themselves. When the ring is full, entries are dropped and counted; the logger thread says how
/// many as soon as it can. A flood of one event is cut, see ``EventLimit``.
///
/// The lines of the audit (``AuditEvent``) have room of their own, so that no other line takes
/// their place. Only those that clients can repeat at will are limited, see ``RefusalLimit``.
///
/// - Thread: any. Appending takes one short lock.
/// - Invariant: entries come out in the order in which they went in.
public final class LogPipeline: Sendable {
    /// The ring's length: a broker with ten thousand groups may log a line for each at the same
    /// time.
    public static let entriesMax = 32_768
    /// How many lines of the audit may wait beside them.
    public static let auditEntriesMax = 16_384

    private enum Item: Sendable {
        case entry(LogEntry)
        case flushed(WakeSignal)
    }

    private struct Queue: ~Copyable {
        var items: [Item] = []
        /// How many of the items are lines of the audit.
        var auditCount = 0
        var isClosed = false
        /// Dropped and not yet reported.
        var unreported: UInt64 = 0
        /// The same of the audit.
        var unreportedAudit: UInt64 = 0
        var limit: EventLimit
        var refusals: RefusalLimit
        /// Counts by itself, or a client could hide its refusals behind what it is allowed to do.
        var progress: RefusalLimit

        /// When the logger thread has to report what the limits have left out.
        var nextReport: ContinuousClock.Instant? {
            Self.earlier(limit.nextReport, Self.earlier(refusals.nextReport, progress.nextReport))
        }

        private static func earlier(
            _ one: ContinuousClock.Instant?,
            _ other: ContinuousClock.Instant?
        ) -> ContinuousClock.Instant? {
            guard let one, let other else { return one ?? other }
            return min(one, other)
        }

        /// Whether the limits let a line pass.
        mutating func admits(_ entry: LogEntry, _ event: AuditEvent?) -> Bool {
            switch event {
            case .change: true
            case .refusal: refusals.admits(entry, at: .now)
            case .progress: progress.admits(entry, at: .now)
            case nil: limit.admits(entry, at: .now)
            }
        }
    }

    /// Holds the function, because a mutex must not hold one directly.
    ///
    /// Swift would wrap it in two more calls each time it is read, until the stack is full.
    private struct Observer {
        let observe: @Sendable (LogEntry) -> Void
    }

    private let queue: Mutex<Queue>
    private let sink: any LogSink
    private let wake = WakeSignal()
    private let droppedCount = Atomic<UInt64>(0)
    private let auditLostCount = Atomic<UInt64>(0)
    private let levelPosition: Atomic<Int>
    private let entriesMax: Int
    private let auditEntriesMax: Int
    private let observer = Mutex<Observer?>(nil)
    private let cluster = Mutex<String?>(nil)

    /// Starts the logger thread.
    public convenience init(sink: any LogSink, level: Logger.Level = .info) {
        self.init(sink: sink, level: level, entriesMax: Self.entriesMax)
    }

    init(
        sink: any LogSink,
        level: Logger.Level,
        entriesMax: Int,
        auditEntriesMax: Int = LogPipeline.auditEntriesMax,
        limit: EventLimit = EventLimit(),
        refusals: RefusalLimit = RefusalLimit()
    ) {
        self.sink = sink
        self.entriesMax = entriesMax
        self.auditEntriesMax = auditEntriesMax
        queue = Mutex(Queue(limit: limit, refusals: refusals, progress: refusals))
        levelPosition = Atomic(Self.position(of: level))
        NamedThread.start(name: "logger") { [self] in run() }
    }

    /// Entries lost since the start.
    public var dropped: UInt64 { droppedCount.load(ordering: .relaxed) }

    /// Lines of the audit lost since the start.
    public var auditLost: UInt64 { auditLostCount.load(ordering: .relaxed) }

    /// The least important level that is written, for all loggers without a level of their own.
    public var level: Logger.Level {
        get { Logger.Level.allCases[levelPosition.load(ordering: .relaxed)] }
        set { levelPosition.store(Self.position(of: newValue), ordering: .relaxed) }
    }

    private static func position(of level: Logger.Level) -> Int {
        Logger.Level.allCases.firstIndex(of: level) ?? 0
    }

    /// Shows every entry to a function, also those that are then left out or dropped.
    ///
    /// - Thread: `observe` runs on the thread that logs; it must not block, and must not log.
    public func observe(_ observe: @escaping @Sendable (LogEntry) -> Void) {
        observer.withLock { $0 = Observer(observe: observe) }
    }

    /// Writes the id of a cluster into all further entries, see ``LogEntry/clusterField``.
    public func setCluster(_ id: String) { cluster.withLock { $0 = id } }

    /// Queues an entry, or drops and counts it.
    public func append(_ entry: LogEntry) {
        observer.withLock { $0 }?.observe(entry)
        let event = AuditEvent { entry.value(of: $0) }
        let isFirst = queue.withLock { queue in
            let report = queue.nextReport
            // The first line that is left out wakes the logger thread, which then knows when to
            // report.
            guard queue.admits(entry, event) else { return queue.nextReport != report }
            let hasRoom =
                event == nil
                ? queue.items.count - queue.auditCount < entriesMax
                : queue.auditCount < auditEntriesMax
            guard !queue.isClosed, hasRoom else {
                drop(isAudit: event != nil, &queue)
                return false
            }
            if event != nil { queue.auditCount += 1 }
            queue.items.append(.entry(entry))
            return queue.items.count == 1
        }
        if isFirst { wake.signal() }
    }

    private func drop(isAudit: Bool, _ queue: inout Queue) {
        if isAudit {
            queue.unreportedAudit += 1
            auditLostCount.wrappingAdd(1, ordering: .relaxed)
        } else {
            queue.unreported += 1
            droppedCount.wrappingAdd(1, ordering: .relaxed)
        }
    }

    /// Waits until everything that was queued before is written; false when that takes too long.
    public func flush(timeout: Duration = .seconds(2)) -> Bool {
        let done = WakeSignal()
        let isOpen = queue.withLock { queue in
            if !queue.isClosed { queue.items.append(.flushed(done)) }
            return !queue.isClosed
        }
        guard isOpen else { return true }
        wake.signal()
        return done.wait(timeout: timeout)
    }

    /// Writes what is queued and ends the logger thread; later entries are dropped.
    ///
    /// Returns when the journal has read everything. After the process has ended, journald cannot
    /// find out its unit any more, and `journalctl -u` would not show the last lines.
    public func close(timeout: Duration = .seconds(2)) {
        queue.withLock { queue in
            queue.items += queue.limit.lastReports().map(Item.entry)
            queue.items += queue.refusals.lastReports().map(Item.entry)
            queue.items += queue.progress.lastReports().map(Item.entry)
        }
        if flush(timeout: timeout) { sink.settle(timeout: timeout) }
        queue.withLock { $0.isClosed = true }
        wake.signal()
    }

    private func run() {
        while true {
            waitForWork()
            let (items, notices, isClosed) = queue.withLock { queue in
                var items = queue.items
                items += queue.limit.reports(at: .now).map(Item.entry)
                items += queue.refusals.reports(at: .now).map(Item.entry)
                items += queue.progress.reports(at: .now).map(Item.entry)
                queue.items = []
                queue.auditCount = 0
                let notices = Self.notices(queue.unreported, queue.unreportedAudit)
                queue.unreported = 0
                queue.unreportedAudit = 0
                return (items, notices, queue.isClosed)
            }
            let cluster = cluster.withLock { $0 }
            var waiting: [WakeSignal] = []
            for item in items {
                switch item {
                case .entry(let entry): sink.write(entry.naming(cluster))
                case .flushed(let semaphore): waiting.append(semaphore)
                }
            }
            for notice in notices { sink.write(notice.naming(cluster)) }
            for semaphore in waiting { semaphore.signal() }
            if isClosed { return }
        }
    }

    /// Waits until there is something to write, or until a report of lines left out is due.
    private func waitForWork() {
        guard let report = queue.withLock({ $0.nextReport }) else { return wake.wait() }
        _ = wake.wait(timeout: ContinuousClock.now.duration(to: report))
    }

    /// What is said of lines that found no room.
    private static func notices(_ dropped: UInt64, _ auditLost: UInt64) -> [LogEntry] {
        var notices: [LogEntry] = []
        if dropped > 0 {
            notices.append(
                LogEntry(
                    level: .warning,
                    message: """
                        dropped \(dropped) log entries: the journal was slower than the daemon
                        """,
                    metadata: ["message-id": "\(MessageID.logEntriesDropped)"],
                    label: "martlet.log"
                )
            )
        }
        if auditLost > 0 {
            notices.append(
                LogEntry(
                    level: .error,
                    message: """
                        lost \(auditLost) lines of the audit: the journal took none for too long
                        """,
                    metadata: ["message-id": "\(MessageID.auditLinesLost)"],
                    label: "martlet.log"
                )
            )
        }
        return notices
    }
}
