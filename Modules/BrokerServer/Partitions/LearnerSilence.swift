import Model

/// For how long a new copy has not answered its leader since it last stored something.
///
/// An answer alone does not end the silence: where the network drops large packets, each new
/// connection carries a few heartbeats, and never an entry.
struct LearnerSilence {
    private var match: LogIndex = 0
    private var silentLooks = 0

    /// After this many looks without an answer, the move counts as stalled; a minute.
    static let looksMax = 60

    /// Takes note of what the leader knows, once a second; true if the move counts as stalled.
    mutating func look(match: LogIndex, isActive: Bool, hasCaughtUp: Bool) -> Bool {
        if hasCaughtUp || match != self.match { silentLooks = 0 }
        self.match = match
        guard !isActive else { return false }
        silentLooks += 1
        return silentLooks >= Self.looksMax
    }
}
