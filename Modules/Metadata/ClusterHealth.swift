public import Model

/// The health of a cluster, as far as one daemon or tool knows it.
///
/// Health checks, status lines, metrics and command-line tools all use this value, so that they
/// never contradict each other.
public struct ClusterHealth: Equatable, Sendable {
    /// The state of the controllers.
    public enum Controllers: Equatable, Sendable {
        /// One of them leads.
        case led
        /// Some answer, and none of them leads.
        case leaderless
        /// None answers this daemon; others may reach them.
        case unreachable
        /// They refuse this daemon, and say why.
        case refusing(String)
    }

    /// The free space of the disk; the numbers are those of the metric `martlet_disk_state`.
    public enum Disk: Int8, Sendable {
        /// Enough.
        case roomy = 0
        /// Little: an operator should act.
        case nearlyFull = 1
        /// Too little to accept records.
        case full = 2
    }

    /// The state of one partition.
    public struct Partition: Equatable, Sendable {
        /// Whether it has a leader, and a majority that can follow it.
        public var hasLeader: Bool
        /// Whether fewer copies are up to date than there should be.
        public var lacksCopies: Bool
        /// Whether the data of a copy are damaged.
        public var isDamaged: Bool
        /// Whether records are refused because the disks of other brokers are full.
        public var lacksRoom: Bool
        /// Whether `min.insync.replicas` is above the number of copies, so that no write with
        /// `acks=all` can succeed.
        public var refusesAcksAll: Bool

        /// Describes a partition; without a leader no copy counts as up to date.
        public init(
            hasLeader: Bool,
            lacksCopies: Bool = false,
            isDamaged: Bool = false,
            lacksRoom: Bool = false,
            refusesAcksAll: Bool = false
        ) {
            self.hasLeader = hasLeader
            self.lacksCopies = lacksCopies || !hasLeader
            self.isDamaged = isDamaged
            self.lacksRoom = lacksRoom
            self.refusesAcksAll = refusesAcksAll
        }
    }

    /// Whether the daemon belongs to a cluster; a new one does when the controllers have registered
    /// it.
    public var isMember = true
    /// Whether a broker has lost its copy of the metadata, and hears no controller leader.
    public var lacksMetadata = false
    /// What is known of the controllers.
    public var controllers = Controllers.led
    /// How many controllers are away while another one leads.
    public var controllersAway = 0
    /// How many brokers have a full disk or damaged data; 0 if only one daemon was examined.
    public var brokersInNeed = 0
    /// How much room the disk has; of several disks, the one with the least.
    public var disk = Disk.roomy
    /// The paths of the data directories whose disks have so little room; empty if that is all of
    /// them.
    public var crowdedDirectories: [String] = []
    /// The paths of the data directories that the daemon goes on without.
    public var missingDirectories: [String] = []
    /// What else is wrong, such as a limit that is reached; each is a part of a sentence.
    public var troubles: [String] = []
    /// Whether a disk does not answer; one of ``troubles`` says which.
    public var hasHangingDisk = false
    /// Whether the disk holds records; a controller's disk holds only the metadata.
    public var keepsRecords = true
    /// How many partitions were examined.
    public private(set) var partitions = 0
    /// How many can be neither written nor read: `martlet_partitions_without_leader`.
    public private(set) var withoutLeader = 0
    /// How many have fewer copies than they should: `martlet_partitions_under_replicated`.
    ///
    /// - Invariant: `withoutLeader <= underReplicated <= partitions`.
    public private(set) var underReplicated = 0
    /// How many have a damaged copy.
    public var damaged = 0
    /// How many can be read but not written, because disks are full.
    public private(set) var withoutRoom = 0
    /// How many refuse all writes with `acks=all`, even if all brokers work.
    ///
    /// A topic's settings can cause that, so it does not count as a failure of a broker.
    public private(set) var refusingAcksAll = 0

    /// The health before anything was examined.
    public init() {}

    /// Adds a partition.
    public mutating func add(_ partition: Partition) {
        partitions += 1
        if !partition.hasLeader { withoutLeader += 1 }
        if partition.lacksCopies { underReplicated += 1 }
        if partition.isDamaged { damaged += 1 }
        if partition.lacksRoom { withoutRoom += 1 }
        if partition.refusesAcksAll { refusingAcksAll += 1 }
    }

    /// Adds partitions that somebody else has examined; what is said of the daemon stays.
    public mutating func add(_ other: ClusterHealth) {
        partitions += other.partitions
        withoutLeader += other.withoutLeader
        underReplicated += other.underReplicated
        damaged += other.damaged
        withoutRoom += other.withoutRoom
        refusingAcksAll += other.refusingAcksAll
    }
}

// MARK: The verdict

extension ClusterHealth {
    /// Whether clients can read and write every partition.
    ///
    /// That does not need controllers.
    public var isServing: Bool {
        if case .refusing = controllers { return false }
        return isMember && withoutLeader == 0 && withoutRoom == 0 && disk != .full
            && !hasHangingDisk && !lacksMetadata
    }

    /// Whether topics can be created and other metadata can be changed.
    ///
    /// A controller with a full disk can write only a little more.
    public var isGoverned: Bool {
        isMember && controllers == .led && (keepsRecords || (disk != .full && !hasHangingDisk))
    }

    /// Whether no problem is known.
    public var isWell: Bool { isServing && underReplicated == 0 && remarks.isEmpty }

    /// The result in one or two words.
    public var word: String {
        if isWell { return "healthy" }
        if isServing { return "degraded" }
        return partitions > 0 && withoutLeader < partitions ? "partly down" : "down"
    }

    /// All problems but the numbers of partitions, the most serious first.
    public var remarks: [String] {
        var remarks: [String] = []
        if !isMember { remarks.append("belongs to no cluster yet") }
        if lacksMetadata { remarks.append("has no metadata: clients must ask other brokers") }
        switch controllers {
        case .led: break
        case .leaderless: remarks.append("no controller leads")
        case .unreachable: remarks.append("no controller answers here")
        case .refusing(let reason): remarks.append("the controllers refuse this daemon: \(reason)")
        }
        remarks += diskRemarks
        if withoutRoom > 0 {
            let count = withoutRoom == 1 ? "1 partition" : "\(withoutRoom) partitions"
            remarks.append("disks are full: the records of \(count) are refused")
        }
        if damaged > 0 {
            remarks.append("damaged data in \(damaged == 1 ? "1 copy" : "\(damaged) copies")")
        }
        if refusingAcksAll > 0 {
            let count =
                refusingAcksAll == 1 ? "1 partition is" : "\(refusingAcksAll) partitions are"
            remarks.append(
                "\(count) not writable with acks=all: "
                    + "min.insync.replicas is above the number of copies"
            )
        }
        remarks += troubles
        if brokersInNeed > 0 {
            let count = brokersInNeed == 1 ? "1 broker needs" : "\(brokersInNeed) brokers need"
            remarks.append("\(count) attention")
        }
        if controllersAway > 0 {
            let count =
                controllersAway == 1 ? "1 controller is" : "\(controllersAway) controllers are"
            remarks.append("\(count) away")
        }
        return remarks
    }

    /// What is wrong with the daemon's disks.
    public var diskRemarks: [String] {
        var remarks = missingDirectories.map { "the data directory \($0) is missing" }
        let disks =
            crowdedDirectories.isEmpty
            ? ["the disk"] : crowdedDirectories.map { "the disk of \($0)" }
        switch disk {
        case .roomy: break
        case .nearlyFull: remarks += disks.map { $0 + " is nearly full" }
        case .full:
            remarks += disks.map { $0 + " is full" + (keepsRecords ? ": records are refused" : "") }
        }
        return remarks
    }

    /// The numbers of partitions, with the names of their metrics.
    public var counts: [(name: String, count: Int)] {
        [
            ("partitions", partitions), ("partitions_without_leader", withoutLeader),
            ("partitions_under_replicated", underReplicated), ("partitions_damaged", damaged),
        ]
    }

    /// `0 under-replicated`, and how many partitions have no leader if there are any.
    public var shortages: String {
        let shortage = "\(underReplicated) under-replicated"
        return withoutLeader == 0 ? shortage : shortage + ", \(withoutLeader) without a leader"
    }
}

// MARK: What the metadata tell

extension ClusterMetadata {
    /// Whether the broker of a replica is online and still has its data directory.
    public func isAt(_ replica: ReplicaInfo) -> Bool {
        guard let broker = broker(replica.broker) else { return false }
        return broker.isOnline && broker.has(replica.directoryID)
    }

    /// Whether a partition has no leader as long as a data directory of a broker is missing.
    public func needs(_ directory: DirectoryID, of broker: BrokerID) -> Bool {
        topics.contains { topic in
            topic.partitions.contains { info in
                info.replicas(on: broker).contains { $0.directoryID == directory }
                    && !info.canHaveLeader { isAt($0) }
                    && info.canHaveLeader {
                        isAt($0) || ($0.broker == broker && $0.directoryID == directory)
                    }
            }
        }
    }

    /// The health according to the metadata: a partition works if enough of its brokers are online.
    public var health: ClusterHealth { health(knowing: LeaderTable()) }

    /// The same, with the reports of leaders: who votes during a move, and who has stepped down.
    public func health(knowing leaders: LeaderTable) -> ClusterHealth {
        var health = ClusterHealth()
        for topic in topics {
            // Only producers wait for more than a majority, and internal topics have none.
            let copiesMin = topic.name.isInternal ? 1 : configs(of: topic).minInsyncReplicas
            for info in topic.partitions {
                let wanted = info.reassignment?.original.count ?? info.replicas.count
                // A copy that is being filled does not stand in for one that is lost or away.
                let isOneAway = info.replicas.contains { !$0.joins && !isAt($0) }
                health.add(
                    ClusterHealth.Partition(
                        hasLeader: leaders.canHaveLeader(info) { isAt($0) }
                            && !leaders.hasLostLeader(info.group),
                        lacksCopies: isOneAway || info.replicas.count { isAt($0) } < wanted,
                        refusesAcksAll: copiesMin > wanted
                    )
                )
            }
        }
        return health
    }
}

extension PartitionInfo {
    /// The replicas that vote, as far as the metadata tell.
    ///
    /// During a move, joining replicas count only if there are no others: they get no vote while
    /// the majority is lost.
    public var presumedVoters: [ReplicaInfo] {
        // A first member that was away during a reassignment keeps `joins`, although it votes.
        let members = reassignment == nil ? replicas : replicas.filter { !$0.joins }
        // After a recovery from a joining replica, only joining ones are left.
        return members.isEmpty ? replicas.filter(\.isStarted) : members
    }

    /// Whether a majority of the partition's voters is online.
    public func canHaveLeader(isLive: (ReplicaInfo) -> Bool) -> Bool {
        let voters = presumedVoters
        return voters.count(where: isLive) > voters.count / 2
    }
}
