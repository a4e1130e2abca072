import KafkaProtocol
import Model
import Testing

@testable import BrokerServer

extension OffsetsPartitionDriver {
    /// The transaction of a producer; each has its own id.
    static func transaction(_ producer: Int64) -> OffsetsTransaction {
        OffsetsTransaction(
            transactionalID: "id-\(producer)",
            producerID: producer,
            producerEpoch: 0,
            usesTransactionsV2: false
        )
    }

    /// Commits an offset in a producer's transaction.
    func commit(_ offset: Int64, by producer: Int64, topic: String = "t") -> [KafkaError?]? {
        commit(offset, topic: topic, transaction: Self.transaction(producer)).value
    }

    /// Has the marker of a producer's transaction written.
    func end(_ producer: Int64, isCommit: Bool) {
        let marker = TransactionMarker(
            producerID: producer,
            producerEpoch: 0,
            coordinatorEpoch: 1,
            isCommit: isCommit
        )
        log.append(marker.batch(time: 0)) { _ in }
    }

    /// What the group has committed for the partition.
    var committed: Int64? { table.store.offset("g", "t", 0)?.offset }
}

@Suite("Offsets in transactions")
struct TransactionOffsetsTests {
    private func driver() -> OffsetsPartitionDriver {
        let driver = OffsetsPartitionDriver()
        driver.log.lead(term: 1)
        return driver
    }

    @Test func `an offset counts once its transaction is committed, and never if it is aborted`() {
        let driver = driver()
        #expect(driver.commit(1).value == [nil])
        #expect(driver.commit(5, by: 40) == [nil])
        #expect(driver.committed == 1)
        driver.end(40, isCommit: true)
        #expect(driver.committed == 5)
        #expect(driver.commit(9, by: 40) == [nil])
        driver.end(40, isCommit: false)
        #expect(driver.committed == 5)
        // A marker that comes again finds nothing.
        driver.end(40, isCommit: true)
        #expect(driver.committed == 5)
        #expect(driver.table.store.transactions.isEmpty)
        #expect(driver.table.store.groups["g"]?.pending.isEmpty == true)
    }

    /// Else a transaction that takes long would set a group back.
    @Test func `of two offsets the one that was written later counts`() {
        let driver = driver()
        _ = driver.commit(5, by: 40)
        _ = driver.commit(7)
        driver.end(40, isCommit: true)
        #expect(driver.committed == 7)
        for order in [[40, 41], [41, 40]] as [[Int64]] {
            _ = driver.commit(8, by: 40)
            _ = driver.commit(9, by: 41)
            for producer in order { driver.end(producer, isCommit: true) }
            #expect(driver.committed == 9)
        }
    }

    @Test func `clients that want stable offsets wait for the transaction`() {
        let coordinator = GroupCoordinatorDriver()
        _ = coordinator.commit([("t", 0), ("t", 1)])
        var request = TxnOffsetCommitRequest()
        request.groupId = "g"
        request.producerId = 40
        request.topics = [.init()]
        request.topics[0].name = "t"
        request.topics[0].partitions = [.init()]
        request.topics[0].partitions[0].committedOffset = 70
        var answered: OffsetCommitResponse?
        coordinator.service.offsetCommit(
            OffsetCommitRequest(request),
            coordinator.client(3),
            in: OffsetsTransaction(request, version: 3, user: .anonymous)
        ) { answered = $0 }
        #expect(answered?.topics.first?.partitions.map(\.errorCode) == [0])

        func fetch(mustBeStable: Bool) -> [String] {
            var group = OffsetFetchRequest.OffsetFetchRequestGroup()
            group.groupId = "g"
            group.topics = [.init()]
            group.topics?[0].name = "t"
            group.topics?[0].partitionIndexes = [0, 1]
            var found: [String] = []
            coordinator.service.offsetFetch(group, mustBeStable: mustBeStable) { answer in
                found = answer.topics.flatMap(\.partitions).map {
                    "\($0.committedOffset) \($0.errorCode)"
                }
            }
            return found
        }
        #expect(fetch(mustBeStable: true) == ["-1000 88", "11 0"])
        #expect(fetch(mustBeStable: false) == ["10 0", "11 0"])
        let marker = TransactionMarker(
            producerID: 40,
            producerEpoch: 0,
            coordinatorEpoch: 1,
            isCommit: true
        )
        for log in coordinator.logs { log.append(marker.batch(time: 0)) { _ in } }
        #expect(fetch(mustBeStable: true) == ["70 0", "11 0"])
    }

    @Test func `nothing expires while a transaction may change it`() {
        let driver = driver()
        _ = driver.commit(1)
        driver.wait(seconds: 8 * 24 * 3_600)
        _ = driver.commit(2, by: 40)
        driver.table.expireOffsets()
        #expect(driver.committed == 1)
        driver.end(40, isCommit: false)
        driver.table.expireOffsets()
        #expect(driver.committed == nil)
        #expect(driver.table.store == StoredGroups())
    }

    @Test func `a deleted group does not come back with a transaction`() {
        let driver = driver()
        _ = driver.commit(1, by: 40)
        let deleted = Answer<KafkaError?>()
        driver.table.delete("g") { deleted.value = $0 }
        #expect(deleted.value == .some(nil))
        driver.end(40, isCommit: true)
        #expect(driver.table.store == StoredGroups())
    }

    @Test func `a transaction that is not confirmed leaves nothing in the log`() {
        let driver = driver()
        driver.log.confirmsAtOnce = false
        let refused = driver.commit(1, transaction: OffsetsPartitionDriver.transaction(40))
        #expect(refused.value == nil && driver.log.committed.isEmpty)
        driver.log.confirm(.invalidTransactionState)
        #expect(refused.value == [.invalidTransactionState])
        #expect(driver.log.committed.isEmpty)
    }

    /// The new generation may have read the old offsets already.
    @Test func `a member that is thrown out while its transaction is confirmed commits nothing`() {
        let driver = driver()
        let member = driver.stableMember()
        driver.log.confirmsAtOnce = false
        let late = driver.commit(
            1,
            member: member,
            generation: 1,
            transaction: OffsetsPartitionDriver.transaction(40)
        )
        driver.wait(seconds: 11)
        driver.log.confirm()
        #expect(late.value == [.unknownMemberID])
        #expect(driver.table.store.transactions.isEmpty)
    }

    /// Clients take 27 for the end of their producer; old ones name no member.
    @Test func `groups take what Kafka's take in transactions`() {
        let driver = driver()
        let joined = driver.join()
        let member = joined.value?.memberID ?? ""
        let transaction = OffsetsPartitionDriver.transaction(40)
        #expect(driver.commit(1, member: member, generation: 1).value == [.rebalanceInProgress])
        let early = driver.commit(1, member: member, generation: 1, transaction: transaction)
        #expect(early.value == [nil])
        #expect(driver.commit(1).value == [.unknownMemberID])
        #expect(driver.commit(1, transaction: transaction).value == [nil])
        let old = driver.commit(1, member: member, generation: 0, transaction: transaction)
        #expect(old.value == [.illegalGeneration])
        let stranger = driver.commit(1, member: "stranger", generation: 1, transaction: transaction)
        #expect(stranger.value == [.unknownMemberID])
    }

    /// A replica may begin with the log, with a saved state, or see all of it.
    @Test(arguments: 0..<20)
    func `every way to the end of the log leads to the same offsets`(seed: UInt64) {
        var random = Draws(seed)
        let driver = driver()
        var states: [(position: Int, state: [[UInt8]])] = []
        for step in 0..<60 {
            let producer = Int64.random(in: 40..<43, using: &random)
            let topic = ["t", "u"].randomElement(using: &random) ?? "t"
            switch Int.random(in: 0..<10, using: &random) {
            case 0..<5: _ = driver.commit(Int64(step), by: producer, topic: topic)
            case 5..<7: _ = driver.commit(Int64(step), topic: topic)
            case 7: driver.table.topicsDeleted([topic])
            default: driver.end(producer, isCommit: Bool.random(using: &random))
            }
            states.append((driver.log.committed.count, driver.table.captureRecords()()))
        }
        let wanted = driver.table.store
        #expect(OffsetsPartitionDriver(replaying: driver.log.committed).table.store == wanted)
        for (position, state) in states {
            let replica = OffsetsPartitionDriver()
            replica.table.restore(state)
            for offset in position..<driver.log.committed.count {
                replica.table.replay(
                    driver.log.committed[offset],
                    baseOffset: Offset(Int64(offset))
                )
            }
            #expect(replica.table.store == wanted)
            #expect(replica.table.unreadableRecords == 0)
        }
    }

    @Test func `old clients are not told that the coordinator is loading`() {
        var response = OffsetCommitResponse()
        response.topics = [.init()]
        response.topics[0].partitions = [.init()]
        response.topics[0].partitions[0].errorCode = KafkaError.coordinatorLoadInProgress.rawValue
        let codes = (Int16(0)...2).map {
            TxnOffsetCommitResponse(response, version: $0).topics[0].partitions[0].errorCode
        }
        let told: [KafkaError] = [
            .coordinatorNotAvailable, .coordinatorNotAvailable, .coordinatorLoadInProgress,
        ]
        #expect(codes == told.map(\.rawValue))
    }
}

/// SplitMix64.
private struct Draws: RandomNumberGenerator {
    private var state: UInt64

    init(_ seed: UInt64) { state = seed }

    mutating func next() -> UInt64 {
        state &+= 0x9e37_79b9_7f4a_7c15
        var mixed = state
        mixed = (mixed ^ (mixed >> 30)) &* 0xbf58_476d_1ce4_e5b9
        mixed = (mixed ^ (mixed >> 27)) &* 0x94d0_49bb_1331_11eb
        return mixed ^ (mixed >> 31)
    }
}
