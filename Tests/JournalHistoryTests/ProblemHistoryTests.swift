import Systemd
import Testing

@testable import JournalHistory

/// Since when something has been wrong.
@Suite struct ProblemHistoryTests {
    private func entry(
        _ second: Int64,
        _ event: MessageID,
        _ fields: [String: String]
    ) throws -> JournalEntry {
        var fields = fields
        fields["MESSAGE_ID"] = event.description
        fields["__REALTIME_TIMESTAMP"] = "\(second * 1_000_000)"
        return try #require(JournalEntry(fields: fields))
    }

    @Test func `a broker is away since the first line that says so after it was there`() throws {
        let two = ["MARTLET_PEER": "broker 2"]
        let history = ProblemHistory([
            // In the order of the journals that were read, not of time.
            try entry(70, .brokerOffline, ["MARTLET_PEER": "broker 3"]),
            try entry(60, .brokerOffline, two), try entry(10, .brokerOffline, two),
            try entry(20, .brokerOnline, two),
            try entry(50, .daemonStopped, ["MARTLET_BROKER": "2"]),
        ])
        #expect(history.beginning(of: .brokerAway(2))?.time == 50_000_000)
        #expect(history.beginning(of: .brokerAway(3))?.time == 70_000_000)
        #expect(history.beginning(of: .brokerAway(4)) == nil)
    }

    @Test func `the broker 1 that a machine had before it joined does not count`() throws {
        let entries = [
            try entry(1, .daemonStopped, ["MARTLET_BROKER": "1", "MARTLET_CLUSTER": "former"]),
            try entry(9, .brokerOffline, ["MARTLET_PEER": "broker 1", "MARTLET_CLUSTER": "ours"]),
        ]
        let history = ProblemHistory(entries, cluster: "ours")
        #expect(history.beginning(of: .brokerAway(1))?.time == 9_000_000)
    }

    @Test func `disks, damage and partitions have beginnings of their own`() throws {
        let place = ["MARTLET_BROKER": "1", "MARTLET_TOPIC": "orders", "MARTLET_PARTITION": "7"]
        let history = ProblemHistory([
            try entry(1, .diskLow, place), try entry(2, .diskFull, place),
            try entry(3, .leaderElected, place), try entry(4, .quorumLost, place),
            try entry(5, .leaderLost, place), try entry(6, .entryDamaged, place),
            try entry(7, .entryRepaired, place),
        ])
        #expect(history.beginning(of: .disk(broker: 1))?.time == 1_000_000)
        #expect(history.beginning(of: .disk(broker: 2)) == nil)
        #expect(
            history.beginning(of: .noLeader(topic: "orders", number: 7))?.time == 4_000_000
        )
        #expect(history.beginning(of: .noLeader(topic: "orders", number: 8)) == nil)
        #expect(history.beginning(of: .damage(broker: 1)) == nil, "it is whole again")
    }

    @Test func `a handover does not begin a time without a leader`() throws {
        let place = ["MARTLET_TOPIC": "orders", "MARTLET_PARTITION": "0"]
        let history = ProblemHistory([
            try entry(1, .leaderElected, place), try entry(2, .leaderLost, place),
        ])
        #expect(history.beginning(of: .noLeader(topic: "orders", number: 0)) == nil)
    }

    @Test func `a transaction hangs until a leader says that it has ended`() throws {
        let (first, second) = (
            ["MARTLET_TOPIC": "orders", "MARTLET_PARTITION": "0"],
            ["MARTLET_TOPIC": "orders", "MARTLET_PARTITION": "1"]
        )
        let history = ProblemHistory([
            try entry(1, .transactionHangs, first), try entry(2, .transactionHangs, second),
            try entry(3, .transactionEnded, first),
        ])
        #expect(history.beginning(of: .hangingTransaction(topic: "orders", number: 0)) == nil)
        #expect(
            history.beginning(of: .hangingTransaction(topic: "orders", number: 1))?.time
                == 2_000_000
        )
    }
}
