import Disk
import Model
import Raft

/// What recovery removes from the disk.
extension Recovery {
    /// Looks for files that no longer belong to the log, in the directories of all sound groups.
    ///
    /// Files that a record or a checkpoint has named are removed after the next checkpoint: until
    /// then the last checkpoint and the old write-ahead log count.
    ///
    /// - Returns: files of unfinished attempts, which nobody needs and which can go at once.
    func findWorthless(_ stores: [GroupStore]) throws(RaftLogError) -> [String] {
        var unfinished: [String] = []
        for store in stores where store.state.suspicion == nil && store.hasDirectory {
            let names = try reading { () throws(DiskError) in try files.list(store.directory) }
            unfinished += findWorthless(names, of: store)
            store.lacksFiles = store.segments.contains(where: \.lacksBatches)
        }
        return unfinished
    }

    private func findWorthless(_ names: [String], of store: GroupStore) -> [String] {
        let (start, newest) = (store.state.start.index, store.state.snapshot?.point.index)
        let known = Set(store.savedState.segments)
        var (former, unfinished) = (WorthlessFiles(), [String]())
        for name in names {
            let path = "\(store.directory)/\(name)"
            if let base = BaseName(name) {
                if path == store.bases.current?.directory { continue }
                if base.index > start {
                    unfinished.append(path)
                } else {
                    store.bases.found(LogBase(former: base.index, of: store.identity, at: path))
                }
            } else if let first = SegmentPath.first(in: name) {
                if !known.contains(first) { former.segments.insert(first) }
            } else if let index = StatePointFiles.index(in: name) {
                if index < start { former.hasStates = true }
            } else if let index = StatePointFiles.index(in: name, SnapshotFile.ending) {
                if index == newest { continue }
                if index > max(start, newest ?? 0) {
                    unfinished.append(path)
                } else {
                    former.snapshots.insert(index)
                }
            } else if StatePointFiles.index(in: name, LogBase.copyEnding) != nil
                || name.hasSuffix(".tmp") || name.hasSuffix(".new")
            {
                unfinished.append(path)
            }
        }
        store.found(former)
        return unfinished
    }

    /// Removes files and directories.
    func remove(_ paths: [String]) throws(DiskError) {
        for path in paths {
            if try files.kind(of: path) == .directory {
                try Self.removeTree(path, files)
            } else {
                try files.remove(path)
            }
        }
    }

    /// Removes a directory with all that is in it.
    static func removeTree(_ path: String, _ files: any FileStore) throws(DiskError) {
        guard try files.kind(of: path) == .directory else { return }
        for name in try files.list(path) {
            let child = "\(path)/\(name)"
            if try files.kind(of: child) == .directory {
                try removeTree(child, files)
            } else {
                try files.remove(child)
            }
        }
        try files.removeDirectory(path)
    }
}
