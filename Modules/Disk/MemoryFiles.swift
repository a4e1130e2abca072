import Glibc
import Synchronization

/// A file system in memory that forgets, as a real one does, what was not synced.
///
/// Tests count its changing calls, cut the power at any of them, let calls fail, flip bits, and
/// print what was done in which order.
///
/// - Shape: paths are absolute; `/` exists. A power loss keeps synced bytes and synced names,
///   plus a choice of unsynced 512-byte sectors and a prefix of the unsynced changes of names.
/// - Thread: any.
public final class MemoryFiles: FileStore {
    struct State {
        var names = MemoryNames()
        var durableNames = MemoryNames()
        var pending: [MemoryNames.Pending] = []
        var inodes: [Int: MemoryInode] = [:]
        var nextInode = 1
        var locks: Set<String> = []
        /// Counts power losses and kills: a handle of an earlier life is dead.
        var life = 0
        var changes = 0
        var faults: [Fault] = []
        var reads = 0
        /// For some paths, the place of a byte that is wrong in the page cache alone.
        var wrongInCache: [String: Int] = [:]
        var betrayal: Betrayal?
        var lostWrites: [String] = []
        /// Files with a failed write of which no sync has told yet.
        var unheardFailures: Set<String> = []
        var cutAt: Int?
        var isDead = false
        var random = MemoryRandom(state: 1)
        var writesOut: [String] = []
        /// How many bytes all files together may have; nil without a limit.
        var capacity: Int?
        /// Whether the question for the room fails.
        var hidesRoom = false
        var log: [String]?
        var readsAhead: [String] = []
        var bytesRead = 0
    }

    private let state: Mutex<State>
    private let gate = Mutex(Gate())

    /// A closure of its own type: a bare one would be wrapped anew at each look into the `Mutex`.
    private struct Gate {
        var opens: (@Sendable () -> Bool)?
    }

    /// An empty file system.
    ///
    /// - Parameter isLogging: whether ``operations`` are recorded.
    public init(isLogging: Bool = false) {
        var start = State()
        start.names.apply(.add("/", .directory))
        start.durableNames.apply(.add("/", .directory))
        start.log = isLogging ? [] : nil
        state = Mutex(start)
    }

    private init(_ copy: State) { state = Mutex(copy) }

    func withState<Value>(
        _ body: (inout State) throws(DiskError) -> Value
    ) throws(DiskError) -> Value {
        // `Mutex` rethrows what it is given; the result carries the typed error out.
        let result = state.withLock { state -> Result<Value, DiskError> in
            do throws(DiskError) { return .success(try body(&state)) } catch {
                return .failure(error)
            }
        }
        return try result.get()
    }

    /// Calls `gate` before every changing call, on the caller's thread, with no lock held.
    ///
    /// There a simulation lets time go by. When it returns false the call fails and changes
    /// nothing.
    public func setGate(_ gate: (@Sendable () -> Bool)?) {
        self.gate.withLock { $0.opens = gate }
    }

    /// Whether a path no longer leads to what was opened; a dead process cannot tell.
    func leadsElsewhere(_ path: String, than node: MemoryNames.Node, life: Int) -> Bool {
        state.withLock { state in !state.isDead && state.life == life && state.names[path] != node }
    }

    /// Whether files may find no room.
    var isLimited: Bool { state.withLock { $0.capacity != nil } }

    func pause(_ operation: DiskError.Operation, _ path: String) throws(DiskError) {
        guard let opens = gate.withLock({ $0 }).opens else { return }
        if !opens() { throw DiskError(operation, path, EIO) }
    }

    /// Opens a file.
    public func open(_ path: String, _ mode: OpenMode) throws(DiskError) -> any OpenFile {
        if mode == .create { try pause(.open, path) }
        return try withState { state throws(DiskError) in
            try state.check(.open, path)
            if mode == .read || mode == .scan { try state.checkRead(path, .open) }
            switch state.names[path] {
            case .file(let inode):
                return MemoryFile(
                    files: self,
                    path: path,
                    inode: inode,
                    life: state.life,
                    failures: state.inodes[inode]?.failedSyncs ?? 0
                )
            case .directory: throw DiskError(.open, path, EISDIR)
            case nil: break
            }
            guard mode == .create, state.names[MemoryNames.parent(of: path)] == .directory else {
                throw DiskError(.open, path, ENOENT)
            }
            try state.takeRoom(0, .open, path)
            try state.change(.open, path, "create \(path)")
            let inode = state.nextInode
            state.nextInode += 1
            state.inodes[inode] = MemoryInode()
            state.rename(.add(path, .file(inode)))
            return MemoryFile(files: self, path: path, inode: inode, life: state.life)
        }
    }

    /// The names in a directory, sorted.
    public func list(_ directory: String) throws(DiskError) -> [String] {
        try withState { state throws(DiskError) in
            try state.check(.list, directory)
            guard state.names[directory] == .directory else {
                throw DiskError(.list, directory, ENOENT)
            }
            return state.names.children(of: directory)
        }
    }

    /// What lies under a path; fails when that cannot be told.
    public func kind(of path: String) throws(DiskError) -> FileKind? {
        try withState { state throws(DiskError) -> FileKind? in
            guard !state.isDead else { return nil }
            try state.checkRead(path, .stat)
            switch state.names[path] {
            case .file: return .file
            case .directory: return .directory
            case nil: return nil
            }
        }
    }

    /// How much room there is below the capacity; a great deal without one.
    public func room(of directory: String) throws(DiskError) -> DiskRoom {
        try withState { state throws(DiskError) in
            guard !state.hidesRoom else { throw DiskError(.room, directory, EIO) }
            return DiskRoom(
                bytesFree: UInt64(state.bytesFree(besides: 0)),
                bytesTotal: UInt64(state.capacity ?? 1 << 40)
            )
        }
    }

    /// Creates a directory.
    public func makeDirectory(_ path: String) throws(DiskError) {
        try pause(.makeDirectory, path)
        try withState { state throws(DiskError) in
            try state.check(.makeDirectory, path)
            switch state.names[path] {
            case .directory: return
            case .file: throw DiskError(.makeDirectory, path, EEXIST)
            case nil: break
            }
            guard state.names[MemoryNames.parent(of: path)] == .directory else {
                throw DiskError(.makeDirectory, path, ENOENT)
            }
            try state.takeRoom(0, .makeDirectory, path)
            try state.change(.makeDirectory, path, "mkdir \(path)")
            state.rename(.add(path, .directory))
        }
    }

    /// Gives a file or directory another name.
    public func rename(_ path: String, to target: String) throws(DiskError) {
        try pause(.rename, path)
        try withState { state throws(DiskError) in
            try state.check(.rename, path)
            guard state.names[path] != nil else { throw DiskError(.rename, path, ENOENT) }
            try state.change(.rename, path, "rename \(path) to \(target)")
            state.rename(.rename(path, target))
        }
    }

    /// Removes a file.
    public func remove(_ path: String) throws(DiskError) {
        try pause(.remove, path)
        try withState { state throws(DiskError) in
            try state.check(.remove, path)
            guard let node = state.names[path] else { return }
            guard case .file = node else { throw DiskError(.remove, path, EISDIR) }
            try state.change(.remove, path, "remove \(path)")
            state.rename(.remove(path))
        }
    }

    /// Removes an empty directory.
    public func removeDirectory(_ path: String) throws(DiskError) {
        try pause(.remove, path)
        try withState { state throws(DiskError) in
            try state.check(.remove, path)
            guard let node = state.names[path] else { return }
            guard node == .directory else { throw DiskError(.remove, path, ENOTDIR) }
            guard state.names.children(of: path).isEmpty else {
                throw DiskError(.remove, path, ENOTEMPTY)
            }
            try state.change(.remove, path, "rmdir \(path)")
            state.rename(.remove(path))
        }
    }

    /// Makes the names in a directory durable.
    public func syncDirectory(_ path: String) throws(DiskError) {
        try pause(.syncDirectory, path)
        try withState { state throws(DiskError) in
            try state.check(.syncDirectory, path)
            guard state.names[path] == .directory else {
                throw DiskError(.syncDirectory, path, ENOENT)
            }
            try state.change(.syncDirectory, path, "syncdir \(path)")
            state.syncNames(in: path)
        }
    }

    /// Takes the lock of a directory.
    public func lock(_ directory: String) throws(DiskError) -> any DirectoryLock {
        try withState { state throws(DiskError) in
            try state.check(.lock, directory)
            guard state.names[directory] == .directory else {
                throw DiskError(.lock, directory, ENOENT)
            }
            guard state.locks.insert(directory).inserted else {
                throw DiskError(.lock, directory, EWOULDBLOCK)
            }
            return MemoryLock(files: self, directory: directory, life: state.life)
        }
    }

    /// A second file system with the same bytes, names and unsynced changes, without faults.
    public func copy() -> MemoryFiles {
        let copy = state.withLock { state in
            var copy = state
            copy.isDead = false
            copy.cutAt = nil
            copy.faults = []
            copy.locks = []
            copy.life += 1
            return copy
        }
        return MemoryFiles(copy)
    }
}

extension MemoryFiles.State {
    /// Fails when the machine is dead.
    func check(_ operation: DiskError.Operation, _ path: String) throws(DiskError) {
        guard !isDead else { throw DiskError(operation, path, EIO) }
    }

    /// Counts and records a changing call; fails when a fault or the cut says so.
    mutating func change(
        _ operation: DiskError.Operation,
        _ path: String,
        _ line: @autoclosure () -> String
    ) throws(DiskError) {
        changes += 1
        log?.append(line())
        if let cutAt, changes >= cutAt {
            isDead = true
            throw DiskError(operation, path, EIO)
        }
        for slot in faults.indices where faults[slot].matches(operation, path) {
            faults[slot].skip -= 1
            guard faults[slot].skip < 0 else { continue }
            let fault = faults.remove(at: slot)
            if let line = log?.popLast() { log?.append(line + " FAILS") }
            throw DiskError(operation, path, fault.code)
        }
    }

    /// What all files that have a name hold.
    var usedBytes: Int {
        names.nodes.values.reduce(0) { sum, node in
            guard case .file(let inode) = node else { return sum }
            return sum + (inodes[inode]?.current.count ?? 0)
        }
    }

    /// Fails when a file cannot grow by so many bytes, or, for a new name, when the disk is full.
    ///
    /// - Parameter held: what the file has that is taken out of `inodes` while it is changed.
    func takeRoom(
        _ bytes: Int,
        held: Int = 0,
        _ operation: DiskError.Operation,
        _ path: String
    ) throws(DiskError) {
        let free = bytesFree(besides: held)
        if bytes > free || free <= 0 { throw DiskError(operation, path, ENOSPC) }
    }

    /// What fits on the disk beside the files and the bytes that are taken out of `inodes`.
    func bytesFree(besides held: Int) -> Int {
        guard let capacity else { return 1 << 40 }
        return max(0, capacity - usedBytes - held)
    }

    mutating func rename(_ change: MemoryNames.Change) {
        names.apply(change)
        pending.append(MemoryNames.Pending(change: change))
    }

    mutating func syncNames(in directory: String) {
        for slot in pending.indices where pending[slot].change.concerns(directory) {
            pending[slot].isSynced = true
        }
        pending = durableNames.apply(synced: pending)
    }
}

/// A directory's lock in memory.
private final class MemoryLock: DirectoryLock {
    private let files: MemoryFiles
    private let directory: String
    private let life: Int
    private let isHeld = Mutex(true)

    init(files: MemoryFiles, directory: String, life: Int) {
        self.files = files
        self.directory = directory
        self.life = life
    }

    deinit { release() }

    var isDisplaced: Bool { files.leadsElsewhere(directory, than: .directory, life: life) }

    func release() {
        let wasHeld = isHeld.withLock { held in
            defer { held = false }
            return held
        }
        guard wasHeld else { return }
        files.unlock(directory, life: life)
    }
}
