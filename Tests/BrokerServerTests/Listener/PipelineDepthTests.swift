import KafkaProtocol
import Testing

@testable import BrokerServer

@Suite struct PipelineDepthTests {
    private static let aloneMax = PipelineDepth.ownMax + PipelineDepth.sharedMax

    /// Begins requests until one has to wait, and returns how many have begun.
    private func fill(_ depth: inout PipelineDepth, with api: ApiKey = .offsetCommit) -> Int {
        var count = 0
        while !depth.isFull, count < 2 * Self.aloneMax {
            depth.begin(api)
            count += 1
        }
        return count
    }

    @Test func `connections share the room for deep pipelines, and each keeps a little`() {
        let shared = PipelineDepth.Shared()
        var (first, second) = (PipelineDepth(shared), PipelineDepth(shared))
        #expect(fill(&first) == Self.aloneMax)
        #expect(fill(&second) == PipelineDepth.ownMax)
        for _ in 0..<Self.aloneMax { first.end(.offsetCommit) }
        #expect(fill(&second) == PipelineDepth.sharedMax)
        #expect(fill(&first) == PipelineDepth.ownMax)
    }

    @Test func `produces are not counted`() {
        var depth = PipelineDepth(PipelineDepth.Shared())
        #expect(fill(&depth, with: .produce) > Self.aloneMax)
        depth.end(.produce)
        #expect(fill(&depth) == Self.aloneMax)
    }
}
