import Foundation
import RaftModel
import Simulation
import TestBuild
import Testing

/// Whole clusters in one thread, from seeds.
@Suite struct SeedTests {
    /// `MARTLET_SEEDS` sets another number of runs, `MARTLET_STEPS` another length.
    static let seeds = Int(TestSize.number("MARTLET_SEEDS") ?? (TestSize.isQuick ? 2 : 200))
    static let steps = Int(TestSize.number("MARTLET_STEPS") ?? 20_000)

    /// Half of the runs are held to the model, too: these take nearly twice as long.
    private static func watch(_ seed: UInt64) -> Watch { seed % 2 == 0 ? .both : .checker }

    private static func command(_ seed: UInt64, _ steps: Int) -> String {
        let model = watch(seed) == .both ? " --model" : ""
        return "martlet-simulate \(seed) --steps \(steps)\(model) --lines"
    }

    @Test func `no seed breaks a promise`() async {
        let (steps, count) = (Self.steps, UInt64(Self.seeds))
        let start = ContinuousClock.now
        let results = await withTaskGroup(of: [SimulationResult].self) { group in
            for lane in 0..<UInt64(2) {
                group.addTask {
                    stride(from: 1 + lane, through: count, by: 2).map { seed in
                        CrashNote.set("died in: \(Self.command(seed, steps))")
                        return Simulation(seed: seed, watch: Self.watch(seed)).run(steps: steps)
                    }
                }
            }
            return await group.reduce(into: []) { $0 += $1 }
        }
        for result in results {
            if let violation = result.violation {
                Issue.record(
                    """
                    \(violation)
                    \(result.mix)
                    repeat: \(Self.command(result.seed, steps))
                    """
                )
            }
        }
        if results.count >= 20 { Self.expectVariety(among: results) }
        let events = results.reduce(0) { $0 + $1.steps }
        let seconds = (ContinuousClock.now - start) / .seconds(1)
        print(
            """
            \(results.count) simulated clusters, \(events) events, \
            \(results.reduce(0) { $0 + $1.acknowledged }) acknowledged batches, \
            \(Int(Double(events) / seconds)) events/s on two threads
            """
        )
    }

    private static func expectVariety(among results: [SimulationResult]) {
        // Among few seeds, chance decides how often something happens: then once is enough.
        let few = results.count < 200 ? 0 : results.count / 10
        #expect(results.count { $0.rests > 100 } > few, "groups rest for long")
        #expect(results.count { $0.catchUps > 10 } > few, "replicas catch up")
        #expect(results.count { $0.cleanedLogs > 3 } > few, "logs are cleaned")
        #expect(results.count { $0.fullLogs > 0 } >= results.count / 100, "logs fill their disks")
        let damaged = results.count { result in
            result.faults.contains { $0.kind == .entryDamage && $0.count > 0 }
        }
        #expect(damaged > few, "entries are damaged")
    }

    @Test(.disabled(if: TestSize.isQuick, "is slow without the optimiser"), arguments: [3, 11])
    func `a seed does the same in two processes`(seed: UInt64) throws {
        // Hashing is seeded per process: what depends on it would differ.
        let first = try Self.simulate(seed)
        let second = try Self.simulate(seed)
        #expect(first == second)
        let last = try #require(first.split(separator: "\n").last)
        #expect(last.hasPrefix("trace hash "))
        let hash = Simulation(seed: seed).run(steps: 3_000).traceHash
        #expect(UInt64(last.dropFirst("trace hash ".count), radix: 16) == hash)
    }

    @Test func `the model looks on and changes nothing`() {
        var lines: [UInt64: [String]] = [:]
        let watched = Simulation(seed: 3, watch: .both) { lines[$0, default: []].append($1) }
            .run(steps: 3_000)
        #expect(watched.violation == nil)
        #expect(watched.traceHash == Simulation(seed: 3).run(steps: 3_000).traceHash)
        #expect(lines.values.contains { $0.count > 1_000 })
        for (_, lines) in lines {
            // What is written down can be judged later, by whoever finds it.
            var model = RaftModel()
            for line in lines { model.read(line) }
            #expect(model.violation == nil)
            #expect(model.lineCount == lines.count)
        }
    }

    /// What the tool prints, one line for each event included.
    private static func simulate(_ seed: UInt64) throws -> String {
        let process = Process()
        process.executableURL = URL(filePath: ".build/debug/martlet-simulate")
        process.arguments = ["\(seed)", "--steps", "3000", "--lines"]
        let pipe = Pipe()
        process.standardOutput = pipe
        try process.run()
        let output = pipe.fileHandleForReading.readDataToEndOfFile()
        process.waitUntilExit()
        #expect(process.terminationStatus == 0)
        return String(decoding: output, as: UTF8.self)
    }
}
