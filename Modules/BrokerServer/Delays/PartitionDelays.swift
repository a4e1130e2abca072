import KafkaProtocol
import Metadata
import Model
import RaftHost
import RaftLog

/// The messages that one replica holds back, and what it does about them while it leads.
///
/// Only partitions that have had such a message have one.
/// - Thread: the shard's event loop.
final class PartitionDelays {
    var held = HeldMessages()
    /// Writes the messages that are due; nil unless this replica is a confirmed leader.
    private(set) var leader: DelayLeader?
    /// How many bytes the partition had applied when this replica last moved messages.
    var bytesAtLastMove: UInt64 = 0
    private unowned let partition: Partition
    private let service: DelayService
    /// What the broker's limit knows of the messages here.
    private var counted = 0
    /// The weight of the messages that `leader` has proposed and that are not committed yet.
    private var proposedWeight = 0
    /// The oldest entry that was needed at the last look.
    private var needed: LogIndex?
    /// Whether messages were held since the last look; all of them may be gone by the next one.
    private var hasHeld = false

    init(_ partition: Partition, _ service: DelayService) {
        self.partition = partition
        self.service = service
        if !service.isStopped { service.partitions[partition.identity.group] = partition }
        leadershipChanged()
    }

    /// Counts the messages of a note before its commit: many more may arrive until then.
    func noteProposed(_ note: DelayNote) {
        guard leader != nil else { return }
        proposedWeight += HeldMessages.weight(addedBy: note)
        count()
    }

    /// Takes a committed note.
    func take(_ note: DelayNote, headBytes: Int, _ row: EntryRow) {
        if proposedWeight > 0 {
            // A note from before this leader was confirmed has not been counted.
            proposedWeight = max(0, proposedWeight - HeldMessages.weight(addedBy: note))
        }
        change(by: row.index) {
            $0.take(note, headBytes: headBytes, at: row.index, term: row.term, $1)
        }
    }

    /// Takes a committed batch.
    func takeBatch(_ row: EntryRow, checksum: @autoclosure () -> UInt32?) {
        guard held.awaitsBatch, let checksum = checksum() else { return }
        change(by: row.index) {
            $0.takeBatch(checksum: checksum, at: row.index, term: row.term, $1)
        }
    }

    /// Goes on from a saved state.
    func restore(_ saved: HeldMessages) { change(by: nil) { held, _ in held = saved } }

    private func change(
        by entry: LogIndex?,
        _ body: (inout HeldMessages, (HeldMessages.Change) -> Void) -> Void
    ) {
        var changes: [HeldMessages.Change] = []
        let isLed = leader != nil
        body(&held) { if isLed { changes.append($0) } }
        count()
        if held.weight > 0 { hasHeld = true }
        if let entry, !changes.isEmpty { leader?.take(changes, of: entry) }
    }

    /// Brings the broker's count up to date.
    private func count() {
        let weight = held.weight + proposedWeight
        service.count(weight - counted)
        counted = weight
    }

    /// Begins or ends the work of a leader.
    func leadershipChanged() {
        let leads = partition.isConfirmedLeader && !service.isStopped
        let term = leads ? partition.leadership.term : nil
        guard term != leader?.term else { return }
        // What the former term has proposed may never be committed.
        proposedWeight = 0
        count()
        leader?.end()
        leader = term.map { DelayLeader(partition, self, service, term: $0) }
        leader?.begin()
    }

    /// Learns that the replica has stopped.
    func stopped() {
        leader?.end()
        leader = nil
        service.count(-counted)
        service.partitions[partition.identity.group] = nil
    }

    /// Does the regular work; called ten times a second.
    func tick(_ ticks: UInt64) {
        leader?.tick(ticks)
        guard ticks % 10 == 0 else { return }
        let first = held.firstNeededEntry
        // Files may have stayed only for messages that have gone or moved since.
        if first != needed || (first == nil && hasHeld) { partition.forgetEntries() }
        (needed, hasHeld) = (first, false)
    }
}
