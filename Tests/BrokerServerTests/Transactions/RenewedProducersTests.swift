import KafkaProtocol
import Model
import Testing

@testable import BrokerServer

/// Producers that start after their coordinator's log was recovered.
@Suite struct RenewedProducersTests {
    private static let recovery: Term = 220_000_000
    private let driver = TransactionsPartitionDriver()
    private let old = ProducerIdentity(id: 100, epoch: 0)
    private let fresh = ProducerIdentity(id: 101, epoch: 1)

    init() {
        driver.log.lead(term: 1)
        _ = driver.initialize()
    }

    @Test func `an election alone changes nothing`() {
        driver.log.lead(term: 2)
        #expect(driver.initialize().value?.producer == ProducerIdentity(id: 100, epoch: 1))
        #expect(driver.end(fresh).value?.error == .invalidProducerIDMapping)
    }

    @Test func `only the first start gets a new producer id`() {
        driver.log.lead(term: Self.recovery)
        #expect(driver.initialize().value?.producer == fresh)
        #expect(driver.initialize().value?.producer == ProducerIdentity(id: 101, epoch: 2))
    }

    @Test func `only an unused transactional id gets epoch 0`() {
        driver.log.lead(term: Self.recovery)
        let start = TransactionRequest.initialize(timeoutMilliseconds: 1, expected: nil)
        #expect(driver.perform(start).value?.producer.epoch == 1)
        #expect(driver.perform(start, of: "unused").value?.producer.epoch == 0)
    }

    @Test func `a running producer keeps its id until a start, also under the next leader`() {
        driver.log.lead(term: Self.recovery)
        #expect(driver.initialize(old).value?.producer == ProducerIdentity(id: 100, epoch: 1))
        driver.log.lead(term: Term(Self.recovery.rawValue + 1))
        #expect(driver.initialize().value?.producer == fresh)
    }

    @Test func `a known transaction is aborted first, under the old id`() {
        _ = driver.perform(.add(old, ["t": [0]], clientVersion: 0))
        driver.log.lead(term: Self.recovery)
        let answer = driver.initialize()
        #expect(answer.value == nil)
        #expect(driver.markers.sent.map(\.ending.marker.producerID) == [old.id])
        #expect(driver.markers.sent.map(\.ending.marker.isCommit) == [false])
        driver.markers.commitAll()
        #expect(answer.value?.producer == fresh)
    }

    @Test(arguments: [Int16(0), 2])
    func `the former client is fenced`(version: Int16) {
        driver.log.lead(term: Self.recovery)
        _ = driver.initialize()
        let requests: [TransactionRequest] = [
            .add(old, ["t": [0]], clientVersion: version),
            .verify(old, topic: "t", partition: 0),
            .end(old, commits: true, clientVersion: version),
            .end(old, commits: false, clientVersion: version),
            .initialize(timeoutMilliseconds: 1, expected: old),
        ]
        for request in requests { #expect(driver.perform(request).value?.error == .producerFenced) }
        let expired = driver.perform(requests[0], of: "unknown")
        #expect(expired.value?.error == .invalidProducerIDMapping)
    }

    @Test func `a start that fails does not count`() {
        driver.log.lead(term: Self.recovery)
        driver.clock.nextProducerID = nil
        #expect(driver.initialize().value?.error == .coordinatorNotAvailable)
        (driver.clock.nextProducerID, driver.log.refuses) = (200, true)
        #expect(driver.initialize().value?.error == .coordinatorNotAvailable)
        driver.log.refuses = false
        #expect(driver.initialize().value?.producer == ProducerIdentity(id: 201, epoch: 1))
    }
}
