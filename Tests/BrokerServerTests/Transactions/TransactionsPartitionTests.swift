import KafkaProtocol
import Model
import NIOCore
import Testing

@testable import BrokerServer

/// A coordinator over its log: what is committed when, and what a new term makes of it.
@Suite struct TransactionsPartitionTests {
    private func state(_ driver: TransactionsPartitionDriver) -> TransactionState? {
        driver.table.store["x"]?.state
    }

    @Test func `nobody hears of an end before it is committed`() {
        let driver = TransactionsPartitionDriver()
        driver.log.lead(term: 1)
        let producer = driver.begin()
        driver.log.commitsAtOnce = false
        let answer = driver.end(producer)
        #expect(answer.value == nil && driver.markers.sent.isEmpty)
        driver.log.commit()
        #expect(answer.value?.producer == ProducerIdentity(id: 100, epoch: 1))
        #expect(driver.markers.sent.map(\.ending.partition) == [0, 1])
        #expect(state(driver) == .prepareCommit)
        // It is complete when both have committed it, and not before.
        driver.markers.commitNext()
        #expect(driver.log.waitingCount == 0)
        #expect(driver.table.openPartitions(of: "x") == ["t": [1]])
        driver.markers.commitNext()
        #expect(driver.log.waitingCount == 1 && state(driver) == .prepareCommit)
        driver.log.commit()
        #expect(state(driver) == .completeCommit)
    }

    @Test(arguments: 0...6)
    func `a new coordinator ends what the old one has begun`(steps: Int) throws {
        let old = TransactionsPartitionDriver()
        old.log.lead(term: 1)
        let producer = old.begin()
        // The old one dies after so many steps of the end.
        old.log.commitsAtOnce = false
        let actions: [() -> Void] = [
            { _ = old.end(producer) }, { old.log.commit() }, { old.markers.commitNext() },
            { old.markers.commitNext() }, { old.log.commit() }, { _ = old.end(producer) },
        ]
        for action in actions.prefix(steps) { action() }

        let new = TransactionsPartitionDriver(replaying: old.log.committed)
        #expect(new.markers.sent.isEmpty, "only a leader tells")
        new.log.lead(term: 2)
        let isDecided = steps >= 2
        let isComplete = steps >= 5
        // All partitions are told again: what the old one has heard from them is not stored.
        #expect(new.markers.sent.count == (isDecided && !isComplete ? 2 : 0))
        #expect(new.markers.sent.allSatisfy { $0.ending.marker.coordinatorEpoch == 2 })
        new.markers.commitAll()
        // The client asks again, whatever it has heard.
        let answer = new.end(producer)
        new.markers.commitAll()
        #expect(answer.value?.producer == ProducerIdentity(id: 100, epoch: 1))
        #expect(state(new) == .completeCommit)
    }

    @Test func `an old coordinator tells nobody any more, and answers nothing`() {
        let driver = TransactionsPartitionDriver()
        driver.log.lead(term: 1)
        let producer = driver.begin()
        _ = driver.end(producer)
        let sent = driver.markers.sent
        driver.log.commitsAtOnce = false
        let waiting = driver.initialize()
        driver.log.follow(term: 2)
        #expect(waiting.value?.error == .notCoordinator)
        #expect(sent.allSatisfy { !$0.isWanted() })
        // Answers that come late change nothing, in a later term of its own either.
        for one in sent { one.completion() }
        driver.log.lead(term: 3)
        for one in sent { one.completion() }
        #expect(driver.log.waitingCount == 0 && state(driver) == .prepareCommit)
        #expect(driver.markers.sent.count == 4)
    }

    @Test func `the transactions of an older client have markers with growing numbers`() {
        let driver = TransactionsPartitionDriver()
        driver.log.lead(term: 1)
        let producer = driver.begin()
        for number in 1...2 as ClosedRange<UInt64> {
            _ = driver.perform(.add(producer, ["t": [0, 1]], clientVersion: 0))
            _ = driver.perform(.end(producer, commits: true, clientVersion: 0))
            #expect(driver.markers.sent.map(\.ending.marker.number) == [number, number])
            driver.markers.commitAll()
        }
    }

    @Test(arguments: [true, false])
    func `the next coordinator knows that a name has gone to a newer topic`(adds: Bool) {
        let old = TransactionsPartitionDriver()
        old.log.lead(term: 1)
        let producer = old.begin()
        let count = old.log.committed.count
        let groups: [RaftGroupID] = [1_005, 1_005, 1_001]
        for group in groups {
            let add = TransactionRequest.add(producer, ["t": [0]], clientVersion: 2, group: group)
            let verify = TransactionRequest.verify(producer, topic: "t", partition: 0, group: group)
            #expect(old.perform(adds ? add : verify).value?.error == KafkaError.none)
        }
        #expect(old.log.committed.count == count + 1, "only a newer group costs a record")

        let new = TransactionsPartitionDriver(replaying: old.log.committed)
        new.log.lead(term: 2)
        _ = new.end(producer)
        #expect(new.markers.sent.map(\.ending.newestGroup) == [groups[0], groups[0]])
        new.markers.commitAll()
        #expect(new.table.store["x"]?.newestGroup.rawValue == 0)
    }

    @Test func `a coordinator that is cut off does not vouch for a transaction`() {
        let driver = TransactionsPartitionDriver()
        driver.log.lead(term: 1)
        let producer = driver.begin()
        let verify = TransactionRequest.verify(producer, topic: "t", partition: 0)
        #expect(driver.perform(verify).value?.error == KafkaError.none)
        driver.log.hasMajority = false
        #expect(driver.perform(verify).value?.error == .notCoordinator)
    }

    @Test func `a repeated add does not begin a transaction after the abort behind it`() {
        let driver = TransactionsPartitionDriver()
        driver.log.lead(term: 1)
        let producer = driver.begin()
        driver.log.barriers = []
        let add = driver.perform(.add(producer, ["t": [0]], clientVersion: 0))
        _ = driver.perform(.end(producer, commits: false, clientVersion: 0))
        #expect(add.value == nil)
        for barrier in driver.log.barriers ?? [] { barrier(true) }
        driver.markers.commitAll()
        #expect(add.value?.error == KafkaError.none && state(driver) == .completeAbort)
    }

    @Test func `a repeated commit does not end the transaction behind it`() {
        let driver = TransactionsPartitionDriver()
        driver.log.lead(term: 1)
        let producer = driver.begin()
        let commit = TransactionRequest.end(producer, commits: true, clientVersion: 0)
        _ = driver.perform(commit)
        driver.markers.commitAll()
        driver.log.barriers = []
        let again = driver.perform(commit)
        _ = driver.perform(.add(producer, ["t": [0]], clientVersion: 0))
        for barrier in driver.log.barriers ?? [] { barrier(true) }
        #expect(again.value?.error == KafkaError.none && state(driver) == .ongoing)
    }

    @Test func `requests wait a moment for the change before them`() {
        let driver = TransactionsPartitionDriver()
        driver.log.lead(term: 1)
        _ = driver.end(driver.begin())
        let next = ProducerIdentity(id: 100, epoch: 1)
        let add = driver.perform(.add(next, ["t": [0]], clientVersion: 2))
        let late = driver.perform(.add(next, ["t": [1]], clientVersion: 2))
        #expect(add.value == nil && late.value == nil)
        driver.log.commitsAtOnce = false
        driver.markers.commitAll()
        driver.log.commit()
        // Both join by one record.
        #expect(driver.log.waitingCount == 1)
        driver.log.commit()
        #expect(add.value?.error == KafkaError.none && late.value?.error == KafkaError.none)
        #expect(driver.table.store["x"]?.partitions == ["t": [0, 1]])
    }

    @Test func `who has waited for long enough is told to come again`() {
        let driver = TransactionsPartitionDriver()
        driver.log.lead(term: 1)
        _ = driver.end(driver.begin())
        let waiting = driver.initialize()
        driver.wait(milliseconds: 499)
        #expect(waiting.value == nil)
        driver.wait(milliseconds: 1)
        #expect(waiting.value?.error == .concurrentTransactions)
        let many = (0..<101).map { _ in driver.initialize() }
        #expect(many.last?.value?.error == .concurrentTransactions && many.first?.value == nil)
        let hasty = TransactionsPartitionDriver { $0.waitMax = .zero }
        hasty.log.lead(term: 1)
        _ = hasty.end(hasty.begin())
        #expect(hasty.initialize().value?.error == .concurrentTransactions)
    }

    @Test func `a partition's question does not wait for markers that are stuck`() {
        let driver = TransactionsPartitionDriver()
        driver.log.lead(term: 1)
        _ = driver.end(driver.begin())
        let next = ProducerIdentity(id: 100, epoch: 1)
        let add = TransactionRequest.add(next, ["t": [0]], clientVersion: 2)
        driver.wait(milliseconds: 500)
        #expect(driver.perform(add).value?.error == .concurrentTransactions)
        // Once the markers are written, questions wait for changes again.
        driver.markers.commitAll()
        driver.log.commitsAtOnce = false
        _ = driver.perform(add)
        #expect(driver.perform(add).value == nil)
    }

    @Test func `a partition's question does not wait for a marker that has failed`() {
        let driver = TransactionsPartitionDriver()
        driver.log.lead(term: 1)
        _ = driver.end(driver.begin())
        let next = ProducerIdentity(id: 100, epoch: 1)
        let add = TransactionRequest.add(next, ["t": [0]], clientVersion: 2)
        let (question, client) = (driver.perform(add), driver.initialize())
        #expect(question.value == nil)
        driver.markers.sent.first?.failed()
        #expect(question.value?.error == .concurrentTransactions && client.value == nil)
        #expect(driver.perform(add).value?.error == .concurrentTransactions)
    }

    @Test func `a partition's question does not wait behind the requests of clients`() {
        let driver = TransactionsPartitionDriver()
        driver.log.lead(term: 1)
        _ = driver.end(driver.begin())
        let again = TransactionRequest.initialize(timeoutMilliseconds: 60_000, expected: nil)
        driver.table.perform(again, of: "x", trustedSince: .uptimeNanoseconds(1)) { _ in }
        let next = ProducerIdentity(id: 100, epoch: 1)
        let question = driver.perform(.add(next, ["t": [0]], clientVersion: 2))
        #expect(question.value?.error == .concurrentTransactions)
    }

    @Test func `questions share a record although others stand between them`() {
        let driver = TransactionsPartitionDriver()
        driver.log.lead(term: 1)
        let producer = driver.begin()
        let stranger = ProducerIdentity(id: producer.id + 1, epoch: 0)
        driver.log.commitsAtOnce = false
        var answers: [(own: Answer<TransactionAnswer>, other: Answer<TransactionAnswer>)] = []
        for partition: Int32 in 2..<10 {
            let own = driver.perform(.add(producer, ["t": [partition]], clientVersion: 2))
            let other = driver.perform(.add(stranger, ["u": [partition]], clientVersion: 2))
            answers.append((own, other))
        }
        // One record for the first question, and one for all that have waited.
        driver.log.commit()
        driver.log.commit()
        #expect(driver.log.waitingCount == 0)
        #expect(answers.allSatisfy { $0.own.value?.error == KafkaError.none })
        #expect(answers.allSatisfy { $0.other.value?.error == .invalidProducerIDMapping })
        #expect(driver.table.store["x"]?.partitions.count == 1)
        #expect(driver.table.store["x"]?.partitions["t"]?.count == 10)
    }

    @Test func `a client that takes an id over gets it when the old transaction is aborted`() {
        let driver = TransactionsPartitionDriver()
        driver.log.lead(term: 1)
        let old = driver.begin()
        let answer = driver.initialize()
        #expect(answer.value == nil && state(driver) == .prepareAbort)
        #expect(driver.markers.sent.allSatisfy { !$0.ending.marker.isCommit })
        #expect(driver.markers.sent.first?.ending.marker.producerEpoch == 1)
        driver.markers.commitAll()
        #expect(answer.value?.producer == ProducerIdentity(id: old.id, epoch: 2))
        #expect(driver.end(old).value?.error == .producerFenced)
    }

    @Test func `a transaction that lasts too long is aborted, whatever the clocks say`() {
        let driver = TransactionsPartitionDriver()
        driver.log.lead(term: 1)
        _ = driver.begin()
        driver.wait(milliseconds: 59_000)
        #expect(state(driver) == .ongoing)
        // A new coordinator counts from the begin, and one whose clock is behind at most as long.
        let next = TransactionsPartitionDriver(replaying: driver.log.committed)
        next.clock.milliseconds += 59_000
        next.log.lead(term: 2)
        next.wait(milliseconds: 10_000)
        #expect(state(next) == .prepareAbort)
        let behind = TransactionsPartitionDriver(replaying: driver.log.committed)
        behind.clock.milliseconds -= 500_000_000
        behind.log.lead(term: 2)
        behind.wait(milliseconds: 59_999)
        #expect(state(behind) == .ongoing)
        behind.wait(milliseconds: 10_001)
        #expect(state(behind) == .prepareAbort)
    }

    @Test func `a tick aborts only some of many transactions, and none that has begun since`() {
        let driver = TransactionsPartitionDriver()
        driver.log.lead(term: 1)
        for number in 0..<150 { _ = driver.begin(of: "a\(number)") }
        let last = driver.begin()
        func openCount() -> Int { driver.table.store.values.filter { $0.state == .ongoing }.count }
        driver.wait(milliseconds: 60_000)
        #expect(openCount() == 51 && state(driver) == .ongoing)
        _ = driver.end(last)
        driver.markers.commitAll()
        _ = driver.begin()
        driver.wait(milliseconds: 100)
        #expect(openCount() == 1 && state(driver) == .ongoing)
    }

    @Test func `an end that the log has no room for is noted later`() {
        let driver = TransactionsPartitionDriver()
        driver.log.lead(term: 1)
        _ = driver.end(driver.begin())
        driver.log.refuses = true
        driver.markers.commitAll()
        #expect(state(driver) == .prepareCommit)
        #expect(driver.initialize(of: "y").value?.error == .coordinatorNotAvailable)
        driver.log.refuses = false
        driver.wait(milliseconds: 100)
        #expect(state(driver) == .completeCommit)
    }

    @Test func `ids that nobody uses are forgotten, and no others`() {
        let driver = TransactionsPartitionDriver()
        driver.log.lead(term: 1)
        _ = driver.initialize(of: "idle")
        driver.markers.commitAll()
        driver.wait(milliseconds: 6 * 86_400_000)
        _ = driver.initialize(of: "fresh")
        driver.wait(milliseconds: 86_400_001)
        #expect(driver.table.store.keys.sorted() == ["fresh"])
        let again = TransactionsPartitionDriver(replaying: driver.log.committed)
        #expect(again.table.store == driver.table.store)
    }

    @Test func `there are only so many ids, and without controllers no new ones`() {
        let driver = TransactionsPartitionDriver { $0.idsMax = 1 }
        #expect(driver.initialize().value?.error == .notCoordinator)
        driver.log.lead(term: 1)
        #expect(driver.initialize().value?.error == KafkaError.none)
        #expect(driver.initialize(of: "y").value?.error == .policyViolation)
        #expect(driver.initialize().value?.producer.epoch == 1)
        let alone = TransactionsPartitionDriver()
        alone.clock.nextProducerID = nil
        alone.log.lead(term: 1)
        #expect(alone.initialize().value?.error == .coordinatorNotAvailable)
    }

    @Test func `one user gets half of the room, also with the next coordinator`() {
        func made(_ driver: TransactionsPartitionDriver, _ prefix: String, by user: String) -> Int {
            let request = TransactionRequest.initialize(
                timeoutMilliseconds: 1,
                expected: nil,
                user: user
            )
            // All are on their way at once.
            driver.log.commitsAtOnce = false
            let answers = (0..<30).map { driver.perform(request, of: "\(prefix)-\($0)") }
            driver.log.commit()
            return answers.count { $0.value?.error == KafkaError.none }
        }
        let first = TransactionsPartitionDriver { $0.idsMax = 20 }
        first.log.lead(term: 1)
        #expect(made(first, "a", by: "eve") == 10)
        let next = TransactionsPartitionDriver(replaying: first.log.committed) { $0.idsMax = 20 }
        next.log.lead(term: 2)
        #expect(made(next, "b", by: "eve") == 0 && made(next, "c", by: "alice") == 5)
        #expect(made(next, "a", by: "eve") == 10, "those that are there can be used")
        next.wait(milliseconds: 8 * 86_400_000)
        next.log.commit()
        #expect(made(next, "d", by: "eve") == 10)
    }

    @Test func `long ids take only so much memory, until they are forgotten`() {
        let driver = TransactionsPartitionDriver { $0.idBytesMax = 100 }
        driver.log.lead(term: 1)
        let long = String(repeating: "x", count: 60)
        for id in [long + "1", long + "1", long + "2", long + "1"] {
            #expect(driver.initialize(of: id).value?.error == KafkaError.none)
        }
        #expect(driver.initialize(of: "y").value?.error == .policyViolation)
        driver.wait(milliseconds: 8 * 86_400_000)
        #expect(driver.initialize(of: "y").value?.error == KafkaError.none)
    }

    @Test func `long lists of partitions take room from their user's share, until they end`() {
        let driver = TransactionsPartitionDriver { $0.listBytesMax = 16_000 }
        driver.log.lead(term: 1)
        func begin(_ id: String, by user: String) -> ProducerIdentity {
            let first = TransactionRequest.initialize(
                timeoutMilliseconds: 60_000,
                expected: nil,
                user: user
            )
            return driver.perform(first, of: id).value?.producer ?? .init(id: -1, epoch: -1)
        }
        var producers = ["alice": begin("alice", by: "alice")]
        for id in ["x", "y", "z", "late"] { producers[id] = begin(id, by: "eve") }
        func add(_ count: Int32, to id: String) -> Answer<TransactionAnswer> {
            let producer = producers[id] ?? .init(id: -1, epoch: -1)
            return driver.perform(.add(producer, ["t": Set(0..<count)], clientVersion: 2), of: id)
        }
        // Each takes about 3,000 bytes, and all are on their way at once.
        driver.log.commitsAtOnce = false
        let answers = ["x", "y", "z", "late"].map { add(1_000, to: $0) }
        driver.log.commitsAtOnce = true
        driver.log.commit()
        #expect(answers.map { $0.value?.error == .policyViolation } == [false, false, false, true])
        #expect(add(200, to: "late").value?.error == KafkaError.none, "a short one always may")
        #expect(add(1_000, to: "late").value?.error == .policyViolation)
        #expect(producers["x"].flatMap { driver.end($0).value?.error } == KafkaError.none)
        driver.markers.commitAll()
        #expect(add(1_000, to: "late").value?.error == KafkaError.none)
        #expect(add(1_000, to: "alice").value?.error == KafkaError.none)
    }

    @Test func `what is stored survives its records and a saved state`() {
        var metadata = TransactionRulesTests.stored(.ongoing, epoch: 3, lastEpoch: 2)
        metadata.previousProducerID = 4
        metadata.nextProducerID = 9
        metadata.partitions = ["a": [3, 1], "b": [0]]
        metadata.clientVersion = 2
        let records = [
            TransactionRecord(transactionalID: "x", metadata: metadata),
            TransactionRecord(transactionalID: "é", metadata: TransactionRulesTests.stored(.empty)),
            TransactionRecord(transactionalID: "gone", metadata: nil),
        ]
        for bytesMax in [Int.max, 1] {
            let batches = TransactionRecordCodec.batches(records, timestamp: 5, bytesMax: bytesMax)
            #expect(batches.count == (bytesMax == 1 ? 3 : 1))
            var read: [TransactionRecord] = []
            var unreadable = 0
            for batch in batches {
                unreadable += TransactionRecordCodec.read(batch) { read.append($0) }
            }
            #expect(read == records && unreadable == 0)
        }
        let driver = TransactionsPartitionDriver(
            replaying: TransactionRecordCodec.batches(records, timestamp: 5)
        )
        let copy = TransactionsPartitionDriver()
        copy.table.restore(driver.table.captureRecords()())
        #expect(copy.table.store == driver.table.store && copy.table.store.count == 2)
    }

    @Test func `damaged records are counted and never trap`() {
        let record = TransactionRecord(
            transactionalID: "x",
            metadata: TransactionRulesTests.stored(.ongoing)
        )
        let batch = TransactionRecordCodec.batches([record], timestamp: 5)[0]
        for place in batch.indices {
            for value: UInt8 in [0, 0x7f, 0xff] {
                var damaged = batch
                damaged[place] = value
                _ = TransactionRecordCodec.read(damaged) { _ in }
                _ = TransactionRecordCodec.read(Array(damaged[..<place])) { _ in }
            }
        }
        #expect(TransactionRecordCodec.read([1, 2, 3]) { _ in } == 1)
    }

    @Test func `a topic without partitions holds no transaction up`() throws {
        let driver = TransactionsPartitionDriver()
        driver.log.lead(term: 1)
        let producer = driver.begin()
        _ = driver.perform(.add(producer, ["t": [2], "invented": []], clientVersion: 0))
        #expect(driver.table.openPartitions(of: "x") == ["t": [0, 1, 2]])
        // As an older release has stored it.
        var stuck = try #require(driver.table.store["x"])
        (stuck.state, stuck.partitions) = (.prepareCommit, ["t": [0], "invented": []])
        let record = TransactionRecord(transactionalID: "x", metadata: stuck)
        let batches = TransactionRecordCodec.batches([record], timestamp: 0)
        let next = TransactionsPartitionDriver(replaying: batches)
        next.log.lead(term: 2)
        next.markers.commitAll()
        #expect(state(next) == .completeCommit)
    }
}
