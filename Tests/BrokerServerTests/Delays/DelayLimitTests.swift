import InterBrokerProtocol
import KafkaProtocol
import Metadata
import Model
import NIOCore
import Synchronization
import Testing

@testable import BrokerServer

@Suite(.timeLimit(.minutes(2))) struct DelayLimitTests {
    @Test(arguments: [("martlet-delay", 20), ("martlet-prepare", 2)])
    func `messages count before their commit`(header: String, allowed: Int) async throws {
        let broker = try await TestBroker.start(change: { $0.delays.messagesMax = 20 })
        try await broker.createTopic("t", configs: ["martlet.delay.enable": "true"])
        let client = try await broker.client()
        // The leader is confirmed after this.
        #expect(try await ServingTests.produce(client, "t", testBatch(["plain"])).errorCode == 0)
        let batch = try SampleRecord.batch([SampleRecord("a", [header: "1h"])])
        let frame = TestClient.frame(.produce, 9, ServingTests.produceRequest("t", 0, batch))
        var bytes = ByteBuffer()
        for _ in 0..<100 { bytes.writeImmutableBuffer(frame) }
        var errors: [Int16?] = []
        for answer in client.send(bytes, answers: 100) {
            let body = try await answer.get()
            let response = try TestClient.decode(body, .produce, 9, ProduceResponse.self)
            errors.append(response.responses.first?.partitionResponses.first?.errorCode)
        }
        #expect(errors.count { $0 == 0 } == allowed)
        #expect(errors.count { $0 == KafkaError.policyViolation.rawValue } == 100 - allowed)
        // After the commit each of them counts only once.
        let counted = try await broker.reference.run {
            $0.shard.shared.limits.heldMessages.load(ordering: .relaxed)
        }
        #expect(counted == 20)
        try await broker.stop()
    }
}
