import Testing

@testable import BrokerServer

/// Which shard may clean a log when several have one.
@Suite struct CleaningTurnsTests {
    /// Lets shards ask one after the other, and ends the cleaning; gives those that have begun.
    private func round(of shards: [Int], _ turns: inout CleaningTurns) -> [Int] {
        var begun: [Int] = []
        for shard in shards where turns.begin(shard) { begun.append(shard) }
        turns.end()
        return begun
    }

    @Test func `a shard that always asks first does not keep the others from cleaning`() {
        var turns = CleaningTurns()
        var rounds: [[Int]] = []
        for _ in 0..<6 { rounds.append(round(of: [0, 1, 2], &turns)) }
        #expect(rounds == [[0], [1], [2], [0], [1], [2]])
    }

    @Test func `the first in the line looks at its logs again when a cleaning has ended`() {
        var turns = CleaningTurns()
        for shard in 0..<3 { _ = turns.begin(shard) }
        let during = (0..<4).filter { turns.keepsWaiting($0) }
        turns.end()
        let after = (0..<4).filter { turns.keepsWaiting($0) }
        turns.leave(1)
        let left = (0..<4).filter { turns.keepsWaiting($0) }
        #expect(during == [1, 2])
        #expect(after == [2])
        #expect(left.isEmpty)
    }

    @Test func `nobody waits for a shard that has nothing to clean any more`() {
        var turns = CleaningTurns()
        var rounds = [round(of: [0, 1], &turns)]
        turns.leave(1)
        for _ in 0..<2 { rounds.append(round(of: [0], &turns)) }
        #expect(rounds == [[0], [0], [0]])
    }
}
