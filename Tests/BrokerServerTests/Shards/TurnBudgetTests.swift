import NIOCore
import NIOEmbedded
import Testing

@testable import BrokerServer

@Suite struct TurnBudgetTests {
    @Test func `steps beyond the budget wait for later turns, in their order`() {
        let loop = EmbeddedEventLoop()
        let budget = TurnBudget(NextTurn(eventLoop: loop), stepsMax: 4)
        var done: [Int] = []
        for number in 0..<10 { budget.run { done.append(number) } }
        loop.run()
        #expect(done.count == 4)
        loop.advanceTime(by: .microseconds(100))
        #expect(done.count == 8)
        loop.advanceTime(by: .milliseconds(1))
        #expect(done == Array(0..<10))
        #expect(budget.hasRoom)
    }

    @Test func `what other shards send waits when its time is used up, and keeps its order`() throws
    {
        let manual = try ManualBroker()
        let done = NIOLoopBoundBox<[Int]>([], eventLoop: manual.loop)
        manual.broker.shard.messageBudget.runTimed {
            manual.loop.advanceTime(by: .milliseconds(20))
        }
        for numbers in [0..<70, 70..<71] {
            manual.broker.take(
                numbers.map { number in ShardMessage.work { _ in done.value.append(number) } }
            )
        }
        #expect(done.value.isEmpty)
        manual.loop.advanceTime(by: .milliseconds(1))
        #expect(done.value == Array(0..<71))
    }
}
