import Console
import Controller
import Metadata
import Model
import RaftHost
import RaftLog
import Synchronization

/// The state of this controller, as systemd, `/health` and the metrics show it.
final class ControllerStatus: Sendable {
    private let id: ControllerID
    private let store: MetadataStore
    private let metrics = ControllerMetrics()
    private let state = Mutex(State())

    private struct State {
        var isServing = false
        var isWaiting = false
        var isRemoved = false
        var writer = StuckWatch()
        var reader = StuckWatch()
        /// What one version of the metadata, and these leaders, say of the cluster.
        var version: MetadataVersion = 0
        var leaders = LeaderTable()
        var health = ClusterHealth()
    }

    init(_ id: ControllerID, _ store: MetadataStore) {
        self.id = id
        self.store = store
    }

    /// Whether all services have started.
    var isServing: Bool {
        get { state.withLock { $0.isServing } }
        set { state.withLock { $0.isServing = newValue } }
    }

    /// Whether the cluster does not know this controller's directory.
    var isWaiting: Bool {
        get { state.withLock { $0.isWaiting } }
        set { state.withLock { $0.isWaiting = newValue } }
    }

    /// Whether it has been removed from the controllers.
    var isRemoved: Bool {
        get { state.withLock { $0.isRemoved } }
        set { state.withLock { $0.isRemoved = newValue } }
    }

    /// Takes note of the room on the disk, and counts everything anew.
    func update(_ disk: DiskState) {
        let disk: ClusterHealth.Disk =
            switch disk {
            case .ample: .roomy
            case .low: .nearlyFull
            case .full: .full
            }
        store.setDisk(disk)
        metrics.show(
            health,
            failsToRead: store.failsToRead,
            hasRefusedSettings: store.hasRefusedSettings
        )
    }

    /// Takes note of the job that the log's writer runs; once a second.
    func look(atWrite job: UInt64?) {
        store.hasHangingWrites = state.withLock { state in
            state.writer.look(at: [job])
            return state.writer.isStuck
        }
    }

    /// Takes note of the job that the log's reader runs, and of failed reads; once a second.
    func look(atRead job: UInt64?, isFailing: Bool) {
        let isStuck = state.withLock { state in
            state.reader.look(at: [job])
            return state.reader.isStuck
        }
        store.failsToRead = isFailing || isStuck
    }

    /// Whether one read had been running for ten seconds at the last look.
    var hasHangingRead: Bool { state.withLock { $0.reader.isStuck } }

    /// The state of the cluster, as far as this controller knows it.
    private var health: ClusterHealth {
        let metadata = store.metadata
        let reported = store.leaders
        let reportsMatter = metadata.reassignmentCount > 0 || reported.hasLostLeaders
        let leaders = reportsMatter ? reported : LeaderTable()
        var health = state.withLock { state in
            // Partitions are many, and seldom change.
            if state.version != metadata.version || state.leaders != leaders {
                state.version = metadata.version
                state.leaders = leaders
                state.health = metadata.health(knowing: leaders)
            }
            state.health.isMember = !state.isWaiting && !state.isRemoved
            return state.health
        }
        health.disk = store.disk
        health.hasHangingDisk = store.hasHangingWrites
        if health.hasHangingDisk { health.troubles = ["writes to its disk do not return in time"] }
        if store.failsToRead { health.troubles.append("reads from its disk fail or do not return") }
        if store.hasRefusedSettings {
            health.troubles.append("its settings file was refused at the last reload")
        }
        health.keepsRecords = false
        health.controllers = store.leadership.leader == nil ? .leaderless : .led
        return health
    }

    /// What `/health` answers.
    var healthReport: HealthReport {
        let health = health
        return HealthReport(
            isHealthy: isServing && health.isGoverned,
            status: line,
            fields: [("controller_id", .number(Int(id.rawValue)))]
                + health.counts.map { ($0.name, .number($0.count)) }
        )
    }

    /// What systemd shows: `leader in epoch 3: 3 brokers online, 12 topics`, and what is wrong if
    /// anything is.
    var line: String {
        var health = health
        let line = role(health)
        // The line says already whether this controller is a member, and who leads.
        health.isMember = true
        health.controllers = .led
        return ([line] + health.remarks).joined(separator: "; ")
    }

    /// What this controller is among the others, and the size of the cluster.
    private func role(_ health: ClusterHealth) -> String {
        if isWaiting {
            return "waiting to be added, for other controllers or for a recovery: see the journal"
        }
        if isRemoved { return "no member of the controllers any more: it may be stopped" }
        let leadership = store.leadership
        let metadata = store.metadata
        let brokers = metadata.onlineBrokers.count
        let topics = metadata.topics.count
        let size =
            "\(brokers) \(brokers == 1 ? "broker" : "brokers") online, "
            + "\(topics) \(topics == 1 ? "topic" : "topics")"
            + (health.underReplicated == 0 ? "" : ", \(health.shortages)")
        if leadership.isConfirmed { return "leader in epoch \(leadership.epoch): \(size)" }
        guard let leader = leadership.leader else { return "no leader of the controllers yet" }
        // Elected, but the first entry of the term is not on a majority's disks yet.
        if leader == id { return "becoming the leader: \(size)" }
        return "following controller \(leader), the leader: \(size)"
    }
}
