import Disk
import Synchronization

// Writes and syncs of an open file succeed although somebody has removed or replaced it. But the
// next start goes by names, and finds nothing of what was acknowledged.
extension LogWriter {
    /// Looks whether a start would find what is written; if not, returns false and ends the work.
    func checkPlace(_ lock: any DirectoryLock) -> Bool {
        guard !lock.isDisplaced else {
            // No checkpoint: what is there now may belong to another process.
            halt(.displaced(path: root))
            return false
        }
        guard lostFile == nil else { return false }
        // Without room for a checkpoint, only this process still has what a lost file has held.
        guard !isOutOfRoom else { return true }
        if let file = current, file.isLost {
            lostFile = (file.file.path, checkpointSequence)
            retireFile()
            settle()
            resume()
            return false
        }
        // A start needs these, too, and the next checkpoint may be days away.
        if wal.full.contains(where: \.isLost) || !Checkpoint.names.contains(where: hasFile),
            hasFile(DataDirectory.name)
        {
            beginCheckpoint()
        }
        return true
    }

    /// Throws if the file system takes no writes any more; writes nothing.
    ///
    /// An idle daemon would otherwise count as healthy until its next write, which may be days
    /// away. After an error, ext4 and XFS do not show that state in the flags of the mount.
    func checkFileSystem() throws(DiskError) {
        do throws(DiskError) {
            _ = try files.open("\(root)/\(DataDirectory.name)", .write)
        } catch {
            if error.isOfFailedFileSystem { throw error }
        }
    }

    private func hasFile(_ name: String) -> Bool {
        (try? files.kind(of: "\(root)/\(name)")) == .file
    }

    /// Takes the place of the writer's turn once its file is lost.
    ///
    /// What that file held is in memory or in segments, so one more checkpoint saves all of it.
    /// - Returns: false if the turn goes on: no file is lost, or the checkpoint waits for room.
    func haltAfterCheckpoint() -> Bool {
        guard let lost = lostFile else { return false }
        // A directory that was emptied stays empty.
        let isOwed = durableCheckpoint <= lost.checkpoint && hasFile(DataDirectory.name)
        if isOwed { beginCheckpoint() }
        if isCheckpointing {
            queue.withLock { ($0.hasTurn, $0.isStalled) = (false, true) }
        } else if isOwed {
            // Deletions must be able to make room. Then `tryAgain` begins the checkpoint.
            lostFile = nil
            shortage.insert(.checkpoint)
            return false
        } else {
            halt(.displaced(path: lost.path))
        }
        return true
    }
}

extension WALFile {
    /// Whether somebody has removed it, replaced it or cut it short; blocks.
    fileprivate var isLost: Bool { file.isDisplaced || ((try? file.size()) ?? bytes) < bytes }
}
