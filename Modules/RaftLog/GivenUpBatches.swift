public import Model
import Synchronization

/// Batches that could not be read when they had to move to another segment.
///
/// No reader has met that damage, so it is kept here until the group's event loop asks for it.
///
/// - Thread: any.
final class GivenUpBatches: Sendable {
    private let indexes = Mutex<[RaftGroupID: [LogIndex]]>([:])

    func add(_ index: LogIndex, of group: RaftGroupID) {
        indexes.withLock { $0[group, default: []].append(index) }
    }

    /// Takes those of some groups.
    func take(where isWanted: (RaftGroupID) -> Bool) -> [RaftGroupID: [LogIndex]] {
        let groups = indexes.withLock { Array($0.keys) }
        var taken: [RaftGroupID: [LogIndex]] = [:]
        for group in groups where isWanted(group) {
            taken[group] = indexes.withLock { $0.removeValue(forKey: group) }
        }
        return taken
    }
}

extension LogDirectory {
    /// The entries of a shard's groups whose batches the writer has given up since the last call.
    ///
    /// Other entries may have replaced them meanwhile: a read tells.
    public func takeGivenUp(ofShard shard: Int) -> [RaftGroupID: [LogIndex]] {
        writer.segments.givenUp.take { shards.shard(of: $0) == shard }
    }
}
