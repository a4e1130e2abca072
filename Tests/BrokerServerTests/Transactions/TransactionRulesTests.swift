import KafkaProtocol
import Model
import Testing

@testable import BrokerServer

/// The rules of the coordinator, case by case: Kafka's tables, and the faults that they have had.
@Suite struct TransactionRulesTests {
    typealias Producer = ProducerIdentity

    static let producer = Producer(id: 7, epoch: 5)

    /// What is stored of an id whose producer is 7, in its epoch 5.
    static func stored(
        _ state: TransactionState,
        epoch: Int16 = 5,
        lastEpoch: Int16 = -1,
        partitions: PartitionsByTopic = [:]
    ) -> TransactionMetadata {
        TransactionMetadata(
            producer: Producer(id: 7, epoch: epoch),
            lastEpoch: lastEpoch,
            timeoutMilliseconds: 1_000,
            state: state,
            partitions: state == .ongoing || state.isPrepared ? ["t": [0]] : partitions,
            updated: 10,
            started: state == .empty ? -1 : 10
        )
    }

    /// What comes of a request: the answer, and what is written before it.
    private func step(
        _ current: TransactionMetadata?,
        _ request: TransactionRequest,
        freshID: Int64? = nil
    ) -> (written: TransactionMetadata?, answer: TransactionAnswer?) {
        switch TransactionRules.step(current, request, freshID: freshID, now: 20) {
        case .answer(let answer): (nil, answer)
        case .needsProducerID: (nil, nil)
        case .write(let next, let answer): (next, answer)
        case .abortFirst(let next): (next, nil)
        }
    }

    private func initialize(_ expected: Producer? = nil) -> TransactionRequest {
        .initialize(timeoutMilliseconds: 3_000, expected: expected)
    }

    private func end(_ epoch: Int16, commits: Bool, version: Int16 = 2) -> TransactionRequest {
        .end(Producer(id: 7, epoch: epoch), commits: commits, clientVersion: version)
    }

    // MARK: What is under way

    @Test(arguments: [TransactionState.prepareCommit, .prepareAbort])
    func `while an end is on its way, everything is told to come again`(
        state: TransactionState
    ) {
        // KAFKA-18660: a client knows its next producer before it counts here.
        let successor = Producer(id: 8, epoch: 0)
        let requests: [TransactionRequest] = [
            initialize(), initialize(successor), .add(successor, ["t": [1]], clientVersion: 2),
            .verify(successor, topic: "t", partition: 0),
            .end(successor, commits: true, clientVersion: 2), end(5, commits: false),
            end(5, commits: state == .prepareCommit, version: 0),
        ]
        for request in requests {
            #expect(step(Self.stored(state), request).answer?.error == .concurrentTransactions)
        }
    }

    // MARK: Producers

    @Test func `a new id gets a fresh producer, a known one its next epoch`() {
        #expect(TransactionRules.step(nil, initialize(), now: 20) == .needsProducerID)
        let first = step(nil, initialize(), freshID: 9)
        #expect(first.answer?.producer == Producer(id: 9, epoch: 0))
        #expect(first.written?.state == .empty && first.written?.timeoutMilliseconds == 3_000)
        for state in [TransactionState.empty, .completeCommit, .completeAbort] {
            let next = step(Self.stored(state), initialize())
            #expect(next.answer?.producer == Producer(id: 7, epoch: 6))
            #expect(next.written?.state == .empty && next.written?.lastEpoch == -1)
        }
    }

    @Test func `a producer gets a new epoch by naming its own, once for each answer`() throws {
        let (written, answer) = step(Self.stored(.empty), initialize(Self.producer))
        #expect(answer?.producer == Producer(id: 7, epoch: 6))
        // The answer was lost: the same request gets the same one.
        let again = step(written, initialize(Self.producer))
        #expect(again.answer == answer)
        // Once it has used the epoch, the old one is a stranger's.
        let used = step(written, .add(Producer(id: 7, epoch: 6), ["t": [0]], clientVersion: 0))
        #expect(step(used.written, initialize(Self.producer)).answer?.error == .producerFenced)
        for stranger in [
            Producer(id: 7, epoch: 3), Producer(id: 7, epoch: 7), Producer(id: 6, epoch: 5),
        ] {
            let refused = step(Self.stored(.empty), initialize(stranger))
            #expect(refused.answer?.error == .producerFenced && refused.written == nil)
        }
    }

    @Test func `who takes an id over aborts its transaction, by one new epoch`() throws {
        // KAFKA-19367: the abort has bumped the epoch twice.
        let (aborting, answer) = step(Self.stored(.ongoing), initialize())
        #expect(answer == nil && aborting?.state == .prepareAbort)
        #expect(
            aborting?.producer == Producer(id: 7, epoch: 6) && aborting?.partitions == ["t": [0]]
        )
        let aborted = try #require(aborting).completed(at: 30)
        #expect(aborted.state == .completeAbort && aborted.partitions.isEmpty)
        #expect(step(aborted, end(5, commits: false)).answer?.error == .producerFenced)
        #expect(step(aborted, initialize()).answer?.producer == Producer(id: 7, epoch: 7))
    }

    @Test func `a producer that aborts by asking for an epoch goes on with that one`() throws {
        let (aborting, _) = step(Self.stored(.ongoing), initialize(Self.producer))
        let aborted = try #require(aborting).completed(at: 30)
        let answer = step(aborted, initialize(Self.producer)).answer
        #expect(answer?.producer == Producer(id: 7, epoch: 6))
    }

    @Test func `no client sees the last epoch, and the id changes before it`() throws {
        let last = TransactionMetadata.epochMax
        let full = Self.stored(.completeCommit, epoch: last)
        #expect(TransactionRules.step(full, initialize(), now: 20) == .needsProducerID)
        let held = Producer(id: 7, epoch: last)
        let (rotated, answer) = step(full, initialize(held), freshID: 9)
        #expect(answer?.producer == Producer(id: 9, epoch: 0))
        #expect(step(rotated, initialize(held)).answer?.producer == Producer(id: 9, epoch: 0))
        // KAFKA-20090: a transaction in the last epoch could never be aborted by others.
        for request in [initialize(), initialize(held), .timeOut] {
            let (aborting, _) = step(Self.stored(.ongoing, epoch: last), request)
            let aborted = try #require(aborting).completed(at: 30)
            #expect(aborted.producer.epoch == .max)
            // Whoever guesses it gets nothing.
            let guess = Producer(id: 7, epoch: .max)
            for request: TransactionRequest in [
                .add(guess, ["t": [0]], clientVersion: 2), end(.max, commits: false),
                end(last, commits: true), initialize(guess),
            ] {
                #expect(step(aborted, request, freshID: 9).answer?.error == .producerFenced)
            }
            let next = step(aborted, initialize(), freshID: 9).answer
            #expect(next?.producer == Producer(id: 9, epoch: 0))
        }
        let returning = step(Self.stored(.ongoing, epoch: last), initialize(held)).written
        let back = step(try #require(returning).completed(at: 30), initialize(held), freshID: 9)
        #expect(back.answer?.producer == Producer(id: 9, epoch: 0))
    }

    // MARK: Partitions

    @Test func `partitions join a transaction, and the first of them begins it`() {
        let add = TransactionRequest.add(Self.producer, ["u": [1, 2]], clientVersion: 2)
        for state in [TransactionState.empty, .completeCommit, .completeAbort] {
            let begun = step(Self.stored(state), add).written
            #expect(begun?.state == .ongoing && begun?.started == 20 && begun?.clientVersion == 2)
            #expect(begun?.partitions == ["u": [1, 2]])
        }
        let (more, answer) = step(Self.stored(.ongoing), add)
        #expect(more?.partitions == ["t": [0], "u": [1, 2]] && more?.started == 10)
        #expect(answer?.error == KafkaError.none)
        // Nothing new, nothing to write.
        let same = step(more, .add(Self.producer, ["u": [2]], clientVersion: 2))
        #expect(same.written == nil && same.answer?.error == KafkaError.none)
    }

    @Test func `only its producer adds to a transaction, and not without end`() {
        func refusal(_ producer: Producer, _ partitions: PartitionsByTopic) -> KafkaError? {
            step(Self.stored(.ongoing), .add(producer, partitions, clientVersion: 0)).answer?.error
        }
        #expect(refusal(Producer(id: 8, epoch: 5), ["t": [1]]) == .invalidProducerIDMapping)
        #expect(refusal(Producer(id: 7, epoch: 4), ["t": [1]]) == .producerFenced)
        #expect(refusal(Producer(id: 7, epoch: 6), ["t": [1]]) == .producerFenced)
        #expect(refusal(Self.producer, ["t": Set(0..<300_000)]) == .recordListTooLarge)
        let unknown = step(nil, .add(Self.producer, ["t": [1]], clientVersion: 0))
        #expect(unknown.answer?.error == .invalidProducerIDMapping)
    }

    @Test func `a partition is verified only while it belongs to the transaction`() {
        func verified(_ state: TransactionState, _ partition: Int32) -> KafkaError? {
            let request = TransactionRequest.verify(Self.producer, topic: "t", partition: partition)
            return step(Self.stored(state), request).answer?.error
        }
        #expect(verified(.ongoing, 0) == KafkaError.none)
        #expect(verified(.ongoing, 1) == .transactionAbortable)
        #expect(verified(.completeCommit, 0) == .transactionAbortable)
    }

    // MARK: Ends

    /// What Kafka's table says: fenced, 48, the same answer again, or a new epoch.
    enum Outcome { case fenced, invalid, same, newEpoch }

    struct EndCase: CustomTestStringConvertible {
        let state: TransactionState
        let commits: Bool
        let isRepeated: Bool
        let outcome: Outcome
        var testDescription: String { "\(state) commits=\(commits) repeated=\(isRepeated)" }
    }

    static let ends: [EndCase] = [
        EndCase(state: .empty, commits: false, isRepeated: true, outcome: .fenced),
        EndCase(state: .empty, commits: false, isRepeated: false, outcome: .newEpoch),
        EndCase(state: .empty, commits: true, isRepeated: true, outcome: .fenced),
        EndCase(state: .empty, commits: true, isRepeated: false, outcome: .invalid),
        EndCase(state: .completeAbort, commits: false, isRepeated: true, outcome: .same),
        EndCase(state: .completeAbort, commits: false, isRepeated: false, outcome: .newEpoch),
        EndCase(state: .completeAbort, commits: true, isRepeated: true, outcome: .fenced),
        EndCase(state: .completeAbort, commits: true, isRepeated: false, outcome: .invalid),
        EndCase(state: .completeCommit, commits: false, isRepeated: true, outcome: .invalid),
        EndCase(state: .completeCommit, commits: false, isRepeated: false, outcome: .newEpoch),
        EndCase(state: .completeCommit, commits: true, isRepeated: true, outcome: .same),
        EndCase(state: .completeCommit, commits: true, isRepeated: false, outcome: .invalid),
    ]

    @Test(arguments: ends)
    func `an end without a transaction is judged by its epoch`(one: EndCase) {
        let current = Self.stored(one.state, lastEpoch: 4)
        let (written, answer) = step(current, end(one.isRepeated ? 4 : 5, commits: one.commits))
        switch one.outcome {
        case .fenced: #expect(answer?.error == .producerFenced && written == nil)
        case .invalid: #expect(answer?.error == .invalidTransactionState && written == nil)
        case .same: #expect(answer == TransactionAnswer(producer: Self.producer) && written == nil)
        case .newEpoch:
            #expect(answer == TransactionAnswer(producer: Producer(id: 7, epoch: 6)))
            // Nobody has to be told of it.
            #expect(written?.state == .completeAbort && written?.lastEpoch == 5)
        }
    }

    @Test func `an end is decided in one record, and gives the next epoch`() throws {
        for commits in [true, false] {
            let (prepared, answer) = step(Self.stored(.ongoing), end(5, commits: commits))
            #expect(prepared?.state == (commits ? .prepareCommit : .prepareAbort))
            #expect(prepared?.partitions == ["t": [0]])
            #expect(answer?.producer == Producer(id: 7, epoch: 6))
            let marker = try #require(prepared).marker(term: 3)
            #expect(marker.producerEpoch == 6 && marker.isCommit == commits)
            #expect(marker.transactionVersion == 2 && marker.coordinatorEpoch == 3)
            // The answer was lost.
            let complete = try #require(prepared).completed(at: 30)
            #expect(step(complete, end(5, commits: commits)).answer == answer)
            let older = step(complete, end(5, commits: true, version: 0)).answer
            #expect(older?.error == (commits ? KafkaError.none : KafkaError.producerFenced))
        }
        #expect(step(Self.stored(.ongoing), end(4, commits: true)).answer?.error == .producerFenced)
        let stranger = TransactionRequest.end(
            Producer(id: 6, epoch: 5),
            commits: true,
            clientVersion: 2
        )
        #expect(
            step(Self.stored(.ongoing), stranger).answer?.error == .invalidProducerIDMapping
        )
    }

    @Test func `the epoch after the last one is the first of another id`() throws {
        let last = TransactionMetadata.epochMax
        let current = Self.stored(.ongoing, epoch: last)
        let request = end(last, commits: true)
        #expect(TransactionRules.step(current, request, now: 20) == .needsProducerID)
        let (prepared, answer) = step(current, request, freshID: 9)
        #expect(answer?.producer == Producer(id: 9, epoch: 0))
        // Partitions know the old id, and are told its end in an epoch that nobody uses.
        #expect(prepared?.producer == Producer(id: 7, epoch: .max))
        let complete = try #require(prepared).completed(at: 30)
        #expect(complete.producer == Producer(id: 9, epoch: 0))
        #expect(step(complete, request).answer == answer)
        let next = step(complete, .add(Producer(id: 9, epoch: 0), ["t": [1]], clientVersion: 2))
        #expect(next.written?.state == .ongoing)
    }

    @Test func `a producer goes on after a timeout in its last epoch`() throws {
        let last = TransactionMetadata.epochMax
        let open = Self.stored(.ongoing, epoch: last)
        let aborted = try #require(step(open, .timeOut).written).completed(at: 30)
        let abort = end(last, commits: false)
        #expect(TransactionRules.step(aborted, abort, now: 20) == .needsProducerID)
        let (renewed, answer) = step(aborted, abort, freshID: 9)
        let successor = Producer(id: 9, epoch: 0)
        #expect(answer == TransactionAnswer(producer: successor))
        #expect(step(renewed, abort).answer == answer)
        #expect(step(renewed, end(last, commits: true)).answer?.error == .producerFenced)
        let next = step(renewed, .add(successor, ["t": [0]], clientVersion: 2))
        #expect(next.written?.state == .ongoing)
        // Not if another client has asked for the id.
        let taken = try #require(step(open, initialize()).written).completed(at: 30)
        #expect(step(taken, abort, freshID: 9).answer?.error == .producerFenced)
    }

    @Test func `older clients keep their epoch, and may repeat an end`() throws {
        let (prepared, answer) = step(Self.stored(.ongoing), end(5, commits: true, version: 0))
        #expect(prepared?.state == .prepareCommit && prepared?.producer == Self.producer)
        #expect(answer == TransactionAnswer())
        #expect(try #require(prepared).marker(term: 3).transactionVersion == 1)
        let complete = try #require(prepared).completed(at: 30)
        #expect(step(complete, end(5, commits: true, version: 0)).answer == TransactionAnswer())
        let other = step(complete, end(5, commits: false, version: 0))
        #expect(other.answer?.error == .invalidTransactionState)
        #expect(step(complete, end(4, commits: true, version: 0)).answer?.error == .producerFenced)
        // Even if it has begun as newer clients do: partitions judge the epoch by the end.
        var newer = Self.stored(.ongoing)
        newer.clientVersion = 2
        let mixed = step(newer, end(5, commits: true, version: 0)).written
        #expect(mixed?.marker(term: 3).transactionVersion == 1)
        let empty = step(Self.stored(.empty), end(5, commits: false, version: 0))
        #expect(empty.answer?.error == .invalidTransactionState)
    }

    @Test func `a transaction that lasts too long fences its producer until that returns`() throws {
        let aborting = try #require(step(Self.stored(.ongoing), .timeOut).written)
        #expect(aborting.state == .prepareAbort && aborting.producer.epoch == 6)
        let aborted = aborting.completed(at: 30)
        let write = TransactionRequest.add(Self.producer, ["t": [0]], clientVersion: 2)
        #expect(step(aborted, write).answer?.error == .producerFenced)
        #expect(step(aborted, end(5, commits: true)).answer?.error == .producerFenced)
        // It hears of the abort, and of its epoch.
        #expect(step(aborted, end(5, commits: false)).answer?.producer.epoch == 6)
        // Unless another client has come.
        let taken = step(aborted, initialize()).written
        #expect(step(taken, end(5, commits: false)).answer?.error == .producerFenced)
        #expect(step(taken, initialize(Self.producer)).answer?.error == .producerFenced)
    }
}
