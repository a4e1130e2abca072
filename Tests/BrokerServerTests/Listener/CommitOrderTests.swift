import KafkaProtocol
import Model
import NIOCore
import NIOEmbedded
import Testing

@testable import BrokerServer

@Suite struct CommitOrderTests {
    @Test func `an OffsetFetch sees the commits that its connection has sent before`() throws {
        let manual = try ManualBroker()
        defer { manual.close() }
        manual.createTopic("t")
        manual.createTopic(TopicName.consumerOffsets.text)
        let client = try manual.connect()
        for offset: Int64 in [6, 7] {
            var topic = OffsetCommitRequest.OffsetCommitRequestTopic()
            (topic.name, topic.partitions) = ("t", [.init()])
            topic.partitions[0].committedOffset = offset
            var commit = OffsetCommitRequest()
            (commit.groupId, commit.topics) = ("g", [topic])
            manual.receive(TestClient.frame(.offsetCommit, 8, commit), on: client)
        }
        var fetch = OffsetFetchRequest()
        (fetch.groupId, fetch.topics) = ("g", nil)
        manual.receive(TestClient.frame(.offsetFetch, 7, fetch), on: client)

        var splitter = KafkaFrameSplitter()
        var answers: [ByteBuffer] = []
        for _ in 0..<100 where answers.count < 3 {
            manual.settle()
            manual.loop.advanceTime(by: .milliseconds(1))
            splitter.append(try manual.answers(on: client))
            while let frame = try splitter.next() { answers.append(frame) }
        }
        try #require(answers.count == 3)
        let found = try TestClient.decode(answers[2], .offsetFetch, 7, OffsetFetchResponse.self)
        #expect(found.topics.first?.partitions.first?.committedOffset == 7)
    }
}
