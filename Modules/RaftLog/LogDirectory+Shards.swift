public import Model
import Synchronization

// The logs of groups are made on the event loops that they belong to: each has its own groups and
// its own tail cache, and all share the files and the threads that write and read them.
extension LogDirectory {
    /// The logs of the groups on disk that belong to a shard, in the order of their groups; blocks.
    ///
    /// To be called once, before the shard makes or deletes a group. Other shards may write
    /// already: they change no group of this one, and no file that its logs consist of goes before
    /// it writes itself.
    ///
    /// - Thread: the event loop that the logs will belong to.
    public func logs(ofShard shard: Int) throws(RaftLogError) -> [GroupLog] {
        let stores = writer.registry.withLock { registry in
            registry.values.filter { shards.shard(of: $0.identity.group) == shard }
        }
        var logs: [GroupLog] = []
        for store in stores.sorted(by: { $0.directory < $1.directory }) {
            let log = try refusedReads.watch(writer.files) { files throws(RaftLogError) in
                try groupLog(store, segmentsAtStart(store).through(files))
            }
            logs.append(log)
        }
        return logs.sorted { $0.identity.group < $1.identity.group }
    }

    /// The log of a group that ``create(_:join:completion:)`` has just recorded, or that has just
    /// been salvaged.
    ///
    /// - Thread: the event loop that the group will belong to.
    /// - Throws: `unknownGroup` when it was not created or is deleted.
    public func newGroupLog(_ group: RaftGroupID) throws(RaftLogError) -> GroupLog {
        guard let store = writer.store(of: group) else { throw .unknownGroup(group) }
        return try groupLog(store, segmentsAtStart(store))
    }

    /// Lets a shard's memory for recent payloads grow or shrink with what all shards need.
    ///
    /// To be called at each tick, for one of the directories that share this memory.
    ///
    /// - Thread: the shard's event loop.
    public func resizeTails(ofShard shard: Int) { tails[shard].takeShare(of: shard) }

    private func groupLog(
        _ store: GroupStore,
        _ reader: SegmentReader
    ) throws(RaftLogError) -> GroupLog {
        let log = GroupLog(
            store: store,
            in: directoryID,
            tails: tails[shards.shard(of: store.identity.group)],
            entryBytesMax: writer.options.entryBytesMax
        )
        try log.load(reader)
        return log
    }
}
