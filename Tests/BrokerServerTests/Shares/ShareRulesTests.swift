import Captures
import Metadata
import Model
import Testing

@testable import BrokerServer

/// The rules of one share group in one partition, without a log.
@Suite struct ShareRulesTests {
    private struct Queue {
        var deliveries = ShareDeliveries(at: 0)
        var rules = ShareRules(GroupSettings())
        var now = ShareTime(uptime: 0, unix: 1_000_000)
        var log = [ShareBatch(first: 0, last: 9), ShareBatch(first: 10, last: 19)]

        /// What the member gets, as `first-last x deliveries`.
        mutating func fetch(_ holder: UInt64 = 1, _ count: Int64 = 500, isExact: Bool = true)
            -> [String]
        {
            guard let next = deliveries.next(below: (log.last?.last ?? 0) + 1, rules, now) else {
                return []
            }
            let wish = ShareWish(
                group: "g",
                holder: holder,
                recordsMax: count,
                bytesMax: 1,
                isExact: isExact
            )
            let batches = log.filter { $0.last >= next.offset }
            let end = now.uptime + Int64(rules.lockMilliseconds)
            let step = deliveries.acquire(
                batches,
                from: next.offset,
                for: wish,
                until: end,
                rules,
                now
            )
            deliveries.apply(step.changes)
            return step.changes.filter { $0.lock != nil }.map {
                "\($0.first)-\($0.last)x\($0.deliveries)"
            }
        }

        @discardableResult
        mutating func say(_ said: ShareAcknowledgement..., by holder: UInt64 = 1) throws
            -> ShareStep
        {
            let step = try deliveries.acknowledge(said, by: holder, logStart: 0, rules, now)
            deliveries.apply(step.renewals)
            deliveries.apply(step.changes)
            return step
        }

        /// Works until nothing comes, and releases all of a fetch if a part of it fails.
        mutating func work(fails: (ShareRun) -> Bool) throws -> (fetches: Int, accepted: Int64) {
            var (fetches, accepted) = (0, Int64(0))
            while !fetch(isExact: false).isEmpty {
                fetches += 1
                let held = deliveries.runs.filter { $0.lock != nil }
                let verdict: ShareVerdict = held.contains(where: fails) ? .release : .accept
                for run in held { try say(.init(run.first...run.last, verdict)) }
                if verdict == .accept { accepted += held.offsetCount }
            }
            return (fetches, accepted)
        }

        mutating func pass(_ milliseconds: Int64) {
            now = ShareTime(uptime: now.uptime + milliseconds, unix: now.unix + milliseconds)
            deliveries.apply(deliveries.expire(rules, now).changes)
        }
    }

    @Test func `a member gets whole batches, or exactly as many records as it asks for`() {
        var queue = Queue()
        #expect(queue.fetch(1, 3) == ["0-2x1"])
        #expect(queue.fetch(2, 3, isExact: false) == ["3-9x1"])
        queue.rules.locksMax = 12
        #expect(queue.fetch(3, isExact: false) == ["10-11x1"])
        #expect(queue.fetch(4).isEmpty)
    }

    @Test func `only who holds all records can say something about them`() throws {
        var queue = Queue()
        _ = (queue.fetch(1, 5), queue.fetch(2, 5))
        let before = queue.deliveries
        for offsets in [4...5, 10...10, 0...Int64.max] {
            #expect(throws: KafkaError.invalidRecordState) {
                try queue.say(.init(offsets, .accept))
            }
        }
        #expect(queue.deliveries == before)
        try queue.say(.init(0...1, .accept), .init(2, .release), .init(3, .reject), .init(4, .gap))
        #expect(queue.deliveries.start == 2 && queue.deliveries.lag(behind: 20) == 16)
        #expect(throws: KafkaError.invalidRecordState) { try queue.say(.init(0, .accept)) }
        #expect(queue.fetch(3, 2) == ["2-2x2", "10-10x1"])
    }

    @Test func `a lock ends in time unless it is renewed, which is not written`() throws {
        var queue = Queue()
        _ = queue.fetch()
        queue.pass(29_999)
        #expect(queue.fetch(2).isEmpty)
        #expect(try queue.say(.init(0, .renew)).changes.isEmpty)
        queue.pass(1)
        #expect(queue.fetch(2) == ["1-19x2"])
        // The next leader has to know of a longer lock.
        queue.rules.lockMilliseconds = 60_000
        #expect(try queue.say(.init(0, .renew)).changes.count == 1)
    }

    @Test func `a new leader waits for whole locks, and hands out other records meanwhile`() {
        var queue = Queue()
        queue.rules.locksMax = 10
        _ = queue.fetch()
        queue.pass(20_000)
        queue.deliveries.inherit(at: queue.now)
        queue.pass(29_999)
        queue.rules.locksMax = 5
        #expect(queue.fetch(2) == ["10-14x1"])
        queue.pass(1)
        queue.rules.locksMax = 10
        #expect(queue.fetch(2) == ["0-4x2"])
    }

    @Test func `pauses double, others go ahead, and the last try ends in a dead letter`() throws {
        var queue = Queue()
        let configs = TopicConfigs([
            ConfigEntry("martlet.dead.letter.topic", "dead"),
            ConfigEntry("martlet.retry.backoff.ms", "100"), ConfigEntry("martlet.retry.max", "2"),
        ])
        queue.rules = ShareRules(GroupSettings(), topic: configs)
        #expect(queue.fetch(1, 1) == ["0-0x1"])
        for (delivery, pause) in [(2, Int64(100)), (3, 200)] {
            try queue.say(.init(0, .release))
            queue.pass(pause - 1)
            #expect(queue.fetch(2, 1) == ["\(delivery - 1)-\(delivery - 1)x1"])
            queue.pass(1)
            #expect(queue.fetch(1, 1) == ["0-0x\(delivery)"])
        }
        try queue.say(.init(0, .release))
        #expect(queue.deliveries.runs.first?.state == .dead(.released))
        #expect(queue.deliveries.start == 0)
    }

    @Test func `a record that was released by a clock that was ahead comes again`() throws {
        var queue = Queue()
        queue.rules.backoff = RetryBackoff(first: 1_000)
        queue.now.unix += 86_400_000
        #expect(queue.fetch(1, 1) == ["0-0x1"])
        try queue.say(.init(0, .release))
        queue.now.unix -= 5_000
        #expect(queue.fetch(1, 1) == ["1-1x1"], "a small difference ends no pause")
        queue.now.unix -= 86_400_000
        #expect(queue.fetch(1, 1) == ["0-0x2"])
    }

    @Test func `records whose members died get their last try one by one`() {
        var queue = Queue()
        queue.rules.deliveriesMax = 2
        _ = queue.fetch()
        queue.pass(30_000)
        #expect(queue.fetch() == ["0-0x2"])
        #expect(queue.fetch() == ["1-1x2"])
        queue.pass(30_000)
        #expect(queue.deliveries.start == 2)
    }

    @Test func `records that were released together get their last try one by one`() throws {
        var queue = Queue()
        queue.rules.deliveriesMax = 3
        for delivery in 1...2 {
            #expect(queue.fetch(1, 5) == ["0-4x\(delivery)"])
            try queue.say(.init(0...4, .release))
        }
        #expect(queue.fetch() == ["0-0x3"])
        try queue.say(.init(0, .release))
        #expect(queue.fetch() == ["1-1x3"])
    }

    @Test func `after an outage, released records get their last try together`() throws {
        var queue = Queue()
        queue.log = [ShareBatch(first: 0, last: 999)]
        queue.rules.deliveriesMax = 3
        queue.rules.locksMax = 1_000
        for _ in 1...2 {
            _ = queue.fetch(1, 1_000)
            try queue.say(.init(0...999, .release))
        }
        #expect(queue.fetch() == ["0-499x3"])
        #expect(queue.fetch() == ["500-500x3"])
    }

    @Test func `a bad record is found with few fetches, and takes no others along`() throws {
        for (count, bad): (Int64, Int64) in [(500, 42), (500, 499), (2_000, 0), (2_000, 1_234)] {
            var queue = Queue()
            queue.log = [ShareBatch(first: 0, last: count - 1)]
            let done = try queue.work { ($0.first...$0.last).contains(bad) }
            #expect(done.accepted == count - 1 && done.fetches < 60)
        }
    }

    @Test func `the first retry is not split, nor is a later one of few records`() throws {
        var queue = Queue()
        queue.rules.deliveriesMax = 3
        #expect(try queue.work { $0.deliveries == 1 }.fetches == 2)
        queue = Queue()
        queue.deliveries.apply([ShareRun(first: 0, last: 7, deliveries: 3)])
        #expect(queue.fetch() == ["0-7x4", "8-19x1"])
    }

    @Test func `after an outage, retries come in large parts`() throws {
        var queue = Queue()
        queue.log = [ShareBatch(first: 0, last: 19_999)]
        queue.deliveries.apply([ShareRun(first: 0, last: 19_999, deliveries: 3)])
        let done = try queue.work { _ in false }
        #expect(done.accepted == 20_000 && done.fetches < 200)
    }

    @Test func `gaps and skipped batches are done at once`() {
        var queue = Queue()
        queue.log = [
            ShareBatch(first: 1 << 40, last: 1 << 40, isSkipped: true),
            ShareBatch(first: 1 << 41, last: 1 << 41),
        ]
        #expect(queue.fetch() == ["\(1 << 41)-\(1 << 41)x1"])
        #expect(queue.deliveries.start == 1 << 41)
    }

    @Test func `the records that wait are limited`() throws {
        var queue = Queue()
        queue.log = [ShareBatch(first: 0, last: 99_999)]
        queue.rules.backoff = RetryBackoff(first: 1_000)
        queue.rules.locksMax = 7_000
        for _ in 0..<5 where !queue.fetch(1, 7_000).isEmpty {
            let run = try #require(queue.deliveries.runs.last)
            try queue.say(.init(run.first...run.last, .release))
        }
        #expect(queue.deliveries.end == ShareRules.unfinishedMax)
    }

    @Test func `runs say the same as a state for each offset, also when they were saved`() throws {
        let states: [ShareRun.State] = [
            .done, .waiting(until: 0, after: .none), .waiting(until: 7, after: .expired),
            .dead(.rejected), .locked(ShareLock(holder: 1, milliseconds: 5)),
        ]
        var random = SeededRandom(1)
        var (table, plain) = (ShareTable(), [ShareRun.State]())
        for round in 0..<400 {
            var (changes, next) = ([ShareRun](), Int64(random.below(plain.count + 3)))
            for _ in 0...random.below(3) {
                let last = next + Int64(random.below(4))
                let run = ShareRun(
                    first: next,
                    last: last,
                    state: states[random.below(states.count)]
                )
                while plain.count <= run.last { plain.append(states[1]) }
                for offset in run.first...run.last { plain[Int(offset)] = run.state }
                changes.append(run)
                next = run.last + 1 + Int64(random.below(3))
            }
            let start = min(plain.count, round / 20)
            let note = ShareNote(group: "g", content: .change(changes))
            table.apply(try #require(ShareNote(note.encoded())), logStart: Int64(start))
            var expected: [ShareRun] = []
            for offset in start..<plain.count where plain[offset] != .done {
                expected.join(
                    ShareRun(first: Int64(offset), last: Int64(offset), state: plain[offset])
                )
            }
            try #require(table.groups["g"]?.runs == expected, "round \(round)")
            try #require(ShareTable(table.encoded()) == table)
        }
        let bytes = table.encoded()
        for place in bytes.indices {
            #expect(ShareTable(Array(bytes.prefix(place))) == nil)
            var damaged = bytes
            damaged[place] ^= 0xff
            #expect(ShareTable(damaged) != table)
        }
    }

    @Test func `acknowledgements that make no sense are refused`() throws {
        let wrong: [[(first: Int64, last: Int64, types: [Int8])]] = [
            [(-1, 0, [1])], [(2, 1, [1])], [(0, 0, [])], [(0, 2, [1, 1])], [(0, 0, [5])],
            [(0, 0, [4])], [(0, 1, [1]), (1, 2, [1])], [(.max, .max, [1, 1])],
        ]
        for batches in wrong {
            #expect(
                ShareHandlers.acknowledgements(batches, mayRenew: false)
                    == .failure(.invalidRequest)
            )
        }
        let said = try ShareHandlers.acknowledgements(
            [(0, 2, [1, 1, 4]), (3, 9, [4])],
            mayRenew: true
        ).get()
        #expect(said == [.init(0...1, .accept), .init(2...9, .renew)])
    }
}
