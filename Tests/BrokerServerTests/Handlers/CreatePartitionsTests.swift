import KafkaProtocol
import Model
import NIOCore
import NIOEmbedded
import Testing

@testable import BrokerServer

@Suite struct CreatePartitionsTests {
    @Test func `the answer does not wait for an old partition without a leader`() throws {
        let manual = try ManualBroker()
        defer { manual.close() }
        manual.controller.register(2)
        manual.controller.place("t", on: [2])
        var topic = CreatePartitionsRequest.CreatePartitionsTopic()
        (topic.name, topic.count, topic.assignments) = ("t", 2, nil)
        var request = CreatePartitionsRequest()
        (request.topics, request.timeoutMs) = ([topic], 30_000)
        let channel = try manual.connect()
        manual.receive(TestClient.frame(.createPartitions, 3, request), on: channel)

        // The broker's clock moves by a third of the timeout.
        for _ in 0..<100 {
            manual.settle()
            manual.loop.advanceTime(by: .milliseconds(100))
        }
        #expect(manual.broker.leaders.leader(of: "t", 0) == nil)
        #expect(manual.broker.leaders.leader(of: "t", 1) != nil)
        var splitter = KafkaFrameSplitter()
        splitter.append(try manual.answers(on: channel))
        let frame = try #require(try splitter.next())
        let answer = try TestClient.decode(
            frame,
            .createPartitions,
            3,
            CreatePartitionsResponse.self
        )
        #expect(answer.results.map(\.errorCode) == [0])
    }
}
