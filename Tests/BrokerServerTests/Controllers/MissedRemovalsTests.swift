import InterBroker
import InterBrokerProtocol
import Metadata
import Model
import RaftHost
import RaftLog
import Testing

@testable import BrokerServer

/// A broker without controllers hears from another one that an only copy is to be deleted.
@Suite struct MissedRemovalsTests {
    /// Lets a real broker answer, at once.
    private final class Brokers: BrokerAccess {
        var informed: Broker?
        var change: (inout GetSettingsVersionResponse) -> Void = { _ in }
        /// How many answers have had a list.
        var lists = 0

        func ask<Request: InterBrokerRequest>(
            _ request: Request,
            of broker: InterBrokerTarget,
            completion: @escaping (Request.Response?) -> Void
        ) {
            guard let informed, let poll = request as? GetSettingsVersionRequest else {
                return completion(nil)
            }
            var answer = GetSettingsVersionHandler.answer(poll, of: 1, by: informed)
            if answer.removed != nil { lists += 1 }
            change(&answer)
            completion(answer as? Request.Response)
        }
    }

    private let others: Brokers
    private let cutOff: ManualBroker
    private let informed: ManualBroker
    private var shard: Shard { cutOff.broker.shard }

    init() throws {
        let others = Brokers()
        let cutOff = try ManualBroker(brokers: others)
        cutOff.controller.register(2)
        for name in ["gone", "kept"] { cutOff.createTopic(name) }
        cutOff.controller.standing = .unreachable
        let informed = try ManualBroker()
        // The same metadata, without a change of broker 1 and its directory.
        let known = cutOff.controller.cluster
        let whole = GetTopicMetadataResponse(version: known.version, full: true)
        let text = String(decoding: known.json, as: UTF8.self)
        informed.broker.apply(try MetadataUpdate(whole, snapshot: text))
        others.informed = informed.broker
        (self.others, self.cutOff, self.informed) = (others, cutOff, informed)
    }

    private func close() {
        cutOff.close()
        informed.close()
    }

    /// Tells only the other broker of a command.
    private func miss(_ command: MetadataCommand) throws {
        let from = informed.broker.metadata.version
        let text = String(decoding: command.json, as: UTF8.self)
        let push = MetadataChangedRequest(
            version: from + 1,
            fromVersion: from,
            commands: [VersionedCommand(version: from + 1, command: text)]
        )
        informed.broker.apply(try MetadataUpdate(push))
    }

    private func poll() {
        for _ in 0..<3 { cutOff.broker.pollSettings() }
        cutOff.settle()
    }

    @Test(arguments: [true, false])
    func `the copy stops, and keeps its data for the controllers`(isDeleted: Bool) throws {
        defer { close() }
        let identity = try #require(shard.table.partition("gone", 0)).identity
        poll()
        #expect(others.lists == 0 && shard.idleReplicas.isEmpty)

        let known = cutOff.controller.cluster
        let info = try #require(known.partition(identity.group)?.info)
        let origin = PartitionOrigin(offset: 5, term: 70)
        let emptying = PartitionEmptying(of: info, in: known, brokers: [2], origin: origin)
        try miss(isDeleted ? .deleteTopic(identity.topicID) : .emptyPartition(emptying))
        poll()
        #expect(others.lists == 1)
        #expect(shard.idleReplicas == [identity])
        #expect(shard.table.partition("gone", 0) == nil)
        #expect(shard.table.partition("kept", 0) != nil)
        #expect(shard.manager.holds(identity.group, identity.node))
    }

    @Test(arguments: 0..<3)
    func `older metadata, another topic or another replica stop nothing`(fault: Int) throws {
        defer { close() }
        let identity = try #require(shard.table.partition("gone", 0)).identity
        others.change = { answer in
            guard answer.removed != nil else { return }
            switch fault {
            case 0: answer.removed?.version = 1
            case 1: answer.removed?.replicas[0].topicID = TopicID(UniqueID(high: 1, low: 2))
            default: answer.removed?.replicas[0].node = NodeID(owner: 1, incarnation: 9)
            }
        }
        try miss(.deleteTopic(identity.topicID))
        poll()
        #expect(others.lists > 0 && shard.idleReplicas.isEmpty)
    }
}
