import KafkaProtocol
import Model
import NIOCore
import NIOEmbedded
import Testing

@testable import BrokerServer

@Suite struct CommitOrderTests {
    @Test func `an OffsetFetch sees the commits that its connection has sent before`() throws {
        let manual = try start()
        defer { manual.close() }
        #expect(try offset(behind: [commit(6), commit(7)], manual) == 7)
    }

    @Test func `an OffsetFetch does not overtake the deletion of its group`() throws {
        let manual = try start()
        defer { manual.close() }
        #expect(try offset(behind: [commit(7)], manual) == 7)
        var request = DeleteGroupsRequest()
        request.groupsNames = ["g"]
        let deletion = TestClient.frame(.deleteGroups, 2, request)
        #expect(try offset(behind: [deletion], manual) == nil)
        #expect(try offset(behind: [commit(8), deletion], manual) == nil)
    }

    private func start() throws -> ManualBroker {
        let manual = try ManualBroker()
        manual.createTopic("t")
        manual.createTopic(TopicName.consumerOffsets.text)
        return manual
    }

    private func commit(_ offset: Int64) -> ByteBuffer {
        TestClient.frame(.offsetCommit, 8, OffsetCommitRequest.sample(offset))
    }

    /// Sends requests, and asks for the group's offset before they are answered.
    private func offset(behind requests: [ByteBuffer], _ manual: ManualBroker) throws -> Int64? {
        let client = try manual.connect()
        for request in requests { manual.receive(request, on: client) }
        var fetch = OffsetFetchRequest()
        (fetch.groupId, fetch.topics) = ("g", nil)
        manual.receive(TestClient.frame(.offsetFetch, 7, fetch), on: client)

        var splitter = KafkaFrameSplitter()
        var answers: [ByteBuffer] = []
        for _ in 0..<100 where answers.count <= requests.count {
            manual.settle()
            manual.loop.advanceTime(by: .milliseconds(1))
            splitter.append(try manual.answers(on: client))
            while let frame = try splitter.next() { answers.append(frame) }
        }
        try #require(answers.count == requests.count + 1)
        let last = answers[requests.count]
        let found = try TestClient.decode(last, .offsetFetch, 7, OffsetFetchResponse.self)
        #expect(found.errorCode == 0)
        return found.topics.first?.partitions.first?.committedOffset
    }
}
