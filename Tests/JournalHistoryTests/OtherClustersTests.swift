import JournalHistory
import Systemd
import Testing

@Suite struct OtherClustersTests {
    /// Reads one election for each cluster, in this order; the first is of daemon 1, and so on.
    private func leaders(
        of subject: LeaderHistory.Subject,
        _ elections: [(cluster: String?, group: Int, term: Int)]
    ) -> [Int32] {
        let role = subject == .controllers ? "MARTLET_CONTROLLER" : "MARTLET_BROKER"
        let entries = zip(1..., elections).compactMap { node, election in
            var fields = ["MARTLET_TOPIC": "t", "MARTLET_PARTITION": "0"]
            for name in [role, "_HOSTNAME", "__REALTIME_TIMESTAMP"] { fields[name] = "\(node)" }
            fields["MESSAGE_ID"] = MessageID.leaderElected.description
            fields["MARTLET_GROUP"] = "\(election.group)"
            fields["MARTLET_TERM"] = "\(election.term)"
            fields[LogEntry.clusterField] = election.cluster
            return JournalEntry(fields: fields.filter { JournalExport.fields.contains($0.key) })
        }
        return LeaderHistory(of: subject, in: entries).moves.map(\.to.node)
    }

    @Test func `higher numbers of an earlier cluster do not count`() {
        #expect(leaders(of: .controllers, [("old", 1, 9), ("new", 1, 1)]) == [2])
        let partition = LeaderHistory.Subject.partition(topic: "t", number: 0)
        #expect(leaders(of: partition, [("old", 1009, 1), ("new", 1001, 1)]) == [2])
    }

    @Test func `a new machine that has not joined yet does not hide the cluster`() {
        let found = leaders(of: .controllers, [("own", 1, 1), ("own", 1, 2), ("new", 1, 1)])
        #expect(found == [1, 2])
    }

    @Test func `entries of a release that names no cluster count`() {
        #expect(leaders(of: .controllers, [(nil, 1, 1), ("new", 1, 2)]) == [1, 2])
    }
}
