import Glibc
import Synchronization

/// A file system for work that must not take a refused read for damage, since that may pass.
///
/// A refused read is made once more. If it fails again, the work is over: this read and every later
/// read or change fails with `ECANCELED`. So nothing is written on a wrong belief, even by code
/// that passes over errors. The disk is left as if the process had been killed at that read.
/// A lack of descriptors or memory counts as a refusal, also when a file is looked for or opened.
/// So does any other error of a read or of asking for a size, and a file that is there but cannot
/// be opened for reading.
///
/// - Thread: any.
public final class StrictFiles: FileStore {
    private let files: any FileStore
    private let isStrict = Atomic(true)
    private let refused = Mutex<DiskError?>(nil)

    /// Watches the reads of a file system.
    public init(_ files: any FileStore) { self.files = files }

    /// Ends the work; if all could be read, calls are only passed on from now on.
    ///
    /// - Throws: the read that was refused; then the work's result is worthless.
    public func finish() throws(DiskError) {
        if let error = refused.withLock({ $0 }) { throw error }
        isStrict.store(false, ordering: .relaxed)
    }

    fileprivate func check(_ operation: DiskError.Operation, _ path: String) throws(DiskError) {
        guard isStrict.load(ordering: .relaxed), refused.withLock({ $0 != nil }) else { return }
        throw DiskError(operation, path, ECANCELED)
    }

    /// Makes a call, and once more if it is refused.
    ///
    /// - Parameter onlyReads: if false, nothing but a shortage counts as a refusal.
    fileprivate func attempt<Value>(
        onlyReads: Bool = true,
        _ body: () throws(DiskError) -> Value
    ) throws(DiskError) -> Value {
        do throws(DiskError) { return try body() } catch {
            let isRefusal = error.isShortage || (onlyReads && error.keepsFromReading)
            guard isRefusal, isStrict.load(ordering: .relaxed) else { throw error }
        }
        do throws(DiskError) { return try body() } catch {
            guard !error.isMissing else { throw error }
            refused.withLock { $0 = error }
            throw DiskError(error.operation, error.path, ECANCELED)
        }
    }

    /// Opens a file.
    public func open(_ path: String, _ mode: OpenMode) throws(DiskError) -> any OpenFile {
        try check(.open, path)
        let onlyReads = mode == .read || mode == .scan
        let file = try attempt(onlyReads: onlyReads) { () throws(DiskError) -> any OpenFile in
            try files.open(path, mode)
        }
        return isStrict.load(ordering: .relaxed) ? StrictFile(file, self) : file
    }

    /// The names in a directory.
    public func list(_ directory: String) throws(DiskError) -> [String] {
        try files.list(directory)
    }

    /// What lies under a path; fails when that cannot be told.
    public func kind(of path: String) throws(DiskError) -> FileKind? {
        try attempt { () throws(DiskError) -> FileKind? in try files.kind(of: path) }
    }

    /// How much room there is.
    public func room(of directory: String) throws(DiskError) -> DiskRoom {
        try files.room(of: directory)
    }

    /// Creates a directory.
    public func makeDirectory(_ path: String) throws(DiskError) {
        try check(.makeDirectory, path)
        try files.makeDirectory(path)
    }

    /// Gives a file or directory another name.
    public func rename(_ path: String, to target: String) throws(DiskError) {
        try check(.rename, path)
        try files.rename(path, to: target)
    }

    /// Removes a file.
    public func remove(_ path: String) throws(DiskError) {
        try check(.remove, path)
        try files.remove(path)
    }

    /// Removes an empty directory.
    public func removeDirectory(_ path: String) throws(DiskError) {
        try check(.remove, path)
        try files.removeDirectory(path)
    }

    /// Makes the names in a directory durable.
    public func syncDirectory(_ path: String) throws(DiskError) { try files.syncDirectory(path) }

    /// Opens the file system that a directory has for itself.
    public func ownFileSystem(of directory: String) -> (any OpenFileSystem)? {
        files.ownFileSystem(of: directory)
    }

    /// Keeps later syncs of some files from reporting earlier failed writes.
    public func dismissFailures(in directory: String, where isMeant: (String) -> Bool) {
        files.dismissFailures(in: directory, where: isMeant)
    }

    /// Takes the lock of a directory.
    public func lock(_ directory: String) throws(DiskError) -> any DirectoryLock {
        try files.lock(directory)
    }
}

extension DiskError {
    /// Whether a file that may be whole could not be read.
    fileprivate var keepsFromReading: Bool {
        switch operation {
        case .read, .size: true
        // These say that there is no file under the name.
        case .open: ![ENOENT, ENOTDIR, EISDIR, ELOOP].contains(code)
        default: false
        }
    }
}

/// A file that was opened during the work; it may stay open afterwards.
private final class StrictFile: OpenFile {
    private let file: any OpenFile
    private let store: StrictFiles

    init(_ file: any OpenFile, _ store: StrictFiles) {
        self.file = file
        self.store = store
    }

    var path: String { file.path }

    var isDisplaced: Bool { file.isDisplaced }

    func size() throws(DiskError) -> UInt64 {
        try store.attempt { () throws(DiskError) -> UInt64 in try file.size() }
    }

    func read(
        into buffer: UnsafeMutableRawBufferPointer,
        at position: UInt64
    ) throws(DiskError) -> Int {
        try store.check(.read, path)
        return try store.attempt { () throws(DiskError) in try file.read(into: buffer, at: position)
        }
    }

    func readAhead(_ count: Int, at position: UInt64) { file.readAhead(count, at: position) }

    func forgetCached(_ count: Int, at position: UInt64) { file.forgetCached(count, at: position) }

    func write(_ parts: [UnsafeRawBufferPointer], at position: UInt64) throws(DiskError) {
        try store.check(.write, path)
        try file.write(parts, at: position)
    }

    func writeBulk(_ parts: [UnsafeRawBufferPointer], at position: UInt64) throws(DiskError) {
        try store.check(.write, path)
        try file.writeBulk(parts, at: position)
    }

    func writeUncached(_ parts: [UnsafeRawBufferPointer], at position: UInt64) throws(DiskError) {
        try store.check(.write, path)
        try file.writeUncached(parts, at: position)
    }

    func writeOut(from start: UInt64, to end: UInt64?) { file.writeOut(from: start, to: end) }

    func allocate(from start: UInt64, to end: UInt64) throws(DiskError) {
        try store.check(.allocate, path)
        try file.allocate(from: start, to: end)
    }

    func sync() throws(DiskError) { try file.sync() }

    func truncate(to size: UInt64) throws(DiskError) {
        try store.check(.truncate, path)
        try file.truncate(to: size)
    }
}
