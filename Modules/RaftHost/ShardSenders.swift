import Model
import NIOCore
import Raft
import Telemetry

/// The way of the first shard's manager to the transport, which is on the same event loop.
final class LocalShardSender: RaftSender {
    private let router: ShardRouter

    init(_ router: ShardRouter) { self.router = router }

    func send(_ group: RaftGroupID, _ message: Message, chain: UInt64?, on lane: RaftLane) {
        router.transport.send(group, message, chain: chain, on: lane)
    }

    func takesCatchUp(to owner: Int32) -> Bool { router.transport.takesCatchUp(to: owner) }

    func send(_ round: HeartbeatRound, to owner: Int32) { router.transport.send(round, to: owner) }

    func send(_ answers: HeartbeatAnswers, to owner: Int32) {
        router.send(answers, to: owner, from: 0)
    }

    func tellPeers(isDiskFull: Bool) { router.transport.tellPeers(isDiskFull: isDiskFull) }

    func traffic() -> [Int32: PeerTraffic] { router.transport.traffic() }

    func flush() { router.transport.flush() }
}

/// The way of another shard's manager to the transport: what is sent in one turn leaves together.
///
/// - Thread: the manager's event loop.
final class RemoteShardSender: RaftSender {
    private let router: NIOLoopBound<ShardRouter>
    private let channel: ShardChannel
    private var items: [ShardChannel.Outgoing] = []
    /// About how many bytes they have.
    private var bytes = 0

    init(_ router: NIOLoopBound<ShardRouter>, _ channel: ShardChannel) {
        (self.router, self.channel) = (router, channel)
    }

    func send(_ group: RaftGroupID, _ message: Message, chain: UInt64?, on lane: RaftLane) {
        guard add(.message(group, message, chain: chain, lane), message.heldBytes) else {
            guard message.type == .append || message.type == .snapshot else { return }
            // Not at once: the group that sends is in the middle of its own turn.
            return channel.deliver(.unreachable(group, message.to))
        }
    }

    func send(_ round: HeartbeatRound, to owner: Int32) {
        _ = add(.round(round, to: owner), round.heldBytes)
    }

    func send(_ answers: HeartbeatAnswers, to owner: Int32) {
        _ = add(.answers(answers, to: owner), answers.heldBytes)
    }

    /// Adds something to this turn, unless too much waits for the transport's event loop.
    private func add(_ item: ShardChannel.Outgoing, _ count: Int) -> Bool {
        guard channel.outgoing.bytes + bytes < ShardChannel.bytesMax else {
            channel.dropped.add()
            return false
        }
        items.append(item)
        bytes += count
        return true
    }

    /// Answers by what the transport has said last; if that was no, it is asked again.
    func takesCatchUp(to owner: Int32) -> Bool {
        guard channel.outgoing.bytes + bytes < ShardChannel.catchUpBytesMax else { return false }
        switch channel.lane(to: owner) {
        case .hasRoom: return true
        case .fullAndAsked: return false
        case .full:
            items.append(.question(about: owner))
            // Nothing else may be sent in this turn.
            flush()
            return false
        }
    }

    // The first shard's manager tells peers of the disk, which it looks at for all.

    func flush() {
        guard !items.isEmpty else { return }
        channel.leave(&items, bytes: bytes, for: router)
        bytes = 0
    }
}
