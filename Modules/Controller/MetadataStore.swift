public import InterBroker
public import InterBrokerProtocol
public import Metadata
public import Model
public import Raft
import Synchronization

/// The leader of the controllers, as this controller knows it.
public struct ControllerLeadership: Equatable, Sendable {
    /// The leader, or nil while none is known.
    public var leader: ControllerID?
    /// The term, which is also the epoch in the leader's orders.
    public var epoch: ControllerEpoch
    /// Whether this controller leads and has committed an entry of its own term.
    public var isConfirmed: Bool

    /// No leader is known.
    public static let unknown = ControllerLeadership(leader: nil, epoch: 0, isConfirmed: false)

    /// Describes a leader.
    public init(leader: ControllerID?, epoch: ControllerEpoch, isConfirmed: Bool) {
        self.leader = leader
        self.epoch = epoch
        self.isConfirmed = isConfirmed
    }
}

/// This controller's copy of the metadata, for readers on any thread.
///
/// Only `MetadataStateMachine` writes it. Recent commands are kept, so that a broker that is a
/// little behind gets only what it lacks.
///
/// - Invariant: `recent` holds every command after `recentFrom`, in order, within its limits.
public final class MetadataStore: Sendable {
    /// How many commands are kept at most; 4,096.
    public static let recentCommandsMax = 4096
    /// How many bytes of commands are kept at most; 8 MiB.
    public static let recentBytesMax = 8 << 20
    /// The most bytes of JSON in a page of a snapshot; 4 MiB.
    public static let pageBytesMax = 4 << 20
    /// Of how many versions the pages are kept, for readers that have begun with them; 3.
    private static let pagedVersionsMax = 3

    private struct State {
        var metadata = ClusterMetadata()
        var history = ChangeHistory()
        var recent: [VersionedCommand] = []
        var recentBytes = 0
        var recentFrom: MetadataVersion = 0
        var leadership = ControllerLeadership.unknown
        var clusterID: ClusterID?
        var expectedCluster: ClusterID?
        var node: NodeID?
        var members = ConfState()
        var disk = ClusterHealth.Disk.roomy
        var hasHangingWrites = false
        var failsToRead = false
        var hasRefusedSettings = false
        var leaders = LeaderTable()
        var lastBrokerSearch: Duration?
        var configured: [InterBrokerTarget] = []
        /// Where the controllers were when this replica began.
        var initial: [InterBrokerTarget] = []
        /// The controllers that other members have named.
        var learned: [ControllerPlace] = []
        /// By controller: how many of its addresses were given out to be tried.
        var attempts: [Int32: Int] = [:]
        /// The oldest version first.
        var pages: [(version: MetadataVersion, texts: [String])] = []

        /// The configured controllers, and the initial and learned ones that still count.
        var furtherTargets: [InterBrokerTarget] {
            let places = learned.filter { !RemovalWatch.isGone($0.node, metadata) }
            let targets = places.map { InterBrokerTarget(id: $0.node.owner, address: $0.address) }
            return configured + initial.filter { !hasMoved($0) } + targets
        }

        /// Whether a controller has left the address that it had when this replica began.
        ///
        /// Until this replica votes, its metadata may be older than that address.
        func hasMoved(_ target: InterBrokerTarget) -> Bool {
            let all = metadata.controllerReplicas
            guard all.contains(where: { $0.node == node && $0.state == .voting }) else {
                return false
            }
            let replicas = all.filter { $0.id.rawValue == target.id }
            return !replicas.isEmpty && !replicas.contains { $0.address == target.address }
        }

        /// Drops the oldest quarter of the commands when there are too many.
        mutating func trim() {
            while recent.count > recentCommandsMax || recentBytes > recentBytesMax {
                let dropped = recent.prefix(max(1, recent.count / 4))
                guard let last = dropped.last else { return }
                recentBytes -= dropped.reduce(0) { $0 + $1.command.utf8.count }
                recentFrom = last.version
                recent.removeFirst(dropped.count)
            }
        }
    }

    private let state: Mutex<State>
    /// Held while pages are made, so that readers who come together make them only once.
    private let paging = Mutex(())
    /// The room for the history of changes.
    let historyBytesMax: Int

    /// An empty store.
    public init(historyBytesMax: Int = ChangeHistory.bytesMax) {
        self.historyBytesMax = historyBytesMax
        state = Mutex(State(history: ChangeHistory(bytesMax: historyBytesMax)))
    }

    /// The metadata as it is now.
    public var metadata: ClusterMetadata { state.withLock { $0.metadata } }

    /// The version of the metadata as it is now.
    public var version: MetadataVersion { state.withLock { $0.metadata.version } }

    /// The leader.
    public var leadership: ControllerLeadership { state.withLock { $0.leadership } }

    /// The cluster that this controller belongs to; nil before the first start has finished.
    ///
    /// It is known before the first command is applied, from the identity of the metadata group.
    public var clusterID: ClusterID? { state.withLock { $0.clusterID } }

    /// Sets the cluster when it is written in the data directory.
    public func setClusterID(_ id: ClusterID) { state.withLock { $0.clusterID = id } }

    /// The cluster of a daemon that has looked for its controllers here while this one had none.
    public var expectedCluster: ClusterID? {
        get { state.withLock { $0.expectedCluster } }
        set { state.withLock { $0.expectedCluster = newValue } }
    }

    /// This controller's replica in the metadata group; nil if it has none yet.
    public var node: NodeID? { state.withLock { $0.node } }

    /// Sets the replica when it runs.
    public func setNode(_ node: NodeID) { state.withLock { $0.node = node } }

    /// The room on the disk that holds the metadata, as of the last look.
    public var disk: ClusterHealth.Disk { state.withLock { $0.disk } }

    /// Sets the room on the disk.
    public func setDisk(_ disk: ClusterHealth.Disk) { state.withLock { $0.disk = disk } }

    /// Whether a write to that disk does not return, as of the last look.
    public var hasHangingWrites: Bool {
        get { state.withLock { $0.hasHangingWrites } }
        set { state.withLock { $0.hasHangingWrites = newValue } }
    }

    /// Whether reads from that disk fail or do not return, as of the last look.
    public var failsToRead: Bool {
        get { state.withLock { $0.failsToRead } }
        set { state.withLock { $0.failsToRead = newValue } }
    }

    /// Whether this controller's last reload has refused its settings file, as of the last look.
    public var hasRefusedSettings: Bool {
        get { state.withLock { $0.hasRefusedSettings } }
        set { state.withLock { $0.hasRefusedSettings = newValue } }
    }

    /// What the leaders of partitions have reported; empty unless this controller leads.
    public internal(set) var leaders: LeaderTable {
        get { state.withLock { $0.leaders } }
        set { state.withLock { $0.leaders = newValue } }
    }

    /// When a broker last asked who leads, by the controller's clock.
    var lastBrokerSearch: Duration? {
        get { state.withLock { $0.lastBrokerSearch } }
        set { state.withLock { $0.lastBrokerSearch = newValue } }
    }

    /// The members of the metadata group, as far as this controller has applied changes.
    public var members: ConfState { state.withLock { $0.members } }

    func setMembers(_ members: ConfState) { state.withLock { $0.members = members } }

    /// Sets the addresses from the settings, for controllers that the metadata do not contain yet.
    ///
    /// - Parameter initial: where they were when this replica began; used until they have moved.
    public func setConfigured(_ controllers: [InterBrokerTarget], initial: [InterBrokerTarget] = [])
    {
        state.withLock { state in
            state.configured = controllers
            state.initial = initial
        }
    }

    /// Whether the settings name a controller at this address.
    func isConfigured(_ target: InterBrokerTarget) -> Bool {
        state.withLock { $0.configured.contains(target) }
    }

    /// Adds a controller that another member has named; it counts until it is removed.
    func learn(_ place: ControllerPlace) {
        state.withLock { state in
            if !state.learned.contains(place) { state.learned.append(place) }
        }
    }

    /// All known controllers in order of numbers: from metadata, settings and other members.
    public var controllers: [InterBrokerTarget] {
        state.withLock { state in
            var targets = state.metadata.controllerTargets
            for other in state.furtherTargets where !targets.contains(where: { $0.id == other.id })
            {
                targets.append(other)
            }
            return targets.sorted { $0.id < $1.id }
        }
    }

    /// The peer addresses of all controllers and brokers.
    public var peerAddresses: [String] {
        controllers.map(\.address) + metadata.brokers.map(\.peerAddress)
    }

    /// The address of a controller, from the metadata or else from the settings.
    public func address(of id: ControllerID) -> String? {
        controllers.first { $0.id == id.rawValue }?.address
    }

    /// All known addresses of a controller, the most likely one first.
    public func addresses(of id: ControllerID) -> [String] {
        state.withLock { state in
            var addresses: [String] = []
            for target in state.metadata.controllerTargets + state.furtherTargets
            where target.id == id.rawValue && !addresses.contains(target.address) {
                addresses.append(target.address)
            }
            return addresses
        }
    }

    /// The address at which to try a controller now: each of its known ones in turn.
    public func nextAddress(of id: ControllerID) -> String? {
        let known = addresses(of: id)
        guard known.count > 1 else { return known.first }
        let attempt = state.withLock { state -> Int in
            let attempt = state.attempts[id.rawValue] ?? 0
            state.attempts[id.rawValue] = attempt + 1
            return attempt
        }
        return known[attempt % known.count]
    }

    /// Where the cluster knows a daemon to be; its requests must come from there.
    public func place(of role: SenderRole, _ id: Int32) -> PeerPlace {
        switch role {
        case .controller:
            let addresses = addresses(of: ControllerID(id))
            return addresses.isEmpty ? .nowhere : .at(addresses)
        case .broker:
            if let broker = metadata.broker(BrokerID(id)) { return .at([broker.peerAddress]) }
            // Only the leader is sure to know all brokers.
            return leadership.isConfirmed ? .nowhere : .unknown
        }
    }

    /// The replicas of the metadata group, for controllers that look for their own place.
    var places: [ControllerPlace] {
        state.withLock { state in
            if !state.metadata.controllerReplicas.isEmpty {
                return state.metadata.controllerReplicas.map {
                    ControllerPlace(
                        node: $0.node,
                        directoryID: $0.directoryID,
                        address: $0.address,
                        isLeaving: $0.state == .leaving
                    )
                }
            }
            // Before the first controllers are committed, the members come from Raft and the
            // settings.
            let targets = state.configured + state.initial
            return state.members.voters.compactMap { node in
                targets.first { $0.id == node.owner }.map {
                    ControllerPlace(node: node, address: $0.address)
                }
            }
        }
    }

    func setLeadership(_ leadership: ControllerLeadership) {
        state.withLock { $0.leadership = leadership }
    }

    func apply(
        _ command: MetadataCommand,
        _ text: String,
        at version: MetadataVersion,
        from origin: CommandOrigin = CommandOrigin()
    ) -> (effects: [Effect], change: ChangeRecord?) {
        state.withLock { state in
            // A reader of several pages needs the rest of them, as long as the commands after them
            // are kept.
            state.pages.removeAll { [from = state.recentFrom] in
                $0.texts.count == 1 || $0.version < from
            }
            state.recent.append(VersionedCommand(version: version, command: text))
            state.recentBytes += text.utf8.count
            state.trim()
            let change = command.record(in: state.metadata, version: version, from: origin)
            let effects = state.metadata.apply(command, at: version)
            if effects.isEmpty { return (effects, nil) }
            if case .refused = effects.first { return (effects, nil) }
            guard let change else { return (effects, nil) }
            // Before, a controller of an older release may lead; its journal names no changes.
            if state.metadata.featureLevel >= FeatureLevel.requesters {
                state.history.append(change)
            } else {
                state.history.skip(to: version)
            }
            return (effects, change)
        }
    }

    /// The metadata and the history of changes as JSON.
    var snapshot: [UInt8] {
        // The copies are made outside of the lock: others only wait for two references.
        let (metadata, history) = state.withLock { ($0.metadata, $0.history) }
        return history.snapshot(with: metadata)
    }

    /// Who changed what, as far as it is known.
    var history: ChangeHistory { state.withLock { $0.history } }

    /// Forgets changes that are older than a time; milliseconds since 1970.
    func forgetChanges(before time: Int64) { state.withLock { $0.history.forget(before: time) } }

    func replace(by metadata: ClusterMetadata, _ history: ChangeHistory = ChangeHistory()) {
        state.withLock { state in
            state.history = history
            state.metadata = metadata
            state.recent = []
            state.recentBytes = 0
            state.recentFrom = metadata.version
            state.pages = []
        }
    }

    /// The commands after a version; nil if they are not kept any more or are too many.
    public func commands(since version: MetadataVersion) -> [VersionedCommand]? {
        state.withLock { state in
            guard version >= state.recentFrom, version <= state.metadata.version else {
                return nil
            }
            let first = state.recent.firstPosition { $0.version > version }
            let commands = state.recent[first...]
            let bytes = commands.reduce(0) { $0 + $1.command.utf8.count }
            return bytes <= Self.pageBytesMax ? Array(commands) : nil
        }
    }

    /// The JSON text of the metadata, cut into pages, and its version.
    ///
    /// - Parameter begun: the version that the reader has begun with. It gets these pages if they
    ///   are still kept, and else the present ones.
    public func pages(
        of begun: MetadataVersion? = nil
    ) -> (version: MetadataVersion, texts: [String]) {
        if let begun, let pages = keptPages(of: begun) { return pages }
        return paging.withLock { _ in
            let metadata = metadata
            if let pages = keptPages(of: metadata.version) { return pages }
            // This takes long in a large cluster, and the event loop must not wait for it.
            let pages = (version: metadata.version, texts: Self.cut(metadata.json))
            state.withLock { $0.pages = $0.pages.suffix(Self.pagedVersionsMax - 1) + [pages] }
            return pages
        }
    }

    private func keptPages(
        of version: MetadataVersion
    ) -> (version: MetadataVersion, texts: [String])? {
        state.withLock { $0.pages.first { $0.version == version } }
    }

    /// Cuts UTF-8 text between characters.
    static func cut(_ bytes: [UInt8], pageBytesMax: Int = pageBytesMax) -> [String] {
        var texts: [String] = []
        var start = 0
        while start < bytes.count {
            var end = min(start + pageBytesMax, bytes.count)
            while end < bytes.count, end > start + 1, bytes[end] & 0xc0 == 0x80 { end -= 1 }
            texts.append(String(decoding: bytes[start..<end], as: UTF8.self))
            start = end
        }
        return texts
    }
}

extension ClusterMetadata {
    /// The addresses of the controllers, in order of numbers; the newest replica of each.
    fileprivate var controllerTargets: [InterBrokerTarget] {
        var targets: [InterBrokerTarget] = []
        for replica in controllerReplicas {
            if targets.last?.id == replica.id.rawValue { targets.removeLast() }
            targets.append(InterBrokerTarget(id: replica.id.rawValue, address: replica.address))
        }
        return targets
    }
}
