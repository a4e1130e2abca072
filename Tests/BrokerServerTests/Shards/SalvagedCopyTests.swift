import Disk
import InterBrokerProtocol
import Model
import RaftHost
import RaftLog
import Testing

@testable import BrokerServer

/// A broker starts with one of two copies, and the end of its write-ahead log is cut off.
@Suite struct SalvagedCopyTests {
    private func start() throws -> ManualBroker {
        let disk = MemoryFiles()
        let former = try ManualBroker(on: [disk])
        former.controller.register(2)
        former.controller.place("t", on: [1, 2])
        former.settle()
        let copy = disk.copy()
        former.close()
        copy.restart(after: .nothing)
        for path in copy.paths where path.hasSuffix(".wal") {
            // What is left are the header and the frame that has created the copy.
            guard let bytes = copy.contents(of: path), bytes.count > 4096, bytes[4096] != 0 else {
                continue
            }
            try copy.open(path, .write).truncate(to: 2 * 4096)
        }
        return try ManualBroker(on: [copy], cluster: former.controller.cluster)
    }

    @Test func `it leads after one order of a controller that knows such copies`() throws {
        let manual = try start()
        defer { manual.close() }
        let shard = manual.broker.shard
        let identity = try #require(shard.table.partition("t", 0)).identity
        var answers: [Result<RecoverReplicaResponse, Refusal>] = []
        var request = RecoverReplicaRequest(group: identity.group, node: identity.node)
        shard.recover(request) { answers.append($0) }
        #expect(answers.popLast() == .failure(.replicaDamaged))
        request.verifies = false
        shard.recover(request) { answers.append($0) }
        #expect(try answers.popLast()?.get().isVerified == false)
        #expect(shard.hostedReplicas().map(\.isSuspect) == [true])
        request.continueAfter = 200_000_000
        for _ in 0..<2 { shard.recover(request) { answers.append($0) } }
        manual.settle()
        #expect(answers.map { (try? $0.get()) != nil } == [false, true])
        let partition = try #require(shard.table.partition("t", 0))
        #expect(partition.isConfirmedLeader && partition.leadership.term > 200_000_000)
        #expect(shard.hostedReplicas().map(\.isSuspect) == [false])
    }
}
