import Systemd

/// Since when something has been wrong, according to the journals of some machines.
public struct ProblemHistory: Sendable {
    /// What is wrong now.
    public enum Problem: Equatable, Sendable {
        /// A broker does not answer.
        case brokerAway(Int32)
        /// The disk of a broker has little room, or none.
        case disk(broker: Int32)
        /// Data of a broker are damaged.
        case damage(broker: Int32)
        /// A partition has no leader: the name of its topic and its number.
        case noLeader(topic: String, number: Int32)
        /// Nobody ends a transaction in a partition: the name of its topic and its number.
        case hangingTransaction(topic: String, number: Int32)
    }

    private let entries: [JournalEntry]

    /// Takes the entries of any number of journals, in any order.
    ///
    /// With the id of a cluster, those of others are left out: each machine has had a broker 1 of
    /// its own, which stopped for ever when the machine joined.
    public init(_ entries: [JournalEntry], cluster: String? = nil) {
        self.entries = entries.keeping(cluster: cluster).sorted { $0.time < $1.time }
    }

    /// The entry with which a problem began that is there now; nil if no journal tells.
    public func beginning(of problem: Problem) -> JournalEntry? {
        var beginning: JournalEntry?
        for entry in entries {
            // A process that is gone cannot tell of the end. The new leader tells anew if it stays.
            if case .hangingTransaction(let topic, let number) = problem, let told = beginning,
                entry.isAbout(topic, number), entry.isEvent(.leaderElected),
                !entry.hasWriter(of: told)
            {
                beginning = nil
            }
            guard let begins = Self.begins(problem, entry) else { continue }
            if !begins { beginning = nil } else if beginning == nil { beginning = entry }
        }
        return beginning
    }

    /// Whether a problem begins with an entry, or ends with it; nil if it says nothing of it.
    private static func begins(_ problem: Problem, _ entry: JournalEntry) -> Bool? {
        func isOne(of events: [MessageID]) -> Bool { events.contains { entry.isEvent($0) } }
        func judge(_ begin: [MessageID], _ end: [MessageID]) -> Bool? {
            if isOne(of: begin) { return true }
            return isOne(of: end) ? false : nil
        }
        switch problem {
        case .brokerAway(let broker):
            // The controllers tell of it, and so does its own journal.
            if entry.fields["MARTLET_PEER"] == "broker \(broker)",
                let told = judge([.brokerOffline, .brokerStopped], [.brokerOnline])
            {
                return told
            }
            guard entry.number("MARTLET_BROKER") == Int64(broker) else { return nil }
            return judge([.daemonStopped, .daemonFailed], [.daemonReady])
        case .disk(let broker):
            guard entry.number("MARTLET_BROKER") == Int64(broker) else { return nil }
            return judge([.diskLow, .diskFull], [.diskHasRoom])
        case .damage(let broker):
            guard entry.number("MARTLET_BROKER") == Int64(broker) else { return nil }
            return judge([.replicaSuspect, .entryDamaged, .entryLost], [.entryRepaired])
        case .noLeader(let topic, let number):
            guard entry.isAbout(topic, number) else { return nil }
            // A leader that goes for another reason has a successor, whose journal may be missing.
            return judge([.quorumLost], [.leaderElected])
        case .hangingTransaction(let topic, let number):
            guard entry.isAbout(topic, number) else { return nil }
            return judge([.transactionHangs], [.transactionEnded])
        }
    }
}
