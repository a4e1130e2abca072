import Model
import NIOCore
import Raft
import Testing

@testable import RaftLog

/// What the logs of one event loop keep in memory.
@Suite struct TailCacheTests {
    /// The logs that a cache looks at when it needs room, in this order.
    private func groups(_ cache: TailCache) -> [RaftGroupID] {
        var groups: [RaftGroupID] = []
        var link = cache.sentinel.next
        while let current = link, current !== cache.sentinel {
            if let log = current.owner { groups.append(log.identity.group) }
            link = current.next
        }
        return groups
    }

    @Test func `logs with nothing in memory are not in the way of those that are written to`()
        throws
    {
        var options = Harness.options
        options.tailCacheBytes = 3_000
        let harness = try Harness(options: options)
        let cache = harness.directory.tails[0]
        let logs = try (1001...1050).map { try harness.create($0) }
        for _ in 0..<2 {
            for log in logs {
                try harness.append(log, term: 1, [makeBatch(bytes: 300)])
                log.releaseTail(upTo: log.lastIndex)
                #expect(log.isInMemory(log.lastIndex))
            }
            #expect(cache.bytes <= options.tailCacheBytes)
            #expect((1...3).contains(groups(cache).count))
        }
    }

    @Test func `a busy log gets memory from the event loops that are idle`() throws {
        var options = Harness.options
        options.tailCacheBytes = 80_000
        let harness = try Harness(options: options, shards: ShardMap(count: 4))
        let caches = harness.directory.tails
        let logs = try (1001...1002).map { try harness.create($0) }
        let shards = logs.map { harness.directory.shards.shard(of: $0.identity.group) }
        for (log, shard) in zip(logs, shards) {
            log.hasReaders = true
            for _ in 0..<200 {
                try harness.append(log, term: 1, [makeBatch(bytes: 1_000)])
                log.releaseTail(upTo: log.lastIndex)
                for one in caches.indices { harness.directory.resizeTails(ofShard: one) }
            }
            // Its even share would be 20,000 bytes.
            #expect(caches[shard].bytes > 40_000)
            #expect(caches.allSatisfy { $0.bytesMax >= 10_000 && $0.bytes <= $0.bytesMax })
            #expect(caches.reduce(0) { $0 + $1.bytes } <= options.tailCacheBytes)
        }
        #expect(caches[shards[0]].bytes < 15_000)
    }

    @Test(arguments: [1_000, 40_000])
    func `event loops that are all busy keep no more than the whole`(dropped: Int) {
        let shares = TailShares(bytesMax: 80_000, loops: 8)
        for _ in 0..<20 {
            let taken = (0..<8).map { shares.share(of: $0, dropped: dropped) }
            #expect(taken.reduce(0, +) <= 80_000)
        }
        #expect((9_500...10_500).contains(shares.share(of: 7, dropped: 0)))
    }

    @Test func `few logs are looked at for an entry, though all need what they have`() throws {
        var options = Harness.options
        options.tailCacheBytes = 3_000
        let harness = try Harness(options: options)
        let cache = harness.directory.tails[0]
        let logs = try (1001...1020).map { try harness.create($0) }
        for log in logs { try harness.append(log, term: 1, [makeBatch(bytes: 300)]) }
        let before = groups(cache)
        #expect(before == logs.map(\.identity.group))
        logs[19].releaseTail(upTo: 1)
        let count = TailCache.looksMax
        #expect(groups(cache) == Array(before[count...] + before[..<count]))
        // In the end each has its turn.
        for log in logs { log.releaseTail(upTo: 1) }
        #expect(cache.bytes <= options.tailCacheBytes)
    }

    @Test(arguments: [false, true])
    func `a log that no client reads keeps few entries that are applied`(hasReaders: Bool) throws {
        var options = Harness.options
        options.unreadTailBytesMax = 3_500
        let harness = try Harness(options: options)
        let log = try harness.create(1001)
        log.hasReaders = hasReaders
        for _ in 0..<20 { try harness.append(log, term: 1, [makeBatch(bytes: 300)]) }
        log.releaseTail(upTo: 10)
        #expect(log.isInMemory(11) && log.isInMemory(10) == hasReaders)
        log.releaseTail(upTo: 20)
        #expect(log.isInMemory(18) && log.isInMemory(17) == hasReaders)
        #expect(harness.directory.tails[0].bytes == log.tail.heldBytes)
        #expect(try harness.readAll(log).count == 20)
    }

    @Test(arguments: [(1, true), (9, true), (12, false)])
    func `batches are copied if they fill little of their buffer`(count: Int, copies: Bool) throws {
        let harness = try Harness()
        let log = try harness.create(1001)
        var read = ByteBufferAllocator().buffer(capacity: 4_096)
        for _ in 0..<count { read.writeBytes(Payload(makeBatch()).copyBytes()) }
        var batches: [BatchPayload] = []
        while let slice = read.readSlice(length: 100) {
            batches.append(try #require(BatchPayload(batch: slice)))
        }
        let write = try harness.prepare(log, term: 1, batches)
        try harness.submit([write])
        for entry in [write.entries.first, log.tail.entry(at: log.lastIndex)] {
            let kept = try #require(entry?.payload.storage as? BatchPayload)
            #expect(kept.body == batches[0].body)
            #expect(kept.body.storageCapacity == (copies ? 128 : 4_096))
        }
    }

    @Test func `a log keeps no memory for entries that have left the cache`() throws {
        let harness = try Harness()
        let log = try harness.create(1001)
        for _ in 0..<100 { try harness.append(log, term: 1, [makeBatch(bytes: 300)]) }
        log.releaseTail(upTo: 100)
        log.dropPayloads(atLeast: 1 << 20)
        #expect(log.tail.capacity < 10)
    }

    @Test func `a log whose replica has ended has no part in the memory of the others`() throws {
        let harness = try Harness()
        let cache = harness.directory.tails[0]
        let logs = try (1001...1002).map { try harness.create($0) }
        for log in logs { try harness.append(log, term: 1, [makeBatch(bytes: 300)]) }
        let bytes = cache.bytes
        logs[0].separate()
        #expect(cache.bytes == bytes / 2 && groups(cache).count == 1)
        #expect(logs[0].isInMemory(1))
        logs[0].releaseTail(upTo: 1)
        try harness.append(logs[0], term: 1, [makeBatch(bytes: 300)])
        #expect(cache.bytes == bytes / 2 && groups(cache).count == 1)
    }
}
