import Disk
import Model
import Synchronization

/// Files that are open for reading, the least recently used ones closed first.
///
/// - Thread: any.
final class FileCache: Sendable {
    /// A segment and the ending of one of its files.
    struct Key: Hashable {
        var segment: UInt64
        var ending: String
    }

    /// A segment and the first entry of a gap in its rows.
    struct GapKey: Hashable {
        var segment: UInt64
        var first: LogIndex
    }

    private struct State {
        var files: [Key: (file: any OpenFile, use: UInt64)] = [:]
        var uses: UInt64 = 0
    }

    private let state = Mutex(State())
    /// The damaged rows that were last made again, and their segment.
    ///
    /// A read wants only a few hundred rows. But to verify one, all rows of its gap must be made.
    let madeRows = Mutex<(segment: UInt64, rows: [EntryRow])?>(nil)
    /// The same for short gaps with long batches, or with side payloads: each of these costs a
    /// search of the whole side file.
    let madeShortGaps = Mutex<[GapKey: [EntryRow]]>([:])
    /// So many of them are kept: 2 MiB if each is a block of the disk, and 16 MiB at most.
    static let shortGapsMax = 512
    /// Costly gaps whose rows could not be made, although the disk gave everything; as many.
    let lostGaps = Mutex<[GapKey: RowGap]>([:])
    /// Where the files are.
    let store: any FileStore
    private let countMax: Int
    private let mode: OpenMode

    /// - Parameter mode: how files are opened, `read` or `scan`.
    init(files: any FileStore, countMax: Int, mode: OpenMode = .read) {
        store = files
        self.mode = mode
        self.countMax = max(1, countMax)
    }

    /// Lets go of the files whose paths begin so: their space is free only when nobody holds them.
    func forget(_ prefix: String) {
        madeRows.withLock { $0 = nil }
        madeShortGaps.withLock { $0 = [:] }
        lostGaps.withLock { $0 = [:] }
        let forgotten = state.withLock { state in
            let forgotten = state.files.filter { $0.value.file.path.hasPrefix(prefix) }
            for key in forgotten.keys { state.files[key] = nil }
            return forgotten
        }
        // They are closed here and not under the lock: one that was removed may take long.
        withExtendedLifetime(forgotten) {}
    }

    /// Lets go of one file, and closes it outside the lock.
    func forget(key: Key) {
        let forgotten = state.withLock { state -> (any OpenFile)? in
            state.files.removeValue(forKey: key)?.file
        }
        withExtendedLifetime(forgotten) {}
    }

    /// The open file of a segment.
    ///
    /// The key is the segment and not the path: a file that was removed and made again under its
    /// name is another one.
    func file(_ path: String, _ key: Key) throws(DiskError) -> any OpenFile {
        let known = state.withLock { state -> (any OpenFile)? in
            state.uses += 1
            state.files[key]?.use = state.uses
            return state.files[key]?.file
        }
        if let known { return known }
        let file = try store.open(path, mode)
        state.withLock { state in
            state.files[key] = (file, state.uses)
            guard state.files.count > countMax else { return }
            // A quarter at once, so that finding the oldest is paid for by many opens.
            let oldest = state.files.sorted { $0.value.use < $1.value.use }
            for (old, _) in oldest.prefix(max(1, countMax / 4)) { state.files[old] = nil }
        }
        return file
    }
}
