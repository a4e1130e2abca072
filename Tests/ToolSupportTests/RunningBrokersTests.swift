import KafkaClient
import Testing

@testable import ToolSupport

@Suite struct RunningBrokersTests {
    @Test(arguments: [(SignOfLife.cutOff, "cut off"), (.failingTLS(reason: "expired"), "expired")])
    func `no broker is given up that shows a sign of life`(sign: SignOfLife, words: String) throws {
        let failure = try #require(ToolFailure(running: [2: sign, 3: .cutOff]))
        #expect(failure.message.hasPrefix("broker 2 "))
        #expect(failure.message.contains(words))
        #expect(ToolFailure(running: [:]) == nil)
    }
}
