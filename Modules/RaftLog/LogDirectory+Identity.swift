import Disk
import Model
import Synchronization

// A start cannot use a directory that has lost its file `directory_id`.
// A running daemon still knows what the file has said.
extension LogDirectory {
    /// Says which cluster the directory belongs to, once that is known; blocks.
    public func adopt(_ cluster: ClusterID) throws(RaftLogError) {
        try looksWithoutIdentity.withLock { _ throws(RaftLogError) in
            let known = try DataDirectory.read(path, writer.files)
            if let known = known?.cluster, known != cluster {
                throw .foreignCluster(found: known, expected: cluster)
            }
            let identity = DataDirectory(id: directoryID, cluster: cluster)
            try reading { () throws(DiskError) in try identity.write(path, writer.files) }
            adopted.withLock { $0 = cluster }
        }
        writer.step { writer in
            writer.withSegments { writer.segments.cluster = cluster }
        }
    }

    /// Writes `directory_id` again if two calls in a row find it missing or damaged; blocks.
    ///
    /// To be called every few seconds. Somebody who empties the directory removes the file, too,
    /// and it must not come back: the second call then finds a part of the log gone as well.
    ///
    /// - Returns: the file's path if it was written.
    /// - Throws: why the first try has failed; later calls try again in silence.
    public func restoreIdentity() throws(RaftLogError) -> String? {
        try looksWithoutIdentity.withLock { looks throws(RaftLogError) in
            let identity = DataDirectory(id: directoryID, cluster: adopted.withLock { $0 })
            looks = isInPlace && !holds(identity) ? looks + 1 : 0
            guard looks >= 2 else { return nil }
            do throws(DiskError) {
                try identity.write(path, writer.files)
            } catch {
                if looks == 2 { throw .disk(error) }
                return nil
            }
            looks = 0
            return "\(path)/\(DataDirectory.name)"
        }
    }

    /// Whether the path still leads to this directory, with the log's folders and a checkpoint.
    ///
    /// `rm -r *` takes the checkpoints before `directory_id`, and may need minutes for the folders.
    private var isInPlace: Bool {
        !lock.isDisplaced && writer.queue.withLock { $0.failure == nil }
            && ["wal", "partitions"].allSatisfy {
                (try? writer.files.kind(of: "\(path)/\($0)")) == .directory
            }
            && Checkpoint.names.contains { (try? writer.files.kind(of: "\(path)/\($0)")) == .file }
    }

    private func holds(_ identity: DataDirectory) -> Bool {
        do {
            return try DataDirectory.read(path, writer.files) == identity
        } catch {
            // Without a free descriptor nothing is known of the file.
            if case .disk(let failure) = error { return failure.isShortage }
            return false
        }
    }
}
