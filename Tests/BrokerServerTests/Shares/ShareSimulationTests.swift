import TestBuild
import Testing

/// Share groups of whole simulated clusters, from seeds.
///
/// `MARTLET_SHARE_SEEDS` sets another number of runs, `MARTLET_SHARE_SEED` the first.
@Suite struct ShareSimulationTests {
    /// Within how many seeds each defect must show.
    private static let sabotagedSeedsMax: UInt64 = 20

    @Test func `no seed breaks a promise of share groups`() throws {
        let first = TestSize.number("MARTLET_SHARE_SEED") ?? 1
        let count =
            TestSize.number("MARTLET_SHARE_SEEDS") ?? TestSize.pick(quick: 1, usual: 3, all: 200)
        var (records, deliveries, letters) = (0, 0, 0)
        for seed in first..<first + count {
            let simulation = try ShareSimulation(seed: seed)
            if let violation = try simulation.run() {
                Issue.record("seed \(seed), \(simulation.now) µs: \(violation)")
            }
            records += simulation.checker.deliveries.count
            deliveries += simulation.checker.deliveries.values.joined().count
            letters += simulation.checker.letterCount
        }
        #expect(records > Int(count) * 50 && deliveries > records && letters > 0)
        print(
            "\(count) simulated clusters: \(records) records, \(deliveries) deliveries, "
                + "\(letters) dead letters"
        )
    }

    @Test(arguments: ShareSabotage.allCases)
    func `a defect is found`(sabotage: ShareSabotage) throws {
        for seed in 1...Self.sabotagedSeedsMax {
            let simulation = try ShareSimulation(seed: seed, sabotage: sabotage)
            guard let violation = try simulation.run() else { continue }
            print("\(sabotage): seed \(seed), \(simulation.now) µs: \(violation)")
            return
        }
        Issue.record("\(sabotage) goes unnoticed for \(Self.sabotagedSeedsMax) seeds")
    }
}
