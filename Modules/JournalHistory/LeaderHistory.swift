import Systemd

/// The leaders of a Raft group in order, according to the journals of its members.
public struct LeaderHistory: Sendable {
    /// A leader and its term.
    public struct Leader: Equatable, Sendable {
        /// The number of the broker, or of the controller for the controllers' group.
        public let node: Int32
        /// The term; 0 for an earlier leader whose own election is not in the journals.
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
    /// The entry with which the last leader's term or process ended; nil if there is none.
    public let end: JournalEntry?
    /// Members that other journals name, but that have no entries here.
    public let withoutJournal: [Int32]

    /// Reads the entries of any number of journals, in any order.
    public init(of subject: Subject, in entries: [JournalEntry]) {
        let all = entries.sorted { $0.time < $1.time }
        let own = all.keeping(cluster: all.mainCluster(with: subject))
        let group = Self.group(of: subject, in: own)
        let entries = own.withoutOtherClusters(than: subject, group: group)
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
            let known = place > 0 ? ordered[place - 1] : nil
            let before = Self.leader(before: leader, known: known, nodes: nodes)
            let cause = MoveCause(
                from: before,
                to: leader,
                group: group ?? 0,
                nodes: nodes,
                ledAllAlong: known == nil
            )
            moves.append(cause.moveWithoutJournal ?? cause.move)
        }
        self.group = group
        self.moves = moves
        end = ordered.last.flatMap { last in
            nodes.entries(of: last.node, last.entry.time...Int64.max).first {
                guard $0.time > last.entry.time else { return false }
                return $0.isEvent(.leaderLost) && $0.group == group || $0.ends(writerOf: last.entry)
            }
        }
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
        guard let node = nodes.node(of: elected), let former = former(namedBy: elected) else {
            return nil
        }
        return MoveCause(
            from: former,
            to: Leader(node: node, term: 1, entry: elected),
            group: elected.group ?? 0,
            nodes: nodes
        ).move.cause
    }

    /// Who led before a leader.
    ///
    /// - Parameter known: the one before it among those whose election is in the journals. Others
    ///   may have led in between, and an election may be older than what was read.
    private static func leader(before next: Leader, known: Leader?, nodes: NodeJournals) -> Leader?
    {
        guard let named = former(namedBy: next.entry), named.node != next.node else { return known }
        guard let known else { return nodes.known.contains(named.node) ? named : nil }
        return known.node == named.node || known.term + 1 == next.term ? known : named
    }

    /// The earlier leader that an election names; when its term began is not known.
    private static func former(namedBy elected: JournalEntry) -> Leader? {
        guard let node = elected.number("MARTLET_FORMER_LEADER").flatMap({ Int32(exactly: $0) }),
            let longAgo = JournalEntry(fields: ["__REALTIME_TIMESTAMP": "0"])
        else { return nil }
        return Leader(node: node, term: 0, entry: longAgo)
    }

    private static func group(of subject: Subject, in entries: [JournalEntry]) -> UInt64? {
        guard case .partition(let topic, let number) = subject else { return 1 }
        return entries.lazy.filter {
            $0.fields["MARTLET_TOPIC"] == topic && $0.number("MARTLET_PARTITION") == Int64(number)
        }.compactMap(\.group).max()
    }
}
