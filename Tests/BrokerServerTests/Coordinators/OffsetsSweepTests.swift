import Model
import Testing

@testable import BrokerServer

extension OffsetsPartition {
    func finishSweeps() {
        while hasSweep { _ = sweepGroup() }
    }

    func expireOffsets() {
        planSweep(expires: true)
        finishSweeps()
    }

    func topicsDeleted(_ topics: [String]) {
        deleteOffsets(ofTopics: Set(topics))
        finishSweeps()
    }
}

@Suite struct OffsetsSweepTests {
    @Test func `what changes during a sweep is judged as it is then`() {
        let driver = OffsetsPartitionDriver()
        driver.log.lead(term: 1)
        for topic in ["t", "u"] {
            driver.topics.create(topic)
            for id in ["a", "b"] { _ = driver.commit(1, in: id, topic: topic) }
        }
        driver.topics.create("t")
        driver.table.deleteOffsets(ofTopics: ["t"])
        _ = driver.table.sweepGroup()
        for id in ["a", "b"] { _ = driver.commit(2, in: id) }
        driver.topics.stamps["u"] = nil
        driver.table.topicsDeleted(["u"])
        for id in ["a", "b"] {
            #expect(driver.table.store.offset(id, "t", 0)?.offset == 2)
            #expect(driver.table.store.offset(id, "u", 0) == nil)
        }
    }
}
