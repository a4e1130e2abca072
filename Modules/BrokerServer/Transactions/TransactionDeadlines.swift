import NIOCore

/// When the open transactions of one partition of `__transaction_state` time out.
///
/// A client can make all of them do so at once. So they are given out a few at a time.
struct TransactionDeadlines {
    /// The most transactions of each kind, narrow or wide, that one turn aborts.
    static let timeoutsPerTurn = 100
    /// It aborts no more of a kind once their lists have so many bytes: 2,000 partitions.
    static let listBytesPerTurn = 8_000

    private var times = NameTable<NIODeadline>()
    /// The ids that a check has found overdue, and that have not had their turn yet.
    ///
    /// Hundreds of wide ones take many turns. Narrow ones do not wait for that.
    private var narrow: ArraySlice<String> = []
    private var wide: ArraySlice<String> = []
    /// Whether a turn was asked for and has not come yet.
    private var awaitsTurn = false

    subscript(id: String) -> NIODeadline? {
        get { times[id] }
        set { times[id] = newValue }
    }

    /// Looks for transactions that have lasted too long, unless some of their kind still wait.
    ///
    /// - Returns: how many it has found.
    mutating func check(at now: NIODeadline, isWide: (String) -> Bool) -> Int {
        guard narrow.isEmpty || wide.isEmpty else { return 0 }
        let ids = times.sortedKeys { _, due in due <= now }
        if narrow.isEmpty { narrow = ids.filter { !isWide($0) }[...] }
        if wide.isEmpty { wide = ids.filter(isWide)[...] }
        return ids.count
    }

    /// Whether a turn is needed; after a yes the answer is no until `takeOverdue` is called.
    mutating func askForTurn() -> Bool {
        guard !awaitsTurn, !(narrow.isEmpty && wide.isEmpty) else { return false }
        awaitsTurn = true
        return true
    }

    /// The next ids whose transactions are to be aborted.
    mutating func takeOverdue(at now: NIODeadline, listBytes: (String) -> Int) -> [String] {
        awaitsTurn = false
        let times = times
        func take(from overdue: inout ArraySlice<String>) -> [String] {
            var ids: [String] = []
            var bytes = 0
            while ids.count < Self.timeoutsPerTurn, bytes < Self.listBytesPerTurn,
                let id = overdue.popFirst()
            {
                // Since the check the transaction may have ended, and another one may have begun.
                guard let due = times[id], due <= now else { continue }
                ids.append(id)
                bytes += listBytes(id)
            }
            // An empty slice would keep all the ids in memory.
            if overdue.isEmpty { overdue = [] }
            return ids
        }
        return take(from: &narrow) + take(from: &wide)
    }
}

extension TransactionMetadata {
    /// Whether it has more than 32 partitions.
    var isWide: Bool {
        partitions.count > 32 || partitions.values.reduce(0) { $0 + $1.count } > 32
    }

    /// When the transaction times out; later changes of the machine's clock do not move that.
    func deadline(at now: CoordinatorTime) -> NIODeadline {
        let timeout = Int64(max(0, timeoutMilliseconds))
        let (past, overflow) = now.unixMilliseconds.subtractingReportingOverflow(started)
        let left = overflow ? 0 : timeout - min(max(0, past), timeout)
        return now.uptime + .milliseconds(left)
    }
}
