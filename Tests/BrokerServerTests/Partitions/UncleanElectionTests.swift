import Model
import NIOCore
import NIOEmbedded
import Testing

@testable import BrokerServer

/// How an unclean election keeps to the timeout of its request.
@Suite struct UncleanElectionTests {
    /// An election of three partitions, whose controller answers when the test says so.
    private final class Scene {
        let loop = EmbeddedEventLoop()
        var asked: [(KafkaError, String) -> Void] = []
        var answers: [[RecoveryHandlers.Outcome]] = []

        init(seconds: Int64) {
            UncleanElection([("a", 0), ("a", 1), ("a", 2)]) { self.asked.append($1) }
                .hold(atMost: .seconds(seconds), on: loop) { self.answers.append($0) }
        }

        func endRecovery() throws {
            try #require(asked.count == 1)
            asked.removeFirst()(.none, "")
        }
    }

    @Test func `when the time is over, it answers once and goes on`() throws {
        let scene = Scene(seconds: 5)
        try scene.endRecovery()
        scene.loop.advanceTime(by: .seconds(5))
        let answer = try #require(scene.answers.first)
        try #require(answer.map(\.error) == [.none, .requestTimedOut, .requestTimedOut])
        for _ in 0..<2 { try scene.endRecovery() }
        #expect(scene.asked.isEmpty && scene.answers.count == 1)
    }

    @Test(arguments: [5, 0, -1] as [Int64])
    func `with time enough or no limit, all are recovered`(seconds: Int64) throws {
        let scene = Scene(seconds: seconds)
        for _ in 0..<3 {
            scene.loop.advanceTime(by: .seconds(1))
            try scene.endRecovery()
        }
        scene.loop.advanceTime(by: .seconds(5))
        #expect(scene.answers.map { $0.map(\.error) } == [[.none, .none, .none]])
    }
}
