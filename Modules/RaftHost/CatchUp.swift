import DequeModule
import Model

/// Old entries that a core wants to have from the disk.
struct ColdRead {
    let replica: Replica
    let from: LogIndex
    let to: LogIndex
    /// At most about so many bytes.
    let bytes: Int
}

/// The reads for replicas that lag far behind, oldest first, and how many bytes they may take.
///
/// The budget limits reading: what was not read is not sent, and fills no queue. Each shard has its
/// share of the budget, and gets what the others have not needed.
/// - Invariant: the balance never exceeds what comes with one tick for all shards.
struct CatchUpQueue {
    /// What is to become of a read that waits.
    enum Verdict {
        case go
        case wait
        /// Nobody wants it any more.
        case drop
    }

    private var waiting: Deque<ColdRead> = []
    /// Whether all that wait do so for full lanes: they are not looked at before the next tick.
    var isBlocked = false
    /// Whether those that copy the records before a log come first this time, and not these reads.
    ///
    /// Either could use up all that there is; so they take turns.
    private(set) var isTurnOfBases = false
    private let shard: RaftShard
    /// What comes with a tick for this shard.
    private let bytesPerTick: Int
    private var balance: Int
    /// The balance at the beginning of this tick.
    private var balanceBefore: Int

    /// Begins with what comes with one tick.
    ///
    /// - Parameter bytesPerTick: for all shards together.
    init(bytesPerTick: Int, of shard: RaftShard = RaftShard()) {
        self.shard = shard
        self.bytesPerTick = max(1, bytesPerTick / shard.map.count)
        balance = self.bytesPerTick
        balanceBefore = balance
    }

    /// How many reads wait.
    var count: Int { waiting.count }

    /// Whether anything may be read that is not urgent.
    var hasBalance: Bool { balance > 0 }

    /// Whether anything was read since the last tick.
    var wasUsed: Bool { balance < balanceBefore }

    /// Adds what comes with a tick.
    ///
    /// - Parameter share: the part of the budget that may be used now; the same for all shards.
    mutating func refill(_ share: Double = 1) {
        let bytes = share < 1 ? max(1, Int(Double(bytesPerTick) * share)) : bytesPerTick
        if balance > 0 {
            shard.common.leave(balance, most: bytes * (shard.map.count - 1))
            balance = bytes
        } else {
            balance += bytes + shard.common.takeSpare()
        }
        balanceBefore = balance
        isBlocked = false
        // After a large read there may be nothing for some ticks: these are nobody's turn.
        if hasBalance { isTurnOfBases.toggle() }
    }

    /// Takes bytes from the balance, which may fall below zero; or gives some back.
    mutating func spend(_ bytes: Int) { balance -= bytes }

    /// Lets a read wait for its turn.
    mutating func add(_ read: ColdRead) { waiting.append(read) }

    /// Takes out the first read from a place on that may go, and those on the way that nobody wants
    /// any more; the place is then the one behind it.
    mutating func next(
        from place: inout Int,
        _ judge: (ColdRead) -> Verdict
    ) -> (read: ColdRead?, dropped: [ColdRead]) {
        var dropped: [ColdRead] = []
        while place < waiting.count {
            switch judge(waiting[place]) {
            case .wait: place += 1
            case .drop: dropped.append(waiting.remove(at: place))
            case .go: return (waiting.remove(at: place), dropped)
            }
        }
        return (nil, dropped)
    }
}
