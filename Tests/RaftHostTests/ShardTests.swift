import Disk
import Logging
import Model
import NIOCore
import NIOEmbedded
import Raft
import RaftLog
import Telemetry
import Testing

@testable import RaftHost

/// What stands between several managers and their one transport.
@Suite struct ShardTests {
    /// Keeps what the managers send.
    final class Transport: RaftSender {
        var messages: [(group: RaftGroupID, lane: RaftLane)] = []
        var rounds: [HeartbeatRound] = []
        var answers: [HeartbeatAnswers] = []
        var flushes = 0
        var hasRoom = true
        var questions = 0
        /// What peers were told of the disk.
        var diskWasFull: [Bool] = []

        func send(_ group: RaftGroupID, _ message: Message, chain: UInt64?, on lane: RaftLane) {
            messages.append((group, lane))
        }

        func takesCatchUp(to owner: Int32) -> Bool {
            questions += 1
            return hasRoom
        }

        func send(_ round: HeartbeatRound, to owner: Int32) { rounds.append(round) }
        func send(_ answers: HeartbeatAnswers, to owner: Int32) { self.answers.append(answers) }
        func tellPeers(isDiskFull: Bool) { diskWasFull.append(isDiskFull) }
        func flush() { flushes += 1 }
    }

    /// A process with several shards, without any group.
    final class Process {
        let loops: [EmbeddedEventLoop]
        let transport = Transport()
        let router: ShardRouter
        let managers: [RaftManager]
        let senders: [any RaftSender]
        let registry = MetricsRegistry()
        let files = MemoryFiles()
        let executor = ManualExecutor()

        init(shards count: Int, options: RaftHostOptions = RaftHostOptions()) throws {
            try files.makeDirectory("/data")
            var random = TestRandom(state: 1)
            let map = ShardMap(count: count)
            let (directory, _) = try LogDirectory.open(
                path: "/data",
                files: files,
                writer: executor,
                reader: executor,
                options: HostCluster.options,
                shards: map,
                cluster: nil,
                random: &random
            )
            let loops = (0..<count).map { _ in EmbeddedEventLoop() }
            let metrics = RaftHostMetrics(registry)
            let router = ShardRouter(transport, map, on: loops, metrics: metrics)
            let managers = RaftShard.all(map).map { shard in
                RaftManager(
                    eventLoop: loops[shard.number],
                    directory: directory,
                    shard: shard,
                    options: options,
                    random: random,
                    metrics: metrics,
                    logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
                )
            }
            senders = zip(router.links, managers).map { link, manager in
                let sender = link.sender(for: manager)
                manager.connect(to: sender)
                return sender
            }
            (self.loops, self.router, self.managers) = (loops, router, managers)
        }

        func run() {
            for loop in loops + loops { loop.run() }
        }
    }

    private func round(_ groups: ClosedRange<UInt64>, number: UInt64 = 7) -> HeartbeatRound {
        let beats = groups.map { group in
            Heartbeat(
                group: RaftGroupID(group),
                from: NodeID(owner: 2, incarnation: 1),
                to: NodeID(owner: 1, incarnation: 1),
                term: 1,
                commit: 0
            )
        }
        return HeartbeatRound(number: number, beats: beats)
    }

    @Test func `what a shard sends in a turn reaches the transport at once and in order`() throws {
        let process = try Process(shards: 2)
        let message = Message(type: .heartbeat, to: NodeID(owner: 2, incarnation: 1))
        for group: UInt64 in 1...100 {
            process.senders[1].send(RaftGroupID(group), message, chain: nil, on: .live)
        }
        process.run()
        #expect(process.transport.messages.isEmpty)
        process.senders[1].flush()
        #expect(process.transport.messages.isEmpty)
        process.run()
        #expect(process.transport.messages.map(\.group) == (1...100).map { RaftGroupID($0) })
        #expect(process.transport.flushes == 1)
        // The first shard is where the transport is.
        process.senders[0].send(5, message, chain: nil, on: .live)
        #expect(process.transport.messages.count == 101)
    }

    @Test func `a queue between event loops is bounded, and leaders hear of what is lost`() throws {
        let process = try Process(shards: 2)
        var message = Message(type: .append, to: NodeID(owner: 2, incarnation: 1))
        let payload = Payload([UInt8](repeating: 1, count: 16 << 20))
        message.entries = EntryList(Entry(term: 1, index: 1, payload: payload))
        for _ in 0..<6 { process.senders[1].send(1001, message, chain: nil, on: .live) }
        #expect(process.registry.value(.raftShardMessagesDropped) == 2)
        #expect(!process.senders[1].takesCatchUp(to: 2))
        process.senders[1].flush()
        #expect(process.registry.value(.raftShardQueueBytes) ?? 0 > Double(64 << 20))
        process.run()
        #expect(process.transport.messages.count == 4)
        #expect(process.registry.value(.raftShardQueueBytes) == 0)
        #expect(process.senders[1].takesCatchUp(to: 2))
    }

    @Test func `a shard knows of a full lane for catching up, and asks until it has room`() throws {
        let process = try Process(shards: 2)
        let sender = process.senders[1]
        process.transport.hasRoom = false
        #expect(sender.takesCatchUp(to: 2))
        let message = Message(type: .append, to: NodeID(owner: 2, incarnation: 1))
        sender.send(1001, message, chain: nil, on: .catchUp)
        sender.flush()
        process.run()
        for _ in 0..<3 { #expect(!sender.takesCatchUp(to: 2)) }
        #expect(sender.takesCatchUp(to: 3))
        process.run()
        // Once after the message, and once however often it was asked.
        #expect(process.transport.questions == 2)
        process.transport.hasRoom = true
        #expect(!sender.takesCatchUp(to: 2))
        process.run()
        #expect(sender.takesCatchUp(to: 2))
    }

    @Test func `the first shard looks at the disk for all, and tells peers of it`() throws {
        let process = try Process(shards: 2)
        let reserve = DiskReserve(in: "/data", bytes: 0, process.files)
        for manager in process.managers {
            manager.watchDisk(DiskLimits(), reserve: reserve, on: process.executor)
        }
        func tick(_ shard: Int) {
            for _ in 0..<10 { process.managers[shard].tick() }
            while process.executor.runOne() {}
            process.run()
        }
        tick(1)
        process.files.setCapacity(process.files.usedBytes)
        tick(1)
        #expect(process.managers.map(\.diskState) == [.ample, .ample])
        tick(0)
        #expect(process.managers.map(\.diskState) == [.full, .full])
        #expect(process.transport.diskWasFull == [true])
    }

    @Test func `answers of several shards to a round are joined to one`() throws {
        let process = try Process(shards: 3)
        let (map, round) = (ShardMap(count: 3), round(1001...1009))
        process.router.receive(round, from: 2)
        for (shard, sender) in process.senders.enumerated() {
            #expect(process.transport.answers.isEmpty)
            var answers = HeartbeatAnswers(number: 7)
            for (place, beat) in round.beats.enumerated() where map.shard(of: beat.group) == shard {
                answers.add(place)
            }
            sender.send(answers, to: 2)
            sender.flush()
            process.run()
        }
        #expect(process.transport.answers == [HeartbeatAnswers(number: 7, places: [0..<9])])
    }

    @Test func `an answer does not wait for a shard that is stuck`() {
        var answers = RoundAnswers()
        answers.expect(7, of: 2, from: 0b11)
        answers.expect(7, of: 3, from: 0b11)
        let half = HeartbeatAnswers(number: 7, places: [0..<1, 2..<3])
        #expect(answers.add(half, to: 2, from: 0) == nil)
        // One tick comes at once, and the other shard's own may be nearly another one later.
        for _ in 0..<2 { #expect(answers.tick().isEmpty) }
        let late = answers.tick()
        #expect(late.map(\.owner) == [2] && late.map(\.answers) == [half])
        // Nobody waits for what comes now.
        let rest = HeartbeatAnswers(number: 7, places: [1..<2])
        #expect(answers.add(rest, to: 2, from: 1) == rest)
        #expect(answers.tick().isEmpty)
    }

    @Test func `two rounds with one number give no answer that cannot be sent`() {
        var answers = RoundAnswers()
        answers.expect(7, of: 2, from: 0b11)
        let first = HeartbeatAnswers(number: 7, places: [0..<2, 3..<4])
        #expect(answers.add(first, to: 2, from: 0) == nil)
        let second = HeartbeatAnswers(number: 7, places: [1..<3, 5..<6])
        let joined = HeartbeatAnswers(number: 7, places: [0..<2, 3..<4, 5..<6])
        #expect(answers.add(second, to: 2, from: 1) == joined)
    }

    @Test func `an answer to a round finds the shard that has sent it`() {
        for shard in RaftShard.all(ShardMap(count: 3)) {
            for random in [0, 1, 77, UInt64.max] {
                let first = shard.firstRound(random)
                #expect(shard.map.shard(ofRound: first) == shard.number)
                #expect(shard.map.shard(ofRound: first + 5 * shard.roundStep) == shard.number)
            }
        }
    }

    @Test func `a process has read its logs when each shard could read all of its own`() {
        let shards = RaftShard.all(ShardMap(count: 2))
        let common = shards[0].common
        #expect(!common.noteScrubbed(by: shards[0], isWhole: true))
        #expect(!common.noteScrubbed(by: shards[0], isWhole: false))
        #expect(!common.noteScrubbed(by: shards[1], isWhole: true))
        #expect(common.noteScrubbed(by: shards[0], isWhole: true))
        #expect(!common.noteScrubbed(by: shards[0], isWhole: true))
    }

    @Test func `only the shards that have logs to scrub share the budget for that`() throws {
        let process = try Process(shards: 4)
        let (manager, other) = (process.managers[1], process.managers[2].shard)
        manager.startScrubbing(every: .seconds(0))
        // The first tick may find that others have read from the disk.
        for _ in 0..<2 { manager.tick() }
        #expect(manager.scrubber?.bytesLeft == Scrubber.bytesPerTick)
        #expect(other.common.noteScrubbing(true, by: other) == 0)
        manager.tick()
        #expect(manager.scrubber?.bytesLeft == Scrubber.bytesPerTick / 2)
        #expect(other.common.noteScrubbing(false, by: other) == 0)
        manager.tick()
        #expect(manager.scrubber?.bytesLeft == Scrubber.bytesPerTick)
    }

    @Test func `shards share the budget for replicas that lag`() {
        let shards = RaftShard.all(ShardMap(count: 4))
        var queues = shards.map { CatchUpQueue(bytesPerTick: 1000, of: $0) }
        // All that there is may be used by one that needs it.
        var used = 0
        for _ in 0..<100 {
            for place in queues.indices { queues[place].refill() }
            while queues[0].hasBalance {
                queues[0].spend(10)
                used += 10
            }
        }
        #expect((95_000...101_000).contains(used))
        // And never more than that, if all need it.
        used = 0
        for _ in 0..<100 {
            for place in queues.indices {
                queues[place].refill()
                while queues[place].hasBalance {
                    queues[place].spend(10)
                    used += 10
                }
            }
        }
        #expect((95_000...103_000).contains(used))
    }

    /// Clients write on all shards, or only on others than the one with a replica that lags.
    @Test(arguments: [[0, 1, 2, 3], [1]])
    func `a replica that lags is filled at the pace of the whole process`(writing: [Int]) throws {
        var options = RaftHostOptions()
        options.sparesProducers = true
        options.catchUpBytesPerSecond = 64_000
        let process = try Process(shards: 4, options: options)
        let filling = process.managers[3]
        /// Lets seconds go by in which each commit takes so long; gives what was read in the last.
        func pass(seconds: Int, milliseconds: Int64) -> Int {
            var used = 0
            for tick in 0..<seconds * CommitPace.periodTicks {
                if tick % CommitPace.periodTicks == 0 { used = 0 }
                for shard in writing {
                    let manager = process.managers[shard]
                    for _ in 0..<5 { manager.commitTimes.record(milliseconds * 1_000_000) }
                }
                for manager in process.managers { manager.tick() }
                while filling.catchUps.hasBalance {
                    filling.catchUps.spend(10)
                    used += 10
                }
            }
            return used
        }
        #expect(pass(seconds: 15, milliseconds: 4) == 64_000)
        // A sixteenth of the budget is the least.
        #expect(pass(seconds: 8, milliseconds: 40) == 4_000)
        #expect(process.managers.allSatisfy { $0.isStrained })
    }
}
