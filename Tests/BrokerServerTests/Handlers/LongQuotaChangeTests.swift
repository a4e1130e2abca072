import KafkaProtocol
import Metadata
import Model
import NIOCore
import Testing

@testable import BrokerServer

/// A change of quotas with as many steps as a request can have.
@Suite struct LongQuotaChangeTests {
    @Test func `its keys are not compared with all others`() async throws {
        let broker = try await TestBroker.start()
        let client = try await broker.client()
        try await broker.reference.run { broker in
            let controller = broker.controllers as? TestController
            controller?.commit(.setFeatureLevel(FeatureLevel.newest))
        }
        let watch = try await broker.reference.run { TurnWatch($0.eventLoop) }
        var entry = AlterClientQuotasRequest.EntryData()
        entry.ops = (0..<19_000).map { number in
            var step = AlterClientQuotasRequest.EntryData.OpData()
            (step.key, step.remove) = ("k\(number)", true)
            return step
        }
        // The last step is wrong, so no controller is asked.
        entry.ops[18_999].remove = false
        entry.ops[18_999].value = .nan
        var request = AlterClientQuotasRequest()
        request.entries = [entry]
        typealias Answer = AlterClientQuotasResponse
        let answer = try await client.call(.alterClientQuotas, 1, request, Answer.self)
        #expect(answer.entries.first?.errorCode == KafkaError.invalidRequest.rawValue)
        // The watch notes a turn only when it has ended.
        _ = try await client.call(.metadata, 11, MetadataRequest(), MetadataResponse.self)
        #expect(watch.takeLongest() < 2_500, "milliseconds of processor time")
        try await broker.stop()
    }
}
