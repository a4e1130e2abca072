import InterBrokerProtocol
import KafkaProtocol
import Metadata
import Synchronization
import Testing

@testable import BrokerServer

@Suite(.timeLimit(.minutes(2))) struct HalfCheckTurnTests {
    @Test func `a partition with many questions lets another one ask`() async throws {
        final class Asked: Sendable {
            let topics = Mutex<Set<String>>([])
            let answers = Mutex<[@Sendable (HalfAnswer) -> Void]>([])
        }
        let asked = Asked()
        let broker = try await TestBroker.start(change: {
            $0.delays.checks["shop"] = { question, answer in
                asked.topics.withLock { _ = $0.insert(question.topic) }
                asked.answers.withLock { $0.append(answer) }
            }
        })
        let configs = [
            "martlet.delay.enable": "true", "martlet.half.check": "shop",
            "martlet.half.check.ms": "100",
        ]
        let client = try await broker.client()
        for name in ["first", "second"] {
            let topic = NewTopic(name: name, partitions: 1, replicationFactor: 1, configs: configs)
            try await broker.reference.run { $0.topicCreator.create(topic) }
            await broker.waitForLeaders(of: name)
            let records = (0..<300).map { SampleRecord("", ["martlet-prepare": "n\($0)"]) }
            let batch = try SampleRecord.batch(records)
            #expect(try await ServingTests.produce(client, name, batch).errorCode == 0)
            // These are fewer answers than the 15 checks of each message need.
            for _ in 0..<3_000 where !asked.topics.withLock({ $0.contains(name) }) {
                let answer = asked.answers.withLock { $0.popLast() }
                answer?(.unknown("not yet"))
                try await Task.sleep(for: .milliseconds(10))
            }
        }
        #expect(asked.topics.withLock { $0 } == ["first", "second"])
        try await broker.stop()
    }
}
