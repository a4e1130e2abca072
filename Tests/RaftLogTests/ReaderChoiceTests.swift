import Model
import Testing

@testable import RaftLog

@Suite struct ReaderChoiceTests {
    /// How many of the groups each of so many threads reads for.
    private func loads(_ groups: some Sequence<UInt64>, threads: Int) -> [Int] {
        var loads = Array(repeating: 0, count: threads)
        for group in groups { loads[RaftGroupID(group).thread(of: threads)] += 1 }
        return loads
    }

    /// Brokers take turns in leading, so that each of them leads every n-th group.
    @Test(arguments: 1...12, 1...4)
    func `the partitions that a broker leads are spread over its readers`(
        brokers: Int,
        threads: Int
    ) {
        let share = 8
        for first: UInt64 in 1001...1100 {
            let led = (0..<share * threads).map { first + UInt64($0 * brokers) }
            let loads = loads(led, threads: threads)
            #expect(loads.allSatisfy { (1...share * 3 / 2).contains($0) }, "\(loads)")
        }
    }

    @Test(arguments: 1...4)
    func `every number has a thread`(threads: Int) {
        let numbers = Array(0...UInt64(UInt16.max)) + [UInt64.max]
        #expect(loads(numbers, threads: threads).allSatisfy { $0 > 0 })
    }
}
