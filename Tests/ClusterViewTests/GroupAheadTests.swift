import Testing

@testable import ClusterView
@testable import KafkaClient

@Suite struct GroupAheadTests {
    @Test func `the advice for a group beyond the end skips no new record`() {
        let ahead = GroupAhead(group: "g", partition: PartitionName("t", 0), offset: 9, end: 7)
        #expect(Finding(ahead, recoveredAt: 5).advice.hasSuffix("reset g t/0 --to 5"))
        #expect(Finding(ahead, recoveredAt: nil).advice.hasSuffix("reset g t/0 --to earliest"))
    }
}
