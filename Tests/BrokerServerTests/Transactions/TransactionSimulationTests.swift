import TestBuild
import Testing

/// Transactions of whole simulated clusters, from seeds.
///
/// `MARTLET_TRANSACTION_SEEDS` sets another number of runs, `MARTLET_TRANSACTION_SEED` the first.
@Suite struct TransactionSimulationTests {
    /// Within how many seeds each defect must show.
    private static let sabotagedSeedsMax: UInt64 = 20

    @Test func `no seed breaks a promise of transactions`() throws {
        let first = TestSize.number("MARTLET_TRANSACTION_SEED") ?? 1
        let count =
            TestSize.number("MARTLET_TRANSACTION_SEEDS")
            ?? TestSize.pick(quick: 1, usual: 6, all: 300)
        var (begun, committed) = (0, 0)
        for seed in first..<first + count {
            let simulation = try TransactionSimulation(seed: seed)
            if let violation = try simulation.run() {
                Issue.record("seed \(seed), \(simulation.now) µs: \(violation)")
            }
            begun += simulation.checker.counts.begun
            committed += simulation.checker.counts.committed
        }
        #expect(committed > Int(count) * 100, "transactions are committed")
        #expect(committed < begun, "transactions are aborted")
        print("\(count) simulated clusters: \(begun) transactions, \(committed) committed")
    }

    @Test(arguments: TransactionSabotage.allCases)
    func `a defect is found`(sabotage: TransactionSabotage) throws {
        for seed in 1...Self.sabotagedSeedsMax {
            let simulation = try TransactionSimulation(seed: seed, sabotage: sabotage)
            guard let violation = try simulation.run() else { continue }
            print("\(sabotage): seed \(seed), \(simulation.now) µs: \(violation)")
            return
        }
        Issue.record("\(sabotage) goes unnoticed for \(Self.sabotagedSeedsMax) seeds")
    }
}
