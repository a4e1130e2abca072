import Captures
import TestBuild
import Testing

/// The fuzz targets without a fuzzer: right inputs are understood, spoilt ones survived.
@Suite("Decoders of what comes from outside")
struct DecoderTests {
    /// For each target; a fuzzer finds what takes more.
    private static let inputs = TestSize.pick(quick: 200, usual: 2_000, all: 50_000)

    @Test(arguments: FuzzTarget.all.map(\.name))
    func `every seed is understood, and nothing that is made of them ends the process`(
        name: String
    ) throws {
        let target = try #require(FuzzTarget.all.first { $0.name == name })
        let seeds = try target.seeds()
        for (place, seed) in seeds.enumerated() {
            #expect(target.decode(seed) != 0, "seed \(place) of \(name)")
        }
        for number in 0..<Self.inputs {
            var random = SeededRandom(1, number: number)
            let seed = seeds[random.below(seeds.count)]
            let isJSON = seed.first == UInt8(ascii: "{") && random.oneIn(2)
            _ = target.decode(
                isJSON
                    ? Mutation.spoilJSON(seed, others: seeds, &random)
                    : Mutation.spoil(seed, others: seeds, &random)
            )
        }
    }
}
