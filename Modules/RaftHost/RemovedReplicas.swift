public import Model
import NIOCore
import Raft

/// How a replica hears from another daemon that it was removed while it was away.
///
/// Copies that a recovery has given up are a majority by themselves. Without controllers nobody
/// else tells them, and they would acknowledge records that are deleted with them.
///
/// The daemon is asked, and answers, under a node id that no replica has. So a release that does
/// not know these messages drops them. They never tell a term.
enum RemovalMessage {
    /// `GONE` in the letters' codes.
    private static let context: UInt64 = 0x474f_4e45

    /// Whether a message is not for the core.
    static func isOne(_ message: Message) -> Bool {
        message.context == context && message.type == .heartbeatResponse
            && (isQuestion(message) || message.from == daemon(of: message.from))
    }

    /// Whether such a message asks; otherwise it says that its receiver was removed.
    static func isQuestion(_ message: Message) -> Bool { message.to == daemon(of: message.to) }

    /// Asks the daemon of a member; only a replica that was removed gets an answer.
    static func question(from node: NodeID, to member: NodeID) -> Message {
        make(from: node, to: daemon(of: member))
    }

    /// Tells the sender of a message that it was removed.
    ///
    /// - Parameter version: of the metadata that say so; 0.10.6 neither sends nor reads it.
    static func answer(to message: Message, at version: MetadataVersion) -> Message {
        var answer = make(from: daemon(of: message.to), to: message.from)
        answer.index = LogIndex(version.rawValue)
        return answer
    }

    private static func make(from: NodeID, to: NodeID) -> Message {
        Message(type: .heartbeatResponse, to: to, from: from, term: 1, context: context)
    }

    private static func daemon(of node: NodeID) -> NodeID {
        NodeID(owner: node.owner, incarnation: .max)
    }
}

/// Knows which replicas were removed for ever, and stops such replicas here.
///
/// - Thread: the event loop of the groups.
public protocol RemovalKeeper: AnyObject {
    /// The version of the metadata from which it knows that.
    var metadataVersion: MetadataVersion { get }

    /// Whether it is certain that a node will never be a member of its group again.
    func wasRemoved(_ node: NodeID, from group: RaftGroupID) -> Bool

    /// Stops the replica of a group here: another daemon knows that it was removed.
    ///
    /// - Parameter version: of that daemon's metadata; nil if it does not tell.
    func stopRemovedReplica(
        of group: RaftGroupID,
        toldBy owner: Int32,
        at version: MetadataVersion?
    )
}

extension RaftManager {
    /// Has each replica ask the daemons of the other members whether it was removed.
    ///
    /// Nothing waits for the answers. After a start they usually come before the first election.
    public func askForRemovals() {
        eventLoop.preconditionInEventLoop()
        for replica in table.replicas where !replica.isSuspect {
            for member in replica.members where member.owner != replica.nodeID.owner {
                let question = RemovalMessage.question(from: replica.nodeID, to: member)
                sender?.send(replica.id, question, chain: nil, on: .live)
                scheduleFlush()
            }
        }
    }

    /// Takes such a question, or its answer.
    func receiveRemoval(_ received: ReceivedMessage) {
        let message = received.message
        if RemovalMessage.isQuestion(message) {
            answerIfRemoved(message, of: received.group)
        } else if table[received.group]?.nodeID == message.to {
            removals?.stopRemovedReplica(
                of: received.group,
                toldBy: message.from.owner,
                at: message.index == 0 ? nil : MetadataVersion(message.index.rawValue)
            )
        }
    }

    /// Drops a message that no replica here takes.
    ///
    /// Candidates and leaders repeat theirs, so they hear of their removal even if answers get
    /// lost.
    func drop(_ message: Message, of group: RaftGroupID) {
        guard message.type == .preVote || message.type == .heartbeat else { return }
        answerIfRemoved(message, of: group)
    }

    private func answerIfRemoved(_ message: Message, of group: RaftGroupID) {
        guard let removals, removals.wasRemoved(message.from, from: group) else { return }
        let answer = RemovalMessage.answer(to: message, at: removals.metadataVersion)
        sender?.send(group, answer, chain: nil, on: .live)
        scheduleFlush()
    }
}
