import InterBrokerProtocol
import Metadata
import Model

/// Which metadata each broker has received, and which push it needs next.
///
/// - Invariant: at most one push to a broker is in progress; later changes are sent together in the
///   next one.
struct PushTable {
    /// The time before a push that failed is tried again.
    static let retryDelay = Duration.milliseconds(200)
    /// A broker counts as out of reach when all pushes to it have failed for this long.
    static let failingMax = Duration.seconds(10)

    private struct Entry {
        /// The version that the broker has; nil if unknown.
        var version: MetadataVersion?
        /// The revision of the leader table that the broker has received.
        var revision: UInt64 = 0
        var isInFlight = false
        /// Whether the push in progress was made for an earlier session, which had received more.
        var isOutdated = false
        var retryAt: Duration = .zero
        /// Whether the broker has received a push from this leader, which shows it the new epoch.
        var knowsEpoch = false
        /// When the first push failed, if none has succeeded since.
        var failingSince: Duration?
        /// Whether the last push that failed was refused because the epoch could not be stored.
        var cannotStoreEpoch = false
    }

    private var entries: [BrokerID: Entry] = [:]
    private var revision: UInt64 = 0
    private var revisions: [RaftGroupID: UInt64] = [:]

    /// Notes that a group has a new leader, or that other copies lag.
    mutating func leaderChanged(_ group: RaftGroupID) {
        revision += 1
        revisions[group] = revision
    }

    /// Notes that a group was deleted.
    mutating func forget(_ group: RaftGroupID) { revisions[group] = nil }

    /// Forgets what an earlier session of a broker has received.
    mutating func restarted(_ broker: BrokerID) {
        let isInFlight = entries[broker]?.isInFlight ?? false
        entries[broker] = Entry(isInFlight: isInFlight, isOutdated: isInFlight)
    }

    /// Notes which version a broker reports.
    ///
    /// A report that is lower than the known version was sent before the last push arrived.
    mutating func holds(_ version: MetadataVersion, _ broker: BrokerID) {
        let known = entries[broker]?.version ?? 0
        entries[broker, default: Entry()].version = max(known, version)
    }

    /// Whether a broker is known to hold at least this version.
    func hasReached(_ version: MetadataVersion, _ broker: BrokerID) -> Bool {
        (entries[broker]?.version).map { $0 >= version } ?? false
    }

    /// Since when a broker counts as out of reach; nil if it does not.
    func outOfReachSince(_ broker: BrokerID) -> Duration? {
        guard let entry = entries[broker], let first = entry.failingSince else { return nil }
        let since = first + Self.failingMax
        return entry.retryAt > since ? since : nil
    }

    /// Whether a broker's disk is the reason why it counts as out of reach.
    func cannotStoreEpoch(_ broker: BrokerID) -> Bool { entries[broker]?.cannotStoreEpoch ?? false }

    /// A push, and the revision of the leader table that it contains.
    struct Push: Equatable {
        var request: MetadataChangedRequest
        var revision: UInt64
        /// Whether the one before it has failed.
        var isRepeated = false

        /// How long it may take, given the time for a short push.
        ///
        /// After a failure all its leaders are sent again, so they must get through a slow link.
        /// A new connection needs five round trips for TLS and a few hundred leaders: to a far
        /// broker, the same limit would be missed each time again.
        func timeout(short: Duration) -> Duration {
            short * min((isRepeated ? 3 : 1) + request.leaders.count / 500, 10)
        }
    }

    /// Begins the next push to a broker; nil if the broker needs none or has to wait.
    mutating func begin(
        to broker: BrokerID,
        _ store: MetadataStore,
        _ leaders: LeaderTable,
        at now: Duration
    ) -> Push? {
        var entry = entries[broker] ?? Entry()
        guard !entry.isInFlight, entry.retryAt <= now else { return nil }
        let version = store.version
        let isBehind = entry.version.map { $0 < version } ?? true
        // The broker may have fetched everything itself, but only a push shows that it is in reach.
        let isInDoubt = !entry.knowsEpoch || entry.failingSince != nil
        guard isBehind || entry.revision < revision || isInDoubt else { return nil }
        entry.isInFlight = true
        entry.isOutdated = false
        entries[broker] = entry
        var request = MetadataChangedRequest(version: version, fromVersion: version)
        if let known = entry.version, let commands = store.commands(since: known) {
            // The store may have newer commands by now, so the version is that of the last one
            // sent.
            request.fromVersion = known
            request.version = commands.last?.version ?? known
            request.commands = commands
        }
        request.leaders = leaders.all.filter { revisions[$0.group, default: 0] > entry.revision }
        return Push(request: request, revision: revision, isRepeated: entry.failingSince != nil)
    }

    /// Notes a broker's answer: the version that it has now.
    mutating func succeed(
        _ push: Push,
        to broker: BrokerID,
        holding version: MetadataVersion,
        at now: Duration
    ) {
        var entry = entries[broker] ?? Entry()
        entry.isInFlight = false
        entry.version = version
        if !entry.isOutdated { entry.revision = max(entry.revision, push.revision) }
        entry.knowsEpoch = true
        entry.failingSince = nil
        // A broker that is still behind fetches what it lacks by itself. More pushes would not
        // help.
        entry.retryAt = version < push.request.version ? now + Self.retryDelay : .zero
        entries[broker] = entry
    }

    /// Notes that a push was not answered, or was refused.
    mutating func fail(to broker: BrokerID, at now: Duration, refusal: Refusal? = nil) {
        var entry = entries[broker] ?? Entry()
        entry.isInFlight = false
        entry.version = nil
        entry.failingSince = entry.failingSince ?? now
        entry.cannotStoreEpoch = refusal?.isEpochNotStored ?? false
        entry.retryAt = now + Self.retryDelay
        entries[broker] = entry
    }
}
