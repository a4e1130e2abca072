import Model
import RecordBatch
import Testing

@testable import BrokerServer

/// Commits that ask for much more than their own bytes.
@Suite("Large commits")
struct ClassicGroupCommitTests {
    private func offsets(_ count: Int32) -> [OffsetToCommit] {
        (0..<count).map { partition in
            let offset = CommittedOffset(
                offset: Int64(partition),
                leaderEpoch: 0,
                metadata: "",
                commitTimestamp: 0
            )
            return OffsetToCommit(topic: "t", partition: partition, offset: offset)
        }
    }

    private let anybody = Committer(memberID: "", instanceID: nil, generation: -1)

    @Test func `a group's long name does not make a batch that no log takes`() throws {
        let driver = OffsetsPartitionDriver()
        driver.log.lead(term: 1)
        driver.log.commitsAtOnce = false
        let name = String(repeating: "g", count: 30_000)
        var results: [KafkaError?]?
        driver.table.commit(name, offsets(100), by: anybody) { results = $0 }
        #expect(results == nil, "nothing is committed yet")
        driver.log.commit()
        #expect(results == Array(repeating: nil, count: 100))
        #expect(driver.log.committed.count == 4)
        for batch in driver.log.committed {
            #expect(batch.count <= ConsumerGroupSettings().batchBytesMax)
            #expect(throws: Never.self) {
                try batch.withUnsafeBytes { try RecordBatchHeader.validate($0).get() }
            }
        }
        #expect(driver.table.store.groups[name]?.offsetCount == 100)
    }

    @Test func `a group that has all the offsets it may have can still move them`() {
        var settings = ConsumerGroupSettings.quick
        settings.groupOffsetsMax = 2
        let driver = OffsetsPartitionDriver(settings)
        driver.log.lead(term: 1)
        var results: [KafkaError?] = []
        driver.table.commit("g", offsets(2), by: anybody) { results = $0 }
        #expect(results == [nil, nil])
        driver.table.commit("g", offsets(3).reversed(), by: anybody) { results = $0 }
        #expect(results == [.invalidCommitOffsetSize, nil, nil])
    }

    @Test func `what would fill the log is refused`() {
        var settings = ConsumerGroupSettings.quick
        settings.commitBytesMax = 1_000
        let driver = OffsetsPartitionDriver(settings)
        driver.log.lead(term: 1)
        var results: [KafkaError?] = []
        driver.table.commit("g", offsets(30), by: anybody) { results = $0 }
        let refused = results.filter { $0 == .invalidCommitOffsetSize }
        #expect(refused.count == 15 && results[14] == nil)
    }
}
