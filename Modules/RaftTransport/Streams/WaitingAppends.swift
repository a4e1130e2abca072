import Model
import Raft

/// The last append with entries that each group has put into the long queue of one stream.
///
/// A leader that probes a replica sends the same entries again after each heartbeat, until they are
/// answered. Over a slow link these repeats would come faster than they leave, and nothing else
/// would get through.
struct WaitingAppends {
    private struct Append {
        let to: NodeID
        let term: Term
        /// The entry before its first one.
        let index: LogIndex
        /// How many bytes of the stream have arrived when it has arrived.
        let end: Int
    }

    private var lastOfGroups: [RaftGroupID: Append] = [:]

    /// Whether there is nothing to compare a message with.
    var isEmpty: Bool { lastOfGroups.isEmpty }

    /// Remembers a message that was queued, up to the stream's byte `end`.
    mutating func note(_ message: Message, of group: RaftGroupID, end: Int) {
        if message.type == .snapshot {
            // What was rejected before a snapshot may be accepted after it.
            lastOfGroups[group] = nil
        } else if message.type == .append, !message.entries.isEmpty {
            lastOfGroups[group] =
                Append(to: message.to, term: message.term, index: message.index, end: end)
        }
    }

    /// Whether a message begins with the same entry as its group's last append, which still waits.
    ///
    /// The answer to that one tells the leader what it wants to know.
    /// - Parameter arrivedBytes: how many bytes of the stream have reached the peer.
    func isRepeat(_ message: Message, of group: RaftGroupID, arrivedBytes: () -> Int) -> Bool {
        guard message.type == .append, !message.entries.isEmpty, let last = lastOfGroups[group],
            last.index == message.index, last.term == message.term, last.to == message.to
        else { return false }
        return last.end > arrivedBytes()
    }

    /// Forgets all; call it when the queue is empty or lost.
    mutating func removeAll() { lastOfGroups = [:] }
}
