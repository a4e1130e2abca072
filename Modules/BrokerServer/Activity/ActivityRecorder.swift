public import ActivityLog
public import Disk
import InterBrokerProtocol
import Logging
import Metadata
import Model
import NIOCore
import Telemetry

/// Looks every two seconds at what the broker does, and keeps it in its history.
///
/// The shards only copy counters; the rest is done on another thread.
/// - Thread: the first shard's event loop.
final class ActivityRecorder {
    /// How often the controller leader is asked for its events, and how often while somebody looks.
    private static let (usualPause, watchedPause) = (TimeAmount.seconds(10), TimeAmount.seconds(1))

    let events: EventLog
    private unowned let broker: Broker
    private let store: HistoryStore
    private let background: BackgroundWork
    private let produces: HistogramMetric
    private var latencies: Latencies
    /// The number of the last look: its time in steps since 1970.
    private var lookNumber: Int64
    private var lastLook = NIODeadline.now()
    private var isLooking = false
    /// When the controllers were last asked for events; nil while the answer is awaited.
    private var lastAsked: NIODeadline? = .distantPast
    private var controllersTime: Int64 = 0

    init(_ broker: Broker, events: EventLog, store: HistoryStore) {
        (self.broker, self.events, self.store) = (broker, events, store)
        background = BackgroundWork(name: "history", eventLoop: broker.eventLoop)
        produces = broker.metrics.registry.histogram(.kafkaRequestDuration, ["api": "produce"])
        latencies = Latencies(produces.snapshot.cumulated)
        lookNumber = broker.unixMilliseconds / Resolution.seconds.step
    }

    /// Does what is due; called ten times a second.
    func tick(at now: NIODeadline) {
        askControllers(after: Self.usualPause)
        let time = broker.unixMilliseconds
        guard time / Resolution.seconds.step != lookNumber, !isLooking else { return }
        look(at: time, now)
    }

    private func look(at time: Int64, _ now: NIODeadline) {
        let seconds = Double((now - lastLook).nanoseconds) / 1e9
        (lookNumber, lastLook, isLooking) = (time / Resolution.seconds.step, now, true)
        let own = ownNotes()
        let (history, store) = (broker.shard.shared.limits.history, store)
        // What room is left belongs to the log.
        let maySave = broker.health.disk != .full
        broker.askAll { broker, answer in
            answer(broker.shard.takeActivity())
        } then: { [self] (found: [ActivityNotes]) in
            background.make {
                var notes = found[0]
                for other in found.dropFirst() + [own] { notes.add(other) }
                notes.latencies = own.latencies
                history.record(notes, at: time, after: seconds)
                if maySave { store.save() }
            } then: { [self] in
                isLooking = false
            }
        }
    }

    /// What belongs to no shard.
    private func ownNotes() -> ActivityNotes {
        var notes = ActivityNotes()
        let all = Latencies(produces.snapshot.cumulated)
        notes.latencies = all.since(latencies)
        latencies = all
        notes.levels[.connections] = broker.metrics.connections.value
        notes.levels[.underReplicated] = Double(broker.health.underReplicated)
        let registry = broker.metrics.registry
        // The gauges of an only directory have no label.
        let labels: [KeyValuePairs<String, String>] =
            [[:]] + broker.options.dataDirectories.map { ["directory": $0] }
        let disks = labels.compactMap { labels -> (free: Double, total: Double)? in
            guard let total = registry.value(.diskBytes, labels), total > 0 else { return nil }
            return (registry.value(.diskBytesFree, labels) ?? 0, total)
        }
        let fullest = disks.min { $0.free / $0.total < $1.free / $1.total }
        (notes.levels[.diskFree], notes.levels[.diskTotal]) = (fullest?.free, fullest?.total)
        return notes
    }

    /// Asks for the controllers' events soon, since somebody looks at the time line.
    func hurry() { askControllers(after: Self.watchedPause) }

    /// Copies what the controller leader has logged, so that it is known when that one is gone.
    private func askControllers(after pause: TimeAmount) {
        guard let asked = lastAsked, .now() >= asked + pause, broker.clusterID != nil,
            let controllers = broker.controllers, controllers.standing == .led
        else { return }
        lastAsked = nil
        // A minute more is asked for, since the next leader has another clock.
        let question = ControllerDescribeChangesRequest(
            after: MetadataVersion(UInt64(Int64.max)),
            eventsSince: min(controllersTime, broker.unixMilliseconds) - 60_000
        )
        controllers.ask(question) { [self] result in
            lastAsked = .now()
            guard let texts = try? result.get().events else { return }
            controllersTime = events.adopt(texts) ?? controllersTime
        }
    }
}

extension Broker {
    /// Begins to keep a history, in memory and in a directory; for the first shard.
    ///
    /// - Parameter identityFile: nothing is written while this file is missing.
    /// - Parameter executor: a thread for the files alone.
    /// - Returns: the files, which are to be closed when the daemon has logged its last line.
    public func recordHistory(
        in directory: String,
        identityFile: String,
        files: any FileStore,
        executor: any DiskExecutor,
        events: EventLog
    ) -> HistoryStore {
        let store = HistoryStore(
            directory: directory,
            identityFile: identityFile,
            files: files,
            executor: executor,
            history: shard.shared.limits.history,
            events: events
        ) { [logger] in BrokerLogLines.historyNotStored($0, logger) }
        recorder = ActivityRecorder(self, events: events, store: store)
        return store
    }
}

extension BrokerLogLines {
    fileprivate static func historyNotStored(_ error: DiskError, _ logger: Logger) {
        logger.warning("The history for charts is kept in memory only: \(error)")
    }
}
