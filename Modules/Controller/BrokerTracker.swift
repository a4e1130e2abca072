import InterBroker
import InterBrokerProtocol
import Metadata
import Model

/// When each broker was last heard, and which replicas it reported; kept in memory by the leader.
struct BrokerTracker {
    private struct Entry {
        var lastHeard: Duration
        /// The replicas of the last list, and of the list before it.
        var hosted: [ReplicaReference]?
        var hostedBefore: [ReplicaReference]?
        /// The replicas of the last list whose data are damaged.
        var suspects: [ReplicaReference] = []
        var expected: (version: MetadataVersion, digest: String)?
        /// Whether a digest since the last list was the expected one.
        var wasAsExpected = false
        /// Whether its last heartbeat said that its writes hang.
        var hasHangingWrites = false
        /// The highest feature level that the broker knows; nil until it has reported one.
        var featureLevel: Int?
        /// How far the logs of the broker's data directories had come, and the session that
        /// reported it; nil until one has.
        var logs: (session: SessionID, reached: [DirectoryLog])?
        /// When this was last committed, or when this entry was made.
        var recorded: Duration

        init(lastHeard: Duration) {
            self.lastHeard = lastHeard
            recorded = lastHeard
        }
    }

    /// How long the metadata may lag behind the log position that a broker reports; 1 h.
    private static let recordInterval = Duration.seconds(3600)

    /// The same while the metadata hold no log position of the broker, for example after an
    /// upgrade; 5 s.
    private static let firstRecordInterval = Duration.seconds(5)

    /// Brokers are silent for a second between two heartbeats, so less than this is never enough.
    private static let silenceMin = Duration.milliseconds(1_500)

    private var entries: [BrokerID: Entry] = [:]
    private let silence: Duration
    /// When this controller began to lead.
    ///
    /// A broker's silence is counted from then on.
    private let start: Duration
    /// The brokers from before this leader that have not told it yet what they run.
    var untold: Set<BrokerID> = []
    /// Until when they are waited for: one that lives sends a heartbeat every second.
    var untoldDeadline: Duration { start + .seconds(2) }

    /// Until when nobody is called silent, because this controller itself has stood still.
    private var graceEnd = Duration.zero

    /// Counts the silence of all brokers from now on.
    init(silence: Duration, now: Duration) {
        self.silence = max(silence, Self.silenceMin)
        self.start = now
    }

    private func entry(_ broker: BrokerID) -> Entry { entries[broker] ?? Entry(lastHeard: start) }

    /// Notes that a broker was heard.
    mutating func heard(_ broker: BrokerID, at now: Duration) {
        var entry = entry(broker)
        entry.lastHeard = now
        entries[broker] = entry
    }

    /// Notes whether the writes of a broker that was heard hang.
    mutating func noteWrites(of broker: BrokerID, hang: Bool) {
        entries[broker]?.hasHangingWrites = hang
    }

    /// Whether a broker has said last that its writes hang.
    func hasHangingWrites(_ broker: BrokerID) -> Bool { entries[broker]?.hasHangingWrites == true }

    /// Notes the highest feature level that a broker knows.
    mutating func knows(_ featureLevel: Int, _ broker: BrokerID) {
        // Each heartbeat repeats the level.
        guard entries[broker]?.featureLevel != featureLevel else { return }
        var entry = entry(broker)
        entry.featureLevel = featureLevel
        entries[broker] = entry
    }

    /// The highest feature level that a broker knows; nil until it has reported one.
    func featureLevel(of broker: BrokerID) -> Int? { entries[broker]?.featureLevel }

    /// Notes how far the logs of a broker's data directories had come, as a session of it reported.
    mutating func reached(_ logs: [DirectoryLog], _ broker: BrokerID, in session: SessionID) {
        var entry = entry(broker)
        entry.logs = (session, logs)
        entries[broker] = entry
    }

    /// How far the log of a data directory has come, according to the broker's present session or
    /// to the metadata; nil if neither knows.
    func logReached(of broker: BrokerInfo, in directory: DirectoryID) -> UInt64? {
        let known = broker.logReached(of: directory)
        guard let logs = entries[broker.id]?.logs, logs.session == broker.session,
            let log = logs.reached.first(where: { $0.directoryID == directory })
        else { return known }
        return max(log.reached, known ?? 0)
    }

    /// The log positions of a broker's data directories that are higher than the metadata say.
    func progress(of broker: BrokerInfo) -> [LogProgress] {
        broker.directories.compactMap { directory in
            guard let reached = logReached(of: broker, in: directory),
                reached > broker.logReached(of: directory) ?? 0
            else { return nil }
            return LogProgress(
                run: BrokerRun(broker),
                reached: reached,
                directoryID: directory == broker.directoryID ? nil : directory
            )
        }
    }

    /// The log positions that should be committed now; each is then treated as committed.
    ///
    /// If all controllers stop together with the broker, an older copy of its directory is
    /// recognised only by the position that was committed last.
    mutating func takeDueProgress(
        in metadata: ClusterMetadata,
        at now: Duration
    ) -> [LogProgress] {
        var due: [LogProgress] = []
        for broker in metadata.onlineBrokers {
            guard let entry = entries[broker.id],
                logReached(of: broker, in: broker.directoryID) != nil
            else { continue }
            let interval =
                broker.logReached == nil ? Self.firstRecordInterval : Self.recordInterval
            guard now - entry.recorded >= interval else { continue }
            entries[broker.id]?.recorded = now
            due += progress(of: broker)
        }
        return due
    }

    /// Forgets what an earlier session of a broker reported.
    mutating func restarted(_ broker: BrokerID, at now: Duration) {
        var new = Entry(lastHeard: now)
        // The new session has said it when it asked to be registered.
        new.featureLevel = entries[broker]?.featureLevel
        entries[broker] = new
    }

    /// Whether a broker was heard recently enough to count as online.
    func isAlive(_ broker: BrokerID, at now: Duration) -> Bool {
        now - entry(broker).lastHeard < silence
    }

    /// Whether a broker was heard after a time.
    func wasHeard(_ broker: BrokerID, after time: Duration) -> Bool {
        (entries[broker]?.lastHeard).map { $0 > time } ?? false
    }

    /// The brokers that count as online and have been silent for too long.
    func silent(in metadata: ClusterMetadata, at now: Duration) -> [BrokerRun] {
        guard now >= graceEnd else { return [] }
        return metadata.onlineBrokers.filter { !isAlive($0.id, at: now) }.map { BrokerRun($0) }
    }

    /// Gives brokers three seconds to be heard, if the controller's tick comes very late.
    ///
    /// That time is never extended, so a controller that is always late still finds dead brokers.
    mutating func noteTick(at now: Duration, after former: Duration) {
        if now - former > .seconds(1), former >= graceEnd { graceEnd = now + .seconds(3) }
    }

    /// Whether a broker's digest differs from the digest of the replicas that the metadata say it
    /// runs.
    mutating func differs(
        _ digest: String,
        of broker: BrokerID,
        in metadata: ClusterMetadata
    ) -> Bool {
        var entry = entry(broker)
        if entry.expected?.version != metadata.version {
            let started = metadata.startedReplicas(on: broker).map {
                HostedReplica(group: $0.group, node: $0.node)
            }
            entry.expected = (metadata.version, HostedDigest.text(of: started))
        }
        let isExpected = entry.expected?.digest == digest
        if isExpected {
            entry.wasAsExpected = true
            untold.remove(broker)
        }
        entries[broker] = entry
        return !isExpected
    }

    /// Whether a broker has sent only one list, and that names damaged replicas.
    ///
    /// No digest covers them, and one that the metadata do not know is stopped only after two.
    func lacksSecondList(of broker: BrokerID) -> Bool {
        guard let entry = entries[broker] else { return false }
        return entry.hostedBefore == nil && !entry.suspects.isEmpty
    }

    /// Takes the list of all replicas that a broker runs, and of those whose data are damaged.
    ///
    /// Duplicates and replicas of other brokers are removed, since an order may follow from each
    /// entry.
    mutating func report(
        _ hosted: [ReplicaReference],
        suspects: [ReplicaReference] = [],
        of broker: BrokerID
    ) {
        func own(_ list: [ReplicaReference]) -> [ReplicaReference] {
            Set(list.filter { $0.node.broker == broker }).sorted()
        }
        var entry = entry(broker)
        entry.hostedBefore = entry.hosted
        entry.hosted = own(hosted)
        entry.suspects = own(suspects)
        entry.wasAsExpected = false
        entries[broker] = entry
        untold.remove(broker)
    }

    /// Whether a broker runs a group whose number the metadata have yet to give out.
    func runsForgottenGroup(_ broker: BrokerID, in metadata: ClusterMetadata) -> Bool {
        guard let entry = entries[broker], !entry.wasAsExpected, let hosted = entry.hosted else {
            return false
        }
        return hosted.reversed().prefix { $0.group >= metadata.nextGroupID }
            .contains { !entry.suspects.contains($0) }
    }

    /// Notes that brokers run these replicas from now on.
    ///
    /// The lists that they sent earlier cannot contain them.
    mutating func started(_ replicas: [ReplicaReference]) {
        // New groups have the highest numbers, so most replicas are added at the end.
        func insert(_ replica: ReplicaReference, into list: inout [ReplicaReference]?) {
            guard let place = list?.firstPosition(where: { $0 >= replica }),
                place == list?.count || list?[place] != replica
            else { return }
            list?.insert(replica, at: place)
        }
        for replica in replicas {
            guard let place = entries.index(forKey: replica.node.broker) else { continue }
            insert(replica, into: &entries.values[place].hosted)
            insert(replica, into: &entries.values[place].hostedBefore)
        }
    }

    /// Notes that a broker does not run a replica any more.
    mutating func stopped(_ replica: ReplicaReference) {
        // The lists are sorted; a large topic would go through them once for each partition.
        func remove(from list: inout [ReplicaReference]?) {
            guard let place = list?.firstPosition(where: { $0 >= replica }), place != list?.count,
                list?[place] == replica
            else { return }
            list?.remove(at: place)
        }
        guard let place = entries.index(forKey: replica.node.broker) else { return }
        remove(from: &entries.values[place].hosted)
        remove(from: &entries.values[place].hostedBefore)
    }

    /// The replicas that a broker has reported.
    func report(of broker: BrokerID) -> HostedReport? {
        guard let entry = entries[broker], let hosted = entry.hosted else { return nil }
        return HostedReport(
            hosted: hosted,
            before: entry.hostedBefore,
            suspects: entry.suspects
        )
    }
}

/// The last two lists of the replicas that a broker runs.
///
/// - Invariant: each list is sorted, without duplicates, and holds only replicas of that broker.
struct HostedReport: Equatable {
    var hosted: [ReplicaReference]
    /// Nil after the first list.
    var before: [ReplicaReference]?
    /// The replicas of the last list whose data are damaged; sorted.
    var suspects: [ReplicaReference] = []
}

extension ClusterMetadata {
    /// The replicas in a broker's present data directories that the metadata say are started, in
    /// order.
    func startedReplicas(on broker: BrokerID) -> [ReplicaReference] {
        let known = self.broker(broker)
        return partitions(on: broker).flatMap { partition in
            partition.info.replicas(on: broker)
                .filter { $0.isStarted && known?.has($0.directoryID) == true }
                .map { ReplicaReference(group: partition.info.group, node: $0.node) }
        }.sorted()
    }
}
