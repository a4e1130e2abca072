import KafkaProtocol
import Model
import Testing

@testable import ClusterView
@testable import KafkaClient

@Suite struct OtherClusterFindingTests {
    @Test func `the verdict and a finding tell of a second cluster`() throws {
        var answer = MetadataResponse()
        answer.clusterId = "c"
        var report = ClusterReport(of: ClusterDescription(answer))
        #expect(Finding.otherClusters(report).isEmpty)
        report.otherClusters = [Address(host: "b1", port: 9092): "d"]
        #expect(report.verdict.contains("more than one cluster answers"))
        let finding = try #require(Finding.otherClusters(report).first)
        #expect(finding.what.hasSuffix("this report is of c, but b1:9092 is of d."))
    }
}
