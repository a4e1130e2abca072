import Model
import NIOCore
import Testing

@testable import BrokerServer

@Suite struct LateRequestTests {
    private func at(_ time: UInt64) -> NIODeadline { .uptimeNanoseconds(time) }

    @Test func `only what comes after a refusal shows that a client listens`() {
        var trust = ConnectionTrust(made: at(1))
        for now in [at(6), at(7)] {
            trust.refuse(at(5), at: now)
            #expect(trust.time(for: at(5)) == at(1))
        }
        #expect(trust.time(for: at(8)) == at(6))
        trust.refuse(at(8), at: at(9))
        #expect(trust.time(for: at(8)) == at(6))
    }

    @Test func `a late commit of a member does not set its group back`() {
        let driver = OffsetsPartitionDriver()
        driver.log.lead(term: 1)
        let member = driver.stableMember()
        func commit(_ offset: Int64, on connection: UInt64) -> [KafkaError?]? {
            driver.commit(offset, member: member, generation: 1, connection: connection).value
        }
        #expect(commit(5, on: 2) == [nil])
        #expect(commit(4, on: 1) == [KafkaError.coordinatorLoadInProgress])
        #expect(driver.committed == 5)
        #expect(commit(6, on: 1) == [nil])
        #expect(commit(3, on: 2) == [nil])
        driver.log.commitsAtOnce = false
        #expect(commit(9, on: 2) == nil)
        #expect(commit(7, on: 1) == [KafkaError.coordinatorLoadInProgress])
    }

    @Test func `an administrator with an old connection sets a group back`() {
        let driver = OffsetsPartitionDriver()
        driver.log.lead(term: 1)
        #expect(driver.commit(5, connection: 2).value == [nil])
        #expect(driver.commit(0, connection: 1).value == [nil])
    }
}
