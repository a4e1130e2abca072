import Disk
import Model
import Raft
import RaftHost
import RaftLog
import Testing

/// What is left of damaged entries is used by a copy that is left alone, as it is by a start.
extension DamagedReplicaTests {
    private static let noteBytes = [UInt8](repeating: 0x6e, count: 40)

    /// Three stopped hosts with a note between batches, which is damaged in the last host.
    private func clusterWithDamagedNote() throws -> (HostCluster, HostCluster.Host) {
        let cluster = HostCluster()
        (cluster.keepsRecords, cluster.toleratesLoss) = (true, true)
        try cluster.startGroup()
        let leader = try #require(cluster.waitForLeader())
        try produce(5, cluster, leader)
        let replica = try #require(cluster.replica(leader))
        let failure: ProposalOutcome? = replica.append(.note(Self.noteBytes))
        if failure != nil { Issue.record("the note is refused") }
        try produce(5, cluster, leader)
        let last = cluster.hosts[2]
        #expect(cluster.run { last.machines[1001]?.applied.last?.index == replica.log.lastIndex })
        try killAll(cluster)
        let path = try #require(
            last.files.paths.first { $0.hasSuffix(".side") && !$0.contains("/wal/") }
        )
        let bytes: [UInt8] = try #require(last.files.contents(of: path))
        let place: Range<Int> = try #require(bytes.firstRange(of: Self.noteBytes))
        try damage(last, ".side", at: place.lowerBound + 20, count: 1)
        return (cluster, last)
    }

    @Test func `whoever is left alone gets what is left of a damaged note`() throws {
        let (cluster, last) = try clusterWithDamagedNote()
        try cluster.start(last)
        let replica = try #require(cluster.replica(last))
        let machine = try #require(last.machines[1001])
        #expect(!cluster.run(ticks: 50) { replica.leadership.isLeader })
        #expect(machine.remains.isEmpty, "others may have the note")
        try last.manager?.continueAlone(1001, after: replica.term)
        #expect(cluster.run { replica.leadership.isConfirmed })
        var expected: [UInt8] = Self.noteBytes
        expected[20] = 0xee
        let ends: [[UInt8]] = machine.remains.map { Array($0.suffix(40)) }
        #expect(ends == [expected])
        let areCommands: [Bool] = machine.lostRows.map { $0.isCommand }
        #expect(areCommands == [true])
    }

    @Test func `a damaged note that is known from before is named with its own file`() throws {
        let (cluster, last) = try clusterWithDamagedNote()
        try cluster.start(last)
        let replica = try #require(cluster.replica(last))
        try last.manager?.continueAlone(1001, after: replica.term)
        let isNamed = cluster.run {
            let known: [DamagedEntry] = replica.directory.knownDamage(of: replica.log)
            return known.contains { $0.reason.hasSuffix("before") && $0.path.hasSuffix(".side") }
        }
        #expect(isNamed)
    }

    @Test func `whoever is left alone gets the row of a damaged batch`() throws {
        let (cluster, _) = try cluster(10)
        cluster.toleratesLoss = true
        try killAll(cluster)
        let last = cluster.hosts[2]
        try damage(last, ".log", at: 2500, count: 10)
        try cluster.start(last)
        let replica = try #require(cluster.replica(last))
        try last.manager?.continueAlone(1001, after: replica.term)
        #expect(cluster.run { replica.leadership.isConfirmed })
        let machine = try #require(last.machines[1001])
        // The note before a batch counts only if the state machine learns that it was a batch.
        let areKnown: [Bool] = machine.lostRows.map { $0.isBatch && !$0.flags.contains(.lost) }
        #expect(areKnown == [true])
        #expect(machine.remains.isEmpty)
    }
}
