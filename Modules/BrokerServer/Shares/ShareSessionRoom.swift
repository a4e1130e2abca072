import Model

/// How many partitions the share sessions of a broker hold, in all and for each user.
///
/// Fetch sessions are counted apart: their clients can do without one, and members cannot.
struct ShareSessionRoom: Sendable {
    private var total = 0
    private var byUser: [Principal: Int] = [:]

    /// Counts further partitions, if the user then has no more than what is still free.
    ///
    /// So one user can take half of the room, the next one half of the rest, and so on.
    mutating func take(_ count: Int, for user: Principal, totalMax: Int) -> Bool {
        let own = byUser[user, default: 0] + count
        guard own <= totalMax - total - count else { return false }
        total += count
        byUser[user] = own
        return true
    }

    /// Counts partitions no longer.
    mutating func release(_ count: Int, of user: Principal) {
        let own = byUser[user, default: 0] - count
        total -= count
        byUser[user] = own == 0 ? nil : own
    }
}
