import DequeModule
import Model

/// How many of the aborted transactions that a partition remembers belong to each user.
///
/// The log does not say whose they are, so a replica knows only of those that it has confirmed as
/// leader since its process began. Each takes 8 bytes, as long as the partition remembers it.
struct AbortsOfUsers {
    /// Where the committed log ended when the markers came, in ascending order; never empty.
    private var offsets: [Principal: Deque<Offset>] = [:]

    /// How many belong to a user.
    func count(of user: Principal) -> Int { offsets[user]?.count ?? 0 }

    /// Notes one whose marker will lie at an offset, or a little behind it.
    mutating func note(_ user: Principal, at offset: Offset) {
        offsets[user, default: []].append(offset)
    }

    /// Forgets those before the oldest one that a partition remembers.
    mutating func follow(_ history: TransactionHistory) {
        guard !offsets.isEmpty else { return }
        let start = history.aborted.first?.lastOffset ?? Offset(.max)
        for user in Array(offsets.keys) {
            let gone = offsets[user]?.firstPosition { $0 >= start } ?? 0
            offsets[user]?.removeFirstAndShrink(gone)
            if count(of: user) == 0 { offsets[user] = nil }
        }
    }
}
