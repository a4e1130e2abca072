import NIOCore

/// When the open transactions of one partition of `__transaction_state` time out.
///
/// A client can make all of them do so at once. So they are given out a few at a time.
struct TransactionDeadlines {
    /// The most transactions that one tick aborts; the others wait for the next.
    static let timeoutsPerTick = 100
    /// It aborts no more once their lists of partitions have so many bytes: 2,000 partitions.
    static let listBytesPerTick = 8_000

    private var times = NameTable<NIODeadline>()
    /// The ids that were overdue at the last check, and have not had their turn yet.
    private var overdue: ArraySlice<String> = []
    /// Whether a turn was asked for and has not come yet.
    private var awaitsTurn = false

    subscript(id: String) -> NIODeadline? {
        get { times[id] }
        set { times[id] = newValue }
    }

    /// Looks for transactions that have lasted too long, unless some still wait for their turn.
    ///
    /// - Returns: how many it has found.
    mutating func check(at now: NIODeadline) -> Int {
        guard overdue.isEmpty else { return 0 }
        let ids = times.sortedKeys { _, due in due <= now }
        overdue = ids[...]
        return ids.count
    }

    /// Whether a turn is needed; after a yes the answer is no until `takeOverdue` is called.
    mutating func askForTurn() -> Bool {
        guard !awaitsTurn, !overdue.isEmpty else { return false }
        awaitsTurn = true
        return true
    }

    /// The next ids whose transactions are to be aborted.
    mutating func takeOverdue(at now: NIODeadline, listBytes: (String) -> Int) -> [String] {
        awaitsTurn = false
        var ids: [String] = []
        var bytes = 0
        while ids.count < Self.timeoutsPerTick, bytes < Self.listBytesPerTick,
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
}

extension TransactionMetadata {
    /// When the transaction times out; later changes of the machine's clock do not move that.
    func deadline(at now: CoordinatorTime) -> NIODeadline {
        let timeout = Int64(max(0, timeoutMilliseconds))
        let (past, overflow) = now.unixMilliseconds.subtractingReportingOverflow(started)
        let left = overflow ? 0 : timeout - min(max(0, past), timeout)
        return now.uptime + .milliseconds(left)
    }
}
