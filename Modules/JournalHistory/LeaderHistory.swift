import Systemd

/// The leaders of a Raft group in order, according to the journals of its members.
public struct LeaderHistory: Sendable {
    /// A leader and its term.
    public struct Leader: Equatable, Sendable {
        /// The number of the broker, or of the controller for the controllers' group.
        public let node: Int32
        /// The term.
        public let term: UInt64
        /// The entry with which the leader announced its term.
        public let entry: JournalEntry
    }

    /// A change of leader.
    public struct Move: Equatable, Sendable {
        /// The earlier leader; nil if the journals do not contain it.
        public let from: Leader?
        /// The new leader.
        public let to: Leader
        /// How long there was no leader; microseconds, nil if it is not known when the earlier one
        /// ended.
        public let leaderless: Int64?
        /// The reason, as a sentence.
        public let cause: String
        /// The entries that show the reason, in order of time; the last one is the new leader's.
        public let evidence: [JournalEntry]
    }

    /// The group whose leaders are wanted.
    public enum Subject: Equatable, Sendable {
        /// A partition: the name of its topic and its number.
        case partition(topic: String, number: Int32)
        /// The controllers' group.
        case controllers
    }

    /// The group id; nil if no journal contains it.
    ///
    /// If several topics had the same name, it belongs to the newest one.
    public let group: UInt64?
    /// All changes in the journals, in order of terms; also the first leader.
    public let moves: [Move]
    /// Members that other journals name, but that have no entries here.
    public let withoutJournal: [Int32]

    /// Reads the entries of any number of journals, in any order.
    public init(of subject: Subject, in entries: [JournalEntry]) {
        let entries = entries.sorted { $0.time < $1.time }
        let group = Self.group(of: subject, in: entries)
        let nodes = NodeJournals(of: subject, in: entries)
        var leaders: [UInt64: Leader] = [:]
        for entry in entries where entry.isEvent(.leaderElected) {
            guard group != nil, entry.group == group,
                let term = entry.number("MARTLET_TERM"), term > 0, let node = nodes.node(of: entry)
            else { continue }
            let leader = Leader(node: node, term: UInt64(term), entry: entry)
            if leaders[leader.term] == nil { leaders[leader.term] = leader }
        }
        let ordered = leaders.values.sorted { $0.term < $1.term }
        var moves: [Move] = []
        for (place, leader) in ordered.enumerated() {
            let before = place > 0 ? ordered[place - 1] : nil
            let cause = MoveCause(from: before, to: leader, group: group ?? 0, nodes: nodes)
            moves.append(cause.move)
        }
        self.group = group
        self.moves = moves
        var named: Set<Int32> = []
        for leader in ordered {
            if let former = leader.entry.number("MARTLET_FORMER_LEADER") {
                named.insert(Int32(truncatingIfNeeded: former))
            }
        }
        withoutJournal = named.subtracting(nodes.known).sorted()
    }

    /// Why a broker began to lead a partition, also where the earlier leader's own election is not
    /// among the entries; nil if the entry names no earlier leader.
    public static func cause(of elected: JournalEntry, among entries: [JournalEntry]) -> String? {
        let nodes = NodeJournals(
            of: .partition(topic: "", number: 0),
            in: entries.sorted { $0.time < $1.time }
        )
        guard let node = nodes.node(of: elected),
            let former = elected.number("MARTLET_FORMER_LEADER").flatMap({ Int32(exactly: $0) }),
            let longAgo = JournalEntry(fields: ["__REALTIME_TIMESTAMP": "0"])
        else { return nil }
        return MoveCause(
            from: Leader(node: former, term: 0, entry: longAgo),
            to: Leader(node: node, term: 1, entry: elected),
            group: elected.group ?? 0,
            nodes: nodes
        ).move.cause
    }

    private static func group(of subject: Subject, in entries: [JournalEntry]) -> UInt64? {
        guard case .partition(let topic, let number) = subject else { return 1 }
        return entries.lazy.filter {
            $0.fields["MARTLET_TOPIC"] == topic && $0.number("MARTLET_PARTITION") == Int64(number)
        }.compactMap(\.group).max()
    }
}
