import Model
import Raft

/// The last append with entries that each group has put into the long queue of one stream.
///
/// A leader that probes a replica sends the same entries again after each heartbeat, until they are
/// answered. Over a slow link these repeats would come faster than they leave, and nothing else
/// would get through. Snapshots, and answers with what a replica has lost, are repeated likewise.
struct WaitingAppends {
    /// What a later message takes the place of.
    private struct Key: Hashable {
        let group: RaftGroupID
        /// Only the host's answers have one, and not Raft's own messages.
        let context: UInt64?
        /// Only for such answers, since a replica asks for several damaged entries at a time.
        let index: LogIndex?

        init(_ message: Message, of group: RaftGroupID) {
            (self.group, context) = (group, message.context)
            index = context == nil ? nil : message.index
        }
    }

    /// What a message has in common with its repeats.
    private struct Content: Equatable {
        let type: MessageType
        let to: NodeID
        let term: Term
        /// The entry before an append's first one, or the last one of a snapshot.
        let index: LogIndex

        /// Nil for a message that is too short to matter.
        init?(_ message: Message) {
            guard message.type == .snapshot || (message.type == .append && !message.entries.isEmpty)
            else { return nil }
            (type, to, term) = (message.type, message.to, message.term)
            index = message.snapshot?.metadata.index ?? message.index
        }
    }

    /// With each: how many bytes of the stream have arrived when it has arrived.
    private var last: [Key: (content: Content, end: Int)] = [:]

    /// Whether there is nothing to compare a message with.
    var isEmpty: Bool { last.isEmpty }

    /// Remembers a message that was queued, up to the stream's byte `end`.
    ///
    /// A snapshot takes the place of an append: what was rejected before it may be accepted now.
    mutating func note(_ message: Message, of group: RaftGroupID, end: Int) {
        guard let content = Content(message) else { return }
        last[Key(message, of: group)] = (content, end)
    }

    /// Whether a message begins with the same entry as the last one of its kind, which still waits.
    ///
    /// The answer to that one tells the leader what it wants to know.
    /// - Parameter arrivedBytes: how many bytes of the stream have reached the peer.
    func isRepeat(_ message: Message, of group: RaftGroupID, arrivedBytes: () -> Int) -> Bool {
        guard !isEmpty, let content = Content(message), let last = last[Key(message, of: group)],
            last.content == content
        else { return false }
        return last.end > arrivedBytes()
    }

    /// Forgets all; call it when the queue is empty or lost.
    mutating func removeAll() { last = [:] }
}
