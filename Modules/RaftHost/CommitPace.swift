/// Some commits, and the time that they have taken together.
struct CommitTimes {
    var count = 0
    var nanoseconds: Int64 = 0

    /// Notes how long a commit has taken.
    mutating func record(_ duration: Int64) {
        count += 1
        nanoseconds &+= duration
    }
}

/// How fast replicas that lag may be filled without making producers wait longer.
///
/// The measure is the time that commits take. If it rises clearly over its usual value while
/// replicas are filled, half as much is sent, and then a little more in each period, until it rises
/// again.
///
/// A process has one for all of its shards, since they use the same disks and network.
struct CommitPace {
    /// Ticks in a period: a second.
    static let periodTicks = 10
    /// With fewer commits in a period nobody can be disturbed.
    static let commitsMin = 20
    /// The share of the budget with which filling begins while clients write.
    static let firstShare = 0.25
    /// The least share: a replica that is never filled protects nobody.
    static let leastShare = 0.0625

    /// Which part of the budget may be used; more than 0, at most 1.
    private(set) var share = 1.0
    /// Whether commits take clearly longer than usual.
    private(set) var isStrained = false

    private var commits = CommitTimes()
    /// The usual time of a commit in nanoseconds; nil before the first one.
    private var usual: Double?
    private var ticks = 0
    private var wasFilling = false

    /// Notes what a shard has done since its last tick.
    ///
    /// - Parameter isFilling: whether it has sent anything to replicas that lag.
    mutating func note(_ times: CommitTimes, isFilling: Bool) {
        commits.count += times.count
        commits.nanoseconds &+= times.nanoseconds
        wasFilling = wasFilling || isFilling
    }

    /// Lets a tick go by.
    mutating func tick() {
        ticks += 1
        guard ticks == Self.periodTicks else { return }
        judge()
        (ticks, commits, wasFilling) = (0, CommitTimes(), false)
    }

    private mutating func judge() {
        guard commits.count >= Self.commitsMin else {
            isStrained = false
            share = 1
            return
        }
        let mean = Double(commits.nanoseconds) / Double(commits.count)
        let before = usual ?? mean
        // A millisecond more is no harm, whatever the usual value.
        isStrained = mean > 1.5 * before + 1_000_000
        // Another load has another usual value, which is learnt within a minute; while replicas are
        // filled it rises slowly, since the filling itself may be the reason.
        let weight = mean < before ? 8.0 : wasFilling ? 64 : 16
        usual = before + (min(mean, 4 * before + 1_000_000) - before) / weight
        if !wasFilling {
            share = Self.firstShare
        } else if isStrained {
            share = max(share / 2, Self.leastShare)
        } else {
            share = min(share * 1.25, 1)
        }
    }
}
