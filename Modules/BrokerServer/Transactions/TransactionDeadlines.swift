import NIOCore

/// When the open transactions of one partition of `__transaction_state` time out.
///
/// A client can make all of them do so at once. So they are given out a few at a time.
struct TransactionDeadlines {
    /// The most transactions that one tick aborts; the others wait for the next.
    static let timeoutsPerTick = 100

    private var times = NameTable<NIODeadline>()
    /// The ids that were overdue at the last check, and have not had their turn yet.
    private var overdue: ArraySlice<String> = []

    subscript(id: String) -> NIODeadline? {
        get { times[id] }
        set { times[id] = newValue }
    }

    /// Looks for transactions that have lasted too long, unless some still wait for their turn.
    mutating func check(at now: NIODeadline) {
        guard overdue.isEmpty else { return }
        let ids = times.sortedKeys { _, due in due <= now }
        overdue = ids[...]
    }

    /// The next ids whose transactions are to be aborted.
    mutating func takeOverdue(at now: NIODeadline) -> [String] {
        var ids: [String] = []
        while ids.count < Self.timeoutsPerTick, let id = overdue.popFirst() {
            // Since the check the transaction may have ended, and another one may have begun.
            if let due = times[id], due <= now { ids.append(id) }
        }
        // An empty slice would keep all the ids in memory.
        if overdue.isEmpty { overdue = [] }
        return ids
    }
}
