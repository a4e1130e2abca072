import ArgumentParser
import KafkaClient
import Testing

@testable import TopicVerb

@Suite(.timeLimit(.minutes(1))) struct EarlierRecoveryTests {
    @Test func `an earlier run is not called finished without a look at the topic`() async throws {
        let (broker, client) = try await ClusterClientTests.setUp()
        let recover = try Recover.parse(["orders", "--yes"])
        let isFinished = try await recover.finishEarlierRun(client)
        #expect(isFinished)
        await client.close()
        await #expect(throws: KafkaClientError.self) {
            _ = try await recover.finishEarlierRun(client)
        }
        await broker.stop()
    }
}
