import Disk
import LogCapture
import Model
import Raft
import RaftLog
import Testing

@testable import RaftHost

/// What matters when the records before the logs of many groups are damaged together.
extension CleanedLogTests {
    /// Starts a host again without the records before its log.
    private func loseBase(of host: HostCluster.Host, _ cluster: HostCluster) throws -> Replica {
        let path = try #require(
            host.files.paths.first { $0.contains(".base/") && $0.hasSuffix("log") }
        )
        try host.files.remove(path)
        cluster.kill(host)
        try cluster.start(host)
        return try #require(cluster.replica(host))
    }

    @Test func `a new copy whose records find no room says so until it has them`() throws {
        let (cluster, leader) = try started()
        cluster.loses = { BaseMessage.isOne($0) }
        let newcomer = try join(cluster, leader)
        let replica = try #require(cluster.replica(newcomer))
        try #require(cluster.run { replica.baseFetch?.copy != nil })
        #expect(!replica.lacksRoomForCleanedRecords)
        // Less than 5 % are free, but the disk is not full.
        newcomer.files.setCapacity(newcomer.files.usedBytes * 104 / 100)
        cluster.loses = { _ in false }
        #expect(cluster.run { replica.lacksRoomForCleanedRecords })
        newcomer.files.setCapacity(nil)
        #expect(hasAll(cluster, newcomer, of: leader, ticks: 2_000))
        #expect(cluster.run { !replica.lacksRoomForCleanedRecords })
        #expect(try offsets(cluster, newcomer) == offsets(cluster, leader))
    }

    @Test func `who was asked in vain for damaged records is not asked next`() throws {
        let (cluster, leader) = try started()
        cluster.loses = { BaseMessage.isOne($0) }
        let replica = try loseBase(of: leader, cluster)
        var sources: [NodeID] = []
        for _ in 0..<5 {
            try #require(cluster.run { replica.baseFetch != nil })
            let fetch = try #require(replica.baseFetch)
            #expect(fetch.source != sources.last)
            try #require(cluster.run(ticks: 400) { replica.baseFetch == nil })
            sources.append(fetch.source)
        }
    }

    @Test func `a repair waits for its turn while the source sends to other groups`() throws {
        let (cluster, leader) = try started()
        var answers = 0
        cluster.loses = { message in
            guard BaseMessage.isOne(message), message.type == .append else { return false }
            answers += 1
            return answers > 1
        }
        let replica = try loseBase(of: leader, cluster)
        try #require(cluster.run { answers > 1 })
        let (fetch, manager) = (try #require(replica.baseFetch), replica.manager)
        try #require(!manager.lastPieces.isEmpty)
        for _ in 0..<5 {
            for host in cluster.hosts { manager.lastPieces[host.owner] = manager.ticks }
            _ = cluster.run(ticks: 100) { false }
        }
        #expect(replica.baseFetch === fetch)
        #expect(cluster.run(ticks: 300) { replica.baseFetch !== fetch })
    }

    @Test func `a question for records that are not on disk yet is no error`() throws {
        let (cluster, host) = try started()
        let source = try #require(cluster.replica(host))
        let other = try #require(cluster.hosts.first { $0 !== host })
        let asker = try #require(cluster.replica(other))
        let fetch = BaseFetch(nil, from: source.nodeID)
        fetch.next = 500
        let question = BaseMessage.question(fetch, below: 1_000, beginning: 0, from: asker)
        // As after a snapshot whose write has not returned.
        source.highWatermark = 1_000
        source.manager.receive([ReceivedMessage(group: 1001, message: question, chain: nil)])
        cluster.settle()
        #expect(!host.log.texts.contains { $0.contains("cannot read its log") })
    }

    @Test func `a busy source that asks for the same records is not waited for`() throws {
        let (cluster, leader) = try started()
        cluster.loses = { BaseMessage.isOne($0) }
        let replica = try loseBase(of: leader, cluster)
        try #require(cluster.run { replica.baseFetch?.copy != nil })
        let (fetch, manager) = (try #require(replica.baseFetch), replica.manager)
        let host = try #require(cluster.hosts.first { $0.node == fetch.source })
        let source = try #require(cluster.replica(host))
        let wanted = BaseFetch(nil, from: replica.nodeID)
        let question = BaseMessage.question(wanted, below: 40, beginning: 0, from: source)
        for _ in 0..<8 {
            manager.lastPieces[host.owner] = manager.ticks
            manager.receive([ReceivedMessage(group: 1001, message: question, chain: nil)])
            _ = cluster.run(ticks: 50) { false }
        }
        #expect(replica.baseFetch !== fetch)
    }

    @Test(arguments: [2, 3])
    func `no record is lost if all copies lack their rows`(voters: Int) throws {
        let (cluster, leader) = try started(voters: voters)
        let hosts = cluster.hosts.prefix(voters)
        for host in hosts where host !== leader { #expect(try clean(cluster, host) != nil) }
        for host in hosts {
            let path = try #require(
                host.files.paths.first { $0.contains(".base/") && $0.hasSuffix("entries") }
            )
            try host.files.remove(path)
            cluster.kill(host)
        }
        for host in hosts { try cluster.start(host) }
        #expect(cluster.run { hosts.allSatisfy { cluster.replica($0)?.highWatermark == 40 } })
        let left = Array(stride(from: 0 as Int64, to: 40, by: 3))
        for host in hosts {
            #expect(cluster.replica(host)?.lacksEntries == false)
            #expect(try offsets(cluster, host) == left)
        }
    }

    @Test func `the end of a repair does not end a fetch that has begun meanwhile`() throws {
        let (cluster, leader) = try started()
        let replica = try loseBase(of: leader, cluster)
        cluster.loses = { _ in
            if replica.baseFetch?.copy != nil { leader.isDiskStuck = true }
            return false
        }
        try #require(cluster.run(ticks: 500) { replica.baseFetch?.isWhole == true })
        // As when a snapshot arrives.
        let next = BaseFetch(nil, from: replica.nodeID)
        replica.baseFetch = next
        cluster.loses = { _ in false }
        leader.isDiskStuck = false
        cluster.settle()
        #expect(!replica.isBaseDamaged)
        #expect(replica.baseFetch === next)
    }
}
