import Model
import Testing

@Suite struct ShardMapTests {
    /// How many of the groups belong to each shard.
    private func loads(_ groups: some Sequence<UInt64>, _ map: ShardMap) -> [Int] {
        var loads = Array(repeating: 0, count: map.count)
        for group in groups { loads[map.shard(of: RaftGroupID(group))] += 1 }
        return loads
    }

    /// Brokers take turns in leading, so that each of them leads every n-th group.
    @Test(arguments: 1...12, 1...ShardMap.countMax)
    func `the partitions that a broker leads are spread over its shards`(brokers: Int, shards: Int)
    {
        let share = 8
        for first: UInt64 in 1001...1100 {
            let led = (0..<share * shards).map { first + UInt64($0 * brokers) }
            let loads = loads(led, ShardMap(count: shards))
            #expect(loads.allSatisfy { (1...share * 3 / 2).contains($0) }, "\(loads)")
        }
    }

    /// Tests of brokers with several shards count on that.
    @Test(arguments: [2, 3], [1, 2])
    func `the first partitions of a cluster are spread evenly`(shards: Int, share: Int) {
        let first = RaftGroupID.firstPartition.rawValue
        let loads = loads(first..<first + UInt64(shards * share), ShardMap(count: shards))
        #expect(loads == Array(repeating: share, count: shards))
    }

    @Test(arguments: 1...ShardMap.countMax)
    func `every number has a shard`(shards: Int) {
        let numbers = Array(0...UInt64(UInt16.max)) + [UInt64.max]
        #expect(loads(numbers, ShardMap(count: shards)).allSatisfy { $0 > 0 })
    }
}
