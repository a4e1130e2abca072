import KafkaProtocol
import Testing

@testable import ClusterView

@Suite struct HugeDiskTests {
    @Test func `a disk of 8 EiB has a size`() {
        var answer = DescribeActivityResponse()
        answer.levels = [.init(), .init()]
        (answer.levels[0].measure, answer.levels[0].value) = ("disk_total", 0x1p63)
        (answer.levels[1].measure, answer.levels[1].value) = ("disk_free", 0x1p62)
        let judgement = Judgement(state: "healthy", verdict: "", findings: [], findingCount: 0)
        var overview = Overview(time: 0, judgement: judgement)
        overview.brokers = [BrokerSummary(id: 1, address: "a:1", isUp: true, remarks: [])]
        overview.add(Activity([1: answer]))
        #expect(overview.brokers[0].diskTotalBytes == Int64.max)
        #expect(overview.brokers[0].diskFreeBytes == Int64.max / 2 + 1)
    }
}
