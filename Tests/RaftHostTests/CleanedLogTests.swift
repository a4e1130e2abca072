import Disk
import LogCapture
import Model
import NIOCore
import Raft
import RaftLog
import RecordBatch
import Telemetry
import Testing

@testable import RaftHost

/// Groups whose logs are cleaned: whoever lacks the beginning gets the state there and the records
/// that are left, and damaged ones come from another replica.
@Suite struct CleanedLogTests {
    /// Leaves every third batch, or so.
    final class Sieve: LogCleaner {
        private let step: Int64

        init(_ step: Int64) { self.step = step }

        func scan(_ row: EntryRow, _ batch: [UInt8]) -> Bool { true }

        func clean(_ row: EntryRow, _ batch: [UInt8]) -> CleanedBatch {
            row.baseOffset.rawValue % step == 0 ? .whole : .nothing
        }
    }

    /// Four hosts; the first three have a group of forty records, whose leader has cleaned its log.
    func started(
        catchUpBytesPerTick: Int = 1 << 20,
        voters: Int = 3,
        isCleaned: Bool = true
    ) throws -> (HostCluster, leader: HostCluster.Host) {
        let cluster = HostCluster(hosts: 4)
        cluster.keepsRecords = true
        // Records come in many pieces.
        cluster.configure = { options, log in
            options.messageBytesMax = 200
            options.catchUpBytesPerSecond = 10 * catchUpBytesPerTick
            log.tailCacheBytes = 1 << 10
        }
        try cluster.startGroup(on: voters)
        let host = try #require(cluster.waitForLeader())
        for _ in 0..<4 { try addSegment(cluster, host) }
        if isCleaned { #expect(try clean(cluster, host) != nil) }
        return (cluster, host)
    }

    func addSegment(_ cluster: HostCluster, _ host: HostCluster.Host) throws {
        let leader = try #require(cluster.replica(host))
        for _ in 0..<10 { leader.propose(batch("record"), .committed) { _ in } }
        var isDone = false
        leader.propose(LogCommand.endSegment(time: 1)) { _ in isDone = true }
        #expect(cluster.run { isDone })
        // The others hear with the second heartbeat at the latest that it is committed.
        _ = cluster.run(ticks: 2) { false }
    }

    func clean(
        _ cluster: HostCluster,
        _ host: HostCluster.Host,
        leavingEvery step: Int64 = 3
    ) throws -> CleaningReport? {
        let replica = try #require(cluster.replica(host))
        let box = Answer<CleaningReport?>()
        host.manager?.directory.clean(1001, upTo: replica.applied, by: Sieve(step)) {
            box.result = $0
        }
        cluster.settle()
        replica.log.adoptBeginning()
        return try #require(box.result).get()
    }

    /// What a completion leaves behind; everything runs on the test's thread.
    final class Answer<Value>: @unchecked Sendable {
        var result: Result<Value, RaftLogError>?
    }

    /// The offsets of a host's batches from the first one on.
    func offsets(_ cluster: HostCluster, _ host: HostCluster.Host) throws -> [Int64] {
        let replica = try #require(cluster.replica(host))
        let end = cluster.hosts.compactMap { cluster.replica($0)?.highWatermark }.max()
        #expect(cluster.run { replica.highWatermark == end })
        var (offsets, next): ([Int64], Offset) = ([], replica.log.logStartOffset)
        while next < replica.highWatermark {
            let box = Answer<ByteBuffer>()
            host.manager?.directory.readBatches(
                1001,
                from: next,
                below: replica.highWatermark,
                maxBytes: 1
            ) { box.result = $0 }
            cluster.settle()
            let bytes = Array(try #require(box.result).get().readableBytesView)
            let header = try #require(RecordBatchHeader(bytes))
            if header.recordCount > 0 { offsets.append(header.baseOffset.rawValue) }
            next = header.lastOffset + 1
        }
        return offsets
    }

    func join(_ cluster: HostCluster, _ leader: HostCluster.Host) throws -> HostCluster.Host {
        let newcomer = cluster.hosts[3]
        cluster.startReplica(on: newcomer, members: cluster.hosts, join: true)
        let change = ConfChange(changes: [.init(.addLearnerNode, newcomer.node)])
        try #require(cluster.replica(leader)).proposeConfChange(change) { _ in }
        return newcomer
    }

    func hasAll(
        _ cluster: HostCluster,
        _ newcomer: HostCluster.Host,
        of leader: HostCluster.Host,
        ticks: Int = 200
    ) -> Bool {
        cluster.run(ticks: ticks) {
            guard let replica = cluster.replica(leader) else { return false }
            return replica.progress(of: newcomer.node)?.match == replica.commit
        }
    }

    private static let left = Array(stride(from: 0 as Int64, to: 40, by: 3))

    @Test func `whoever joins gets the records that are left, piece by piece`() throws {
        let (cluster, leader) = try started()
        // Even while snapshots for another daemon hold all places.
        leader.manager?.snapshotsUnderWay += RaftHostOptions().snapshotsMax
        #expect(try offsets(cluster, leader) == Self.left)
        let newcomer = try join(cluster, leader)
        #expect(hasAll(cluster, newcomer, of: leader))
        #expect(newcomer.machines[1001]?.restored ?? 0 > 0)
        #expect(try offsets(cluster, newcomer) == Self.left)
        // Its next cleaning learns of nothing that the leader's has learnt of.
        #expect(cluster.replica(newcomer)?.log.learntEndOffset == 40)
        try addSegment(cluster, leader)
        #expect(hasAll(cluster, newcomer, of: leader))
        #expect(try offsets(cluster, newcomer) == Self.left + Array(40..<50))
        cluster.kill(newcomer, .everythingUnsynced)
        try cluster.start(newcomer)
        #expect(hasAll(cluster, newcomer, of: leader))
        #expect(try offsets(cluster, newcomer) == Self.left + Array(40..<50))
        // It can clean them by itself, and the others theirs.
        for host in cluster.hosts { #expect(try clean(cluster, host) != nil) }
        let all = try offsets(cluster, leader)
        for host in cluster.hosts { #expect(try offsets(cluster, host) == all) }
        #expect(cluster.hosts.allSatisfy { $0.failure == nil })
    }

    @Test func `records that are forgotten while older files are being removed go, too`() throws {
        let (cluster, leader) = try started(isCleaned: false)
        let replica = try #require(cluster.replica(leader))
        let machine = try #require(leader.machines[1001])
        for offset in [10, 30] as [Offset] {
            machine.firstOffset = offset
            replica.forgetRecords()
        }
        cluster.settle()
        #expect(replica.log.entriesStartOffset == 30)
    }

    @Test func `an idle leader keeps none of the old entries that it has read for others`() throws {
        let (cluster, leader) = try started(isCleaned: false)
        let log = try #require(cluster.replica(leader)).log
        func keptCount() -> Int {
            (1...log.lastIndex.rawValue).map { LogIndex($0) }.count { index in
                !log.isInMemory(index) && (try? log.entry(at: index)) != nil
            }
        }
        #expect(!log.isInMemory(20))
        let newcomer = try join(cluster, leader)
        #expect(hasAll(cluster, newcomer, of: leader))
        // A message has room for two entries at most: only those of the last one may be left.
        #expect(keptCount() <= 2)
        _ = cluster.run(ticks: 30) { false }
        #expect(keptCount() == 0)
    }

    @Test func `pieces that got lost are asked for again, and the log stays until then`() throws {
        let (cluster, leader) = try started()
        var count = 0
        // Some questions and some answers of this kind.
        cluster.loses = { message in
            guard message.context == 0x4241_5345 else { return false }
            count += 1
            return [2, 3, 6].contains(count % 7)
        }
        let newcomer = try join(cluster, leader)
        #expect(cluster.run { count > 3 })
        try addSegment(cluster, leader)
        #expect(try clean(cluster, leader) == nil)
        #expect(hasAll(cluster, newcomer, of: leader, ticks: 2_000))
        #expect(try offsets(cluster, newcomer) == Self.left + Array(40..<50))
        #expect(cluster.run { cluster.replica(leader)?.log.isBeginningHeld == false })
        #expect(try clean(cluster, leader) != nil)
    }

    @Test func `a copy that waits long for the budget goes on where it was`() throws {
        let (cluster, leader) = try started(catchUpBytesPerTick: 100)
        let newcomer = try join(cluster, leader)
        let replica = try #require(cluster.replica(newcomer))
        #expect(cluster.run { replica.baseFetch?.mark != nil })
        let fetch = try #require(replica.baseFetch)
        cluster.appends = []
        // Others have used up the budget of 45 seconds.
        leader.manager?.catchUps.spend(450 * 100)
        _ = cluster.run(ticks: 400) { false }
        #expect(replica.baseFetch === fetch)
        #expect(!cluster.appends.contains { $0.message.type == .snapshot })
        #expect(hasAll(cluster, newcomer, of: leader))
        #expect(try offsets(cluster, newcomer) == Self.left)
    }

    @Test func `a process that ends in between begins anew`() throws {
        let (cluster, leader) = try started()
        var count = 0
        cluster.loses = { message in
            if message.context == 0x4241_5345 { count += 1 }
            return count > 6 && message.context == 0x4241_5345
        }
        let newcomer = try join(cluster, leader)
        #expect(cluster.run { count > 6 })
        #expect(newcomer.machines[1001]?.restored == 0)
        cluster.kill(newcomer, .everythingUnsynced)
        cluster.loses = { _ in false }
        try cluster.start(newcomer)
        #expect(hasAll(cluster, newcomer, of: leader, ticks: 1_000))
        #expect(try offsets(cluster, newcomer) == Self.left)
    }

    @Test func `copies leave something of the budget to replicas that lag`() throws {
        let (cluster, leader) = try started(catchUpBytesPerTick: 100)
        let replica = try #require(cluster.replica(leader))
        let followers = cluster.hosts.prefix(3).filter { $0 !== leader }
        cluster.kill(followers[0])
        for _ in 0..<4 { try addSegment(cluster, leader) }
        try cluster.start(followers[0])
        // Somebody asks for the records before the log, again and again.
        var question = Message(
            type: .appendResponse,
            to: leader.node,
            from: followers[1].node,
            term: 1
        )
        question.rejectHint = 40
        question.commit = replica.log.firstIndex - 1
        question.reject = true
        question.context = 0x4241_5345
        let received = ReceivedMessage(group: 1001, message: question, chain: nil)
        let isThere = cluster.run(ticks: 400) {
            leader.manager?.receive([received])
            return replica.progress(of: followers[0].node)?.match == replica.commit
        }
        #expect(isThere)
        let answers = cluster.appends.filter { $0.message.context == question.context }
        #expect(answers.count > 5)
    }

    @Test(arguments: [true, false])
    func `damage is found though no entry follows the records`(isWanted: Bool) throws {
        let (cluster, leader) = try started()
        let replica = try #require(cluster.replica(leader))
        #expect(replica.log.firstIndex == replica.commit + 1)
        let path = try #require(
            leader.files.paths.first { $0.contains(".base/") && $0.hasSuffix("log") }
        )
        leader.files.flipBit(of: path, at: 700)
        leader.manager?.startScrubbing(every: isWanted ? .zero : .seconds(10))
        if isWanted { leader.manager?.scrub(1001) }
        let isFound = cluster.run(ticks: 300) {
            leader.registry.value(.scrubFindings, ["result": "damaged"]) ?? 0 > 0
        }
        #expect(isFound)
        #expect(cluster.run(ticks: 500) { !replica.lacksEntries })
        // The others have not cleaned theirs.
        #expect(try offsets(cluster, leader) == Array(0..<40))
    }

    @Test func `damaged records come from replicas that have cleaned further`() throws {
        let (cluster, leader) = try started()
        let path = try #require(
            leader.files.paths.first { $0.contains(".base/") && $0.hasSuffix("log") }
        )
        try leader.files.remove(path)
        try addSegment(cluster, leader)
        // The batch with which the damaged ones end is gone there.
        for host in cluster.hosts.prefix(3) where host !== leader {
            #expect(try clean(cluster, host, leavingEvery: 4) != nil)
        }
        cluster.kill(leader)
        try cluster.start(leader)
        let replica = try #require(cluster.replica(leader))
        #expect(replica.lacksEntries)
        #expect(cluster.run(ticks: 500) { !replica.lacksEntries })
        let left = Array(stride(from: 0 as Int64, to: 40, by: 4))
        #expect(try offsets(cluster, leader) == left + Array(40..<50))
    }

    @Test func `what the state relies on being cleaned away does not come back`() throws {
        let (cluster, leader) = try started()
        #expect(cluster.replica(leader)?.cleanedEndOffset == 40)
        let path = try #require(
            leader.files.paths.first { $0.contains(".base/") && $0.hasSuffix("log") }
        )
        try leader.files.remove(path)
        cluster.kill(leader)
        try cluster.start(leader)
        leader.machines[1001]?.cleanedEndNeeded = 20
        let replica = try #require(cluster.replica(leader))
        #expect(!cluster.run(ticks: 500) { !replica.lacksEntries })
        #expect(leader.log.texts.count { $0.contains("before offset 20 could come back") } == 1)
        for host in cluster.hosts.prefix(3) where host !== leader {
            #expect(try clean(cluster, host) != nil)
        }
        #expect(cluster.run(ticks: 1_000) { !replica.lacksEntries })
        #expect(try offsets(cluster, leader) == Self.left)
    }

    @Test(arguments: [true, false])
    func `damaged records come from another replica`(isFileThere: Bool) throws {
        let (cluster, leader) = try started()
        let path = try #require(
            leader.files.paths.first { $0.contains(".base/") && $0.hasSuffix("log") }
        )
        if isFileThere {
            leader.files.flipBit(of: path, at: 700)
        } else {
            try leader.files.remove(path)
        }
        cluster.kill(leader)
        try cluster.start(leader)
        let replica = try #require(cluster.replica(leader))
        if isFileThere {
            // Nobody knows before it is read.
            #expect(throws: RaftLogError.self) { try offsets(cluster, leader) }
            let damage = Answer<ByteBuffer>()
            leader.manager?.directory.readBatches(1001, from: 1, below: 9, maxBytes: 999) {
                damage.result = $0
            }
            cluster.settle()
            if case .failure(let error)? = damage.result { replica.readFailed(error) }
        }
        #expect(replica.lacksEntries)
        #expect(cluster.run(ticks: 500) { !replica.lacksEntries })
        // The others have not cleaned theirs.
        #expect(try offsets(cluster, leader) == Array(0..<40))
        cluster.kill(leader, .everythingUnsynced)
        try cluster.start(leader)
        #expect(try offsets(cluster, leader) == Array(0..<40))
        #expect(cluster.replica(leader)?.lacksEntries == false)
    }

    /// One of them may have cleaned its log further than the others.
    @Test(arguments: [false, true])
    func `records that are damaged in different places on all replicas are whole again`(
        isAhead: Bool
    ) throws {
        let (cluster, leader) = try started()
        let hosts = cluster.hosts.prefix(3)
        let last = cluster.replica(leader)?.applied
        #expect(cluster.run { hosts.allSatisfy { cluster.replica($0)?.applied == last } })
        for host in hosts where host !== leader { #expect(try clean(cluster, host) != nil) }
        if isAhead {
            try addSegment(cluster, leader)
            #expect(try clean(cluster, leader) != nil)
        }
        for (number, host) in hosts.enumerated() {
            let path = try #require(
                host.files.paths.first { $0.contains(".base/") && $0.hasSuffix("log") }
            )
            // A batch has less than a hundred bytes.
            #expect(host.files.flipBit(of: path, at: (100 + 300 * number) * 8))
            for offset in Self.left {
                let answer = Answer<ByteBuffer>()
                host.manager?.directory.readBatches(
                    1001,
                    from: Offset(offset),
                    below: 40,
                    maxBytes: 1
                ) { answer.result = $0 }
                cluster.settle()
                if case .failure(let error)? = answer.result {
                    cluster.replica(host)?.readFailed(error)
                }
            }
            #expect(cluster.replica(host)?.lacksEntries == true)
        }
        #expect(cluster.run(ticks: 1_000) { hosts.allSatisfy { isWhole(cluster, $0) } })
        let left = Self.left + (isAhead ? Array(40..<50) : [])
        for host in hosts {
            #expect(try offsets(cluster, host) == left)
            cluster.kill(host, .everythingUnsynced)
            try cluster.start(host)
        }
        for host in hosts { #expect(try offsets(cluster, host) == left) }
    }

    private func isWhole(_ cluster: HostCluster, _ host: HostCluster.Host) -> Bool {
        cluster.replica(host).map { !$0.lacksEntries && !$0.isSuspect } ?? false
    }

    @Test(arguments: [2, 3], [true, false])
    func `a damaged entry that all others have cleaned away comes with what they have left`(
        voters: Int,
        leads: Bool
    ) throws {
        let (cluster, leader) = try started(voters: voters, isCleaned: false)
        let hosts = cluster.hosts.prefix(voters)
        let damaged = try #require(hosts.first { ($0 === leader) == leads })
        for host in hosts where host !== damaged { #expect(try clean(cluster, host) != nil) }
        #expect(try damage(cluster, damaged))
        #expect(cluster.run(ticks: 300) { isWhole(cluster, damaged) })
        // Its log begins behind the segment that held it.
        let left = [0, 3, 6, 9] + Array(10..<40 as Range<Int64>)
        #expect(try offsets(cluster, damaged) == left)
        cluster.kill(damaged, .everythingUnsynced)
        try cluster.start(damaged)
        #expect(try offsets(cluster, damaged) == left)
        #expect(isWhole(cluster, damaged))
    }

    @Test(arguments: [true, false])
    func `two that lack the same entry take what the third has left`(thirdLeads: Bool) throws {
        let (cluster, leader) = try started(isCleaned: false)
        let hosts = cluster.hosts.prefix(3)
        let third = try #require(hosts.first { ($0 === leader) == thirdLeads })
        #expect(try clean(cluster, third) != nil)
        let damaged = hosts.filter { $0 !== third }
        for host in damaged { #expect(try damage(cluster, host)) }
        #expect(cluster.run(ticks: 600) { damaged.allSatisfy { isWhole(cluster, $0) } })
        let left = [0, 3, 6, 9] + Array(10..<40 as Range<Int64>)
        for host in damaged { #expect(try offsets(cluster, host) == left) }
    }

    @Test func `a repair waits while the state machine needs an entry that would go`() throws {
        let (cluster, leader) = try started(isCleaned: false)
        let hosts = cluster.hosts.prefix(3)
        let damaged = try #require(hosts.first { $0 !== leader })
        for host in hosts where host !== damaged { #expect(try clean(cluster, host) != nil) }
        // It lies behind the damage, in the same segment.
        damaged.machines[1001]?.firstNeededEntry = 9
        #expect(try damage(cluster, damaged))
        #expect(!cluster.run(ticks: 300) { cluster.replica(damaged)?.log.firstIndex ?? 10 > 9 })
        damaged.machines[1001]?.firstNeededEntry = nil
        #expect(cluster.run(ticks: 600) { isWhole(cluster, damaged) })
    }

    /// Spoils a host's second batch, and lets it be read; the answer is whether that was noticed.
    private func damage(_ cluster: HostCluster, _ host: HostCluster.Host) throws -> Bool {
        let path = try #require(
            host.files.paths.first { $0.hasSuffix(".log") && $0.contains("/partitions/") }
        )
        #expect(host.files.flipBit(of: path, at: 140 * 8))
        let answer = Answer<ByteBuffer>()
        host.manager?.directory.readBatches(1001, from: 1, below: 2, maxBytes: 1) {
            answer.result = $0
        }
        cluster.settle()
        let replica = try #require(cluster.replica(host))
        if case .failure(let error)? = answer.result { replica.readFailed(error) }
        return replica.isDamaged
    }

    @Test func `a damaged entry is asked for as long as anybody may have it`() throws {
        let (cluster, leader) = try started()
        let others = cluster.hosts.prefix(3).filter { $0 !== leader }
        let (damaged, last) = (others[0], others[1])
        let replica = try #require(cluster.replica(damaged))
        // The only one that has the entry does not answer for a while.
        cluster.kill(last)
        #expect(try damage(cluster, damaged))
        #expect(!cluster.run(ticks: 300) { replica.isSuspect || !replica.isDamaged })
        try cluster.start(last)
        #expect(cluster.run(ticks: 300) { !replica.isDamaged })
        #expect(try offsets(cluster, damaged) == Array(0..<40))
        #expect(try clean(cluster, last) != nil)
        #expect(try damage(cluster, damaged))
        #expect(cluster.run(ticks: 300) { isWhole(cluster, damaged) })
        #expect(try offsets(cluster, damaged) == [0, 3, 6, 9] + Array(10..<40))
    }
}
