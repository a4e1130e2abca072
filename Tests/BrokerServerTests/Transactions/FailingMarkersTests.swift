import Model
import NIOCore
import NIOEmbedded
import Testing

@testable import BrokerServer

/// What markers cost while very many of them cannot be written, as on a full disk.
@Suite struct FailingMarkersTests {
    @Test func `many questions that wait are not looked at in every tick`() {
        let loop = EmbeddedEventLoop()
        let calls = BrokerCalls<Int, Int>(eventLoop: loop, send: { _, _, _ in })
        var (looks, givenUp) = (0, 0)
        // No call is ever answered: the first takes 1,000 questions, and the others wait.
        for _ in 0..<21_000 { calls.ask(0, of: 2, leading: 9) { _ in givenUp += 1 } }
        loop.run()
        for _ in 0..<4 {
            calls.followLeaders { _ in
                looks += 1
                return 2
            }
        }
        #expect(looks == 24_000 && givenUp == 0)
        calls.followLeaders { _ in 3 }
        #expect(givenUp == 21_000)
    }
}
