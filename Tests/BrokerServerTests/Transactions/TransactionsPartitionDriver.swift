import Model
import NIOCore
import Raft
import RaftHost

@testable import BrokerServer

/// The log of one partition of `__transaction_state`, played by a test.
final class FakeTransactionLog: CoordinatorLog {
    var leadership = Leadership.unknown
    /// Every batch that was committed, in order.
    private(set) var committed: [[UInt8]] = []
    private var waiting: [(batch: [UInt8], completion: (ProposalOutcome) -> Void)] = []
    var commitsAtOnce = true
    var refuses = false
    /// Whether a majority still follows this replica.
    var hasMajority = true
    /// The questions to the majority that the test will answer; nil if none has to wait.
    var barriers: [(Bool) -> Void]?
    weak var table: TransactionsPartition?

    /// How many batches wait for their commit.
    var waitingCount: Int { waiting.count }

    func append(_ batch: [UInt8], completion: @escaping (ProposalOutcome) -> Void) {
        if refuses { return completion(.refused("full")) }
        guard leadership.isLeader else { return completion(.notLeader(.none)) }
        waiting.append((batch, completion))
        if commitsAtOnce { commit() }
    }

    func commit() {
        let batches = waiting
        waiting = []
        for (batch, completion) in batches {
            table?.replay(batch)
            committed.append(batch)
            completion(.done(baseOffset: 0, index: 1, term: leadership.term))
        }
    }

    func readBarrier(_ completion: @escaping (Bool) -> Void) {
        guard barriers != nil else { return completion(leadership.isLeader && hasMajority) }
        barriers?.append(completion)
    }

    func lead(term: Term) {
        leadership = Leadership(role: .leader, term: term, leader: 1, isConfirmed: true)
        table?.leadershipChanged(leadership)
    }

    /// Loses the leadership, and with it what was not committed.
    func follow(term: Term) {
        leadership = Leadership(role: .follower, term: term, leader: 2, isConfirmed: false)
        let lost = waiting
        waiting = []
        for one in lost { one.completion(.notLeader(.none)) }
        table?.leadershipChanged(leadership)
    }
}

/// Partitions that hear of the ends of transactions when a test lets them.
final class FakeMarkers: TransactionMarkerSender {
    struct Sent {
        let ending: TransactionEnding
        let isWanted: () -> Bool
        let failed: () -> Void
        let completion: () -> Void
    }

    private(set) var sent: [Sent] = []
    /// The transactions that wait until the test gives them their turn; nil if none has to wait.
    var turns: [() -> Void]?

    func takeTurn(_ send: @escaping () -> Void) {
        guard turns != nil else { return send() }
        turns?.append(send)
    }

    func end(
        _ ending: TransactionEnding,
        isWanted: @escaping () -> Bool,
        proveTerm: @escaping (@escaping (Bool) -> Void) -> Void,
        failed: @escaping () -> Void,
        completion: @escaping () -> Void
    ) {
        sent.append(
            Sent(ending: ending, isWanted: isWanted, failed: failed, completion: completion)
        )
    }

    /// Has the partition commit the oldest end that it was sent.
    func commitNext() { sent.removeFirst().completion() }

    /// Has every partition commit.
    func commitAll() { while !sent.isEmpty { commitNext() } }
}

/// A coordinator on a fake log, with a clock that the test moves.
final class TransactionsPartitionDriver {
    let log = FakeTransactionLog()
    let markers = FakeMarkers()
    let table: TransactionsPartition
    let clock = Clock()

    final class Clock {
        var milliseconds: Int64 = 1_000_000_000
        var nextProducerID: Int64? = 100
    }

    init(
        replaying batches: [[UInt8]] = [],
        change: (inout TransactionCoordinatorSettings) -> Void = { _ in }
    ) {
        var settings = TransactionCoordinatorSettings()
        change(&settings)
        let clock = clock
        table = TransactionsPartition(
            partition: 0,
            log: log,
            settings: settings,
            surroundings: TransactionsPartition.Surroundings(
                clock: {
                    CoordinatorTime(
                        uptime: .uptimeNanoseconds(UInt64(clock.milliseconds) * 1_000_000),
                        unixMilliseconds: clock.milliseconds
                    )
                },
                allocateProducerID: { completion in
                    let id = clock.nextProducerID
                    clock.nextProducerID = id.map { $0 + 1 }
                    completion(id)
                },
                markers: markers
            )
        )
        log.table = table
        for batch in batches { table.replay(batch) }
    }

    func wait(milliseconds: Int64) {
        clock.milliseconds += milliseconds
        var credit = TransactionCoordinator.sortedPerTick
        table.tick(credit: &credit)
    }

    func perform(_ request: TransactionRequest, of id: String = "x") -> Answer<TransactionAnswer> {
        let answer = Answer<TransactionAnswer>()
        table.perform(request, of: id) { answer.value = $0 }
        return answer
    }

    func initialize(
        _ expected: ProducerIdentity? = nil,
        of id: String = "x"
    ) -> Answer<TransactionAnswer> {
        perform(.initialize(timeoutMilliseconds: 60_000, expected: expected), of: id)
    }

    /// Begins a transaction with two partitions, and gives its producer.
    func begin(of id: String = "x") -> ProducerIdentity {
        let producer = initialize(of: id).value?.producer ?? ProducerIdentity(id: -1, epoch: -1)
        _ = perform(.add(producer, ["t": [0, 1]], clientVersion: 2), of: id)
        return producer
    }

    func end(_ producer: ProducerIdentity, commits: Bool = true) -> Answer<TransactionAnswer> {
        perform(.end(producer, commits: commits, clientVersion: 2))
    }
}
