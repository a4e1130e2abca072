import Disk
import Synchronization
import Telemetry

/// A few files of removed segments, kept for the next segments of large batches.
///
/// A file whose blocks exist already is written and synced several times as fast as one that grows.
/// Files are kept only while segments begin that want one, and while there is much room on the
/// disk. The next start removes what is left.
///
/// - Thread: any.
/// - Invariant: a file here has no other name, and nothing refers to what it holds.
final class ReusedFiles: Sendable {
    private struct State {
        /// Free files, the newest last, and their sizes.
        var free: [(path: String, bytes: UInt64)] = []
        /// How many segments have begun without one since the last file was kept.
        var wanted = 0
        var lastNumber = 0
        /// Whether the directory's name is durable.
        var hasDirectory = false
    }

    static let name = "reuse"
    /// So many files are kept at most.
    static let countMax = 4
    /// What a kept file is cut to; bytes.
    static let bytesMax: UInt64 = 64 << 20

    private let state = Mutex(State())
    private let root: String
    private let directory: String
    private let files: any FileStore
    private let gauge: GaugeMetric
    private let bytesMin: UInt64
    /// With less room than that on the disk none is kept.
    private let percentFreeMin: Double

    init(root: String, files: any FileStore, options: RaftLogOptions) {
        self.root = root
        directory = "\(root)/\(Self.name)"
        self.files = files
        gauge = options.metrics.reusedFileBytes
        bytesMin = UInt64(options.reusedFileBytesMin)
        percentFreeMin = options.reusedPercentFreeMin
    }

    var isEmpty: Bool { state.withLock { $0.free.isEmpty } }

    /// Gives a file the path of a new segment's; without one, the next that is removed is kept.
    ///
    /// The new name is not durable yet.
    func give(to path: String) throws(DiskError) {
        let given = state.withLock { state in
            let file = state.free.popLast()
            if file == nil { state.wanted = min(state.wanted + 1, Self.countMax) }
            return file
        }
        guard let given else { return }
        do throws(DiskError) { try files.rename(given.path, to: path) } catch {
            // Somebody may have removed it.
            guard error.isOutOfRoom || error.isMissing else { throw error }
            if error.isOutOfRoom { state.withLock { $0.free.append(given) } }
        }
        count()
    }

    /// Takes a file that nobody reads any more; false if it is to be removed.
    func keep(_ name: String, in folder: String) throws(DiskError) -> Bool {
        let path = "\(folder)/\(name)"
        guard state.withLock({ $0.wanted > 0 && $0.free.count < Self.countMax }),
            try hasRoom(), try files.kind(of: path) == .file
        else { return false }
        do throws(DiskError) {
            let file = try files.open(path, .write)
            let bytes = try file.size()
            guard bytes >= bytesMin else { return false }
            if bytes > Self.bytesMax { try file.truncate(to: Self.bytesMax) }
            let number = state.withLock { state in
                state.lastNumber += 1
                return state.lastNumber
            }
            let kept = "\(directory)/\(number)"
            if !state.withLock({ $0.hasDirectory }) {
                try files.makeDirectory(directory)
                // What passes through it must not depend on a name that a crash may take.
                try files.syncDirectory(root)
                state.withLock { $0.hasDirectory = true }
            }
            try files.rename(path, to: kept)
            // The old name must never come back while the file is a new segment's.
            try files.syncDirectory(folder)
            state.withLock { state in
                state.wanted -= 1
                state.free.append((kept, min(bytes, Self.bytesMax)))
            }
        } catch {
            // Partitions may lie on a file system of their own.
            guard error.isOutOfRoom || error.isMissing || error.isBetweenFileSystems else {
                throw error
            }
            return false
        }
        count()
        return true
    }

    /// Removes all files if the disk has little room.
    func makeRoom() throws(DiskError) {
        guard state.withLock({ !$0.free.isEmpty }), try !hasRoom() else { return }
        let free = state.withLock { state in
            defer { state.free = [] }
            return state.free
        }
        count()
        for file in free { try files.remove(file.path) }
    }

    func checkInvariants() throws(BrokenInvariant) {
        let (count, names, wanted) = state.withLock { state in
            (state.free.count, Set(state.free.map(\.path)).count, state.wanted)
        }
        guard count <= Self.countMax, names == count, 0...Self.countMax ~= wanted else {
            throw BrokenInvariant(description: "a few files are kept for new segments, each once")
        }
    }

    private func hasRoom() throws(DiskError) -> Bool {
        try files.room(of: root).percentFree >= percentFreeMin
    }

    private func count() {
        gauge.set(state.withLock { $0.free.reduce(0) { $0 + Int($1.bytes) } })
    }
}
