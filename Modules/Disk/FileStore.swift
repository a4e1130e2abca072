/// What is found under a path.
public enum FileKind: Sendable {
    /// A regular file.
    case file
    /// A directory.
    case directory
}

/// How a file is opened.
public enum OpenMode: Sendable {
    /// An existing file, for reading.
    case read
    /// An existing file that is read through once, from the disk and without filling the page
    /// cache, if the file system allows that.
    case scan
    /// An existing file, for reading and writing.
    case write
    /// For reading and writing; created empty when it is missing.
    case create
}

/// A file system, as much of it as the logs need: the real one, or one in memory with faults.
///
/// - Thread: any; the calls block.
/// - Invariant: a name is durable only after ``syncDirectory(_:)`` of the directory it is in,
///   bytes only after ``OpenFile/sync()``, unless ``OpenFileSystem/sync()`` took care of both.
public protocol FileStore: Sendable {
    /// Opens a file.
    func open(_ path: String, _ mode: OpenMode) throws(DiskError) -> any OpenFile
    /// The names in a directory, sorted, without `.` and `..`.
    func list(_ directory: String) throws(DiskError) -> [String]
    /// What lies under a path; nil when nothing does, or something else such as a link.
    ///
    /// - Throws: when the disk cannot tell. The file may still be there: do not give it up or write
    ///   over it.
    func kind(of path: String) throws(DiskError) -> FileKind?
    /// How much room the file system of a directory has.
    func room(of directory: String) throws(DiskError) -> DiskRoom
    /// Creates a directory in an existing one; one that exists already is a success.
    func makeDirectory(_ path: String) throws(DiskError)
    /// Gives a file or directory another name, replacing a file of that name.
    func rename(_ path: String, to target: String) throws(DiskError)
    /// Removes a file; one that is missing is a success.
    func remove(_ path: String) throws(DiskError)
    /// Removes an empty directory; one that is missing is a success.
    func removeDirectory(_ path: String) throws(DiskError)
    /// Makes the names in a directory durable.
    func syncDirectory(_ path: String) throws(DiskError)
    /// Opens the file system that a directory has for itself, to make many files durable at once.
    ///
    /// Nil if others share it, or if it might not report every failed write: then files are synced
    /// one by one. It tells of failures since it was opened.
    func ownFileSystem(of directory: String) -> (any OpenFileSystem)?
    /// Keeps later syncs of some files, chosen by name, from reporting earlier failed writes.
    ///
    /// The kernel keeps such a failure until somebody hears of it, even for the next process.
    /// Only for a caller that relies on no unsynced byte of these files. Nothing is written.
    func dismissFailures(in directory: String, where isMeant: (String) -> Bool)
    /// Takes the lock of a directory, without waiting: `EWOULDBLOCK` when another holds it.
    func lock(_ directory: String) throws(DiskError) -> any DirectoryLock
}

extension FileStore {
    /// Whether a path leads to a directory, itself or by a symbolic link; false after an error.
    ///
    /// Only the way to a data directory may hold links; what lies in it is never one.
    public func leadsToDirectory(_ path: String) -> Bool {
        [path, "\(path)/."].contains { (try? kind(of: $0)) == .directory }
    }

    /// Creates a directory and those above it, as far as they are missing.
    ///
    /// The names that lead to a new or empty directory are made durable, except in directories that
    /// the user may not read.
    public func makeDirectories(_ path: String) throws(DiskError) {
        let isNew = ((try? list(path)) ?? []).isEmpty
        var made = path.hasPrefix("/") ? "" : "."
        for part in path.split(separator: "/") {
            let parent = made.isEmpty ? "/" : made
            made += "/\(part)"
            if leadsToDirectory(made) {
                // systemd may just have made it. Not every file system on the way can be synced.
                if isNew { try? syncDirectory(parent) }
                continue
            }
            try makeDirectory(made)
            do throws(DiskError) { try syncDirectory(parent) } catch {
                guard error.isForbidden else { throw error }
            }
        }
    }

    /// Gives a file new content as a whole: after a crash it holds the old bytes or the new ones.
    ///
    /// Durable when this returns. `NAME.new` beside it is used on the way.
    public func replace(
        _ name: String,
        in directory: String,
        with bytes: [UInt8]
    ) throws(DiskError) {
        let path = "\(directory)/\(name)"
        let file = try open("\(path).new", .create)
        try file.truncate(to: 0)
        try file.write(bytes, at: 0)
        try file.sync()
        try rename("\(path).new", to: path)
        try syncDirectory(directory)
    }
}

/// A lock that is held until it is released or forgotten.
public protocol DirectoryLock: AnyObject, Sendable {
    /// Whether the path now leads to nothing, or to another directory than the locked one; blocks.
    ///
    /// False if that cannot be told.
    var isDisplaced: Bool { get }
    /// Gives the lock back; later calls do nothing.
    func release()
}

/// A file system of which everything is made durable by one call.
///
/// - Thread: any; the call blocks.
public protocol OpenFileSystem: AnyObject, Sendable {
    /// Makes all bytes, sizes and names durable that were written before.
    ///
    /// - Throws: also for what could not be written since the file system was opened, by whomever.
    ///   After an error nobody knows what is durable; a second call proves nothing.
    func sync() throws(DiskError)
}

/// An open file; closed when the last reference goes.
///
/// - Thread: any; the calls block, and calls from several threads do not disturb each other.
public protocol OpenFile: AnyObject, Sendable {
    /// The path under which the file was opened.
    var path: String { get }
    /// Whether that path now leads to nothing or to another file; false if that cannot be told.
    var isDisplaced: Bool { get }
    /// The size in bytes.
    func size() throws(DiskError) -> UInt64
    /// Reads into the buffer from a position on, and returns the number of bytes that there were.
    ///
    /// - Invariant: fewer than asked only at the end of the file.
    func read(into buffer: UnsafeMutableRawBufferPointer, at position: UInt64)
        throws(DiskError) -> Int
    /// Says that a stretch will be read soon, so that the system can bring it into memory.
    ///
    /// That happens while the caller goes on. Nothing depends on it: the system may also ignore it.
    func readAhead(_ count: Int, at position: UInt64)
    /// Lets the next read of a stretch ask the disk: the page cache keeps a wrong answer, too.
    ///
    /// What is not written out yet stays, and the system may keep more.
    func forgetCached(_ count: Int, at position: UInt64)
    /// Writes the parts one after the other from a position on, all of them or an error.
    func write(_ parts: [UnsafeRawBufferPointer], at position: UInt64) throws(DiskError)
    /// Writes the parts like ``write(_:at:)``, but past the page cache while memory is short.
    ///
    /// For bulk that may be read from the file soon after, but need not be.
    func writeBulk(_ parts: [UnsafeRawBufferPointer], at position: UInt64) throws(DiskError)
    /// Writes the parts like ``write(_:at:)``, but past the page cache wherever that costs less.
    ///
    /// For what is hardly ever read. It costs less for bulk, and for whole blocks.
    func writeUncached(_ parts: [UnsafeRawBufferPointer], at position: UInt64) throws(DiskError)
    /// Has the system begin to write out what was written to a stretch, while the caller goes on.
    ///
    /// It makes nothing durable and reports no failure; ``sync()`` only has less to do afterwards.
    ///
    /// - Parameter end: nil for the end of the file.
    func writeOut(from start: UInt64, to end: UInt64?)
    /// Reserves space up to `end`; the file then has at least that size, and zeros where nothing
    /// was written.
    func allocate(from start: UInt64, to end: UInt64) throws(DiskError)
    /// Makes the bytes and the size durable.
    ///
    /// - Throws: after an error the bytes since the last sync may be lost although they still can
    ///   be read; a second call proves nothing.
    func sync() throws(DiskError)
    /// Cuts or extends the file.
    func truncate(to size: UInt64) throws(DiskError)
}

extension OpenFile {
    /// Does nothing: the default for files that cannot do it.
    public func readAhead(_ count: Int, at position: UInt64) {}

    /// Does nothing: the default for files without a cache.
    public func forgetCached(_ count: Int, at position: UInt64) {}

    /// Writes through the page cache: the default for files that cannot do more.
    public func writeBulk(
        _ parts: [UnsafeRawBufferPointer],
        at position: UInt64
    ) throws(DiskError) {
        try write(parts, at: position)
    }

    /// Writes through the page cache: the default for files that cannot do more.
    public func writeUncached(
        _ parts: [UnsafeRawBufferPointer],
        at position: UInt64
    ) throws(DiskError) {
        try write(parts, at: position)
    }

    /// Leaves everything to ``sync()``: the default for files that cannot do it.
    public func writeOut(from start: UInt64, to end: UInt64?) {}

    /// Reads `count` bytes, or as many as there are up to the end of the file.
    public func read(_ count: Int, at position: UInt64) throws(DiskError) -> [UInt8] {
        var failure: DiskError?
        let bytes = [UInt8](unsafeUninitializedCapacity: count) { buffer, filled in
            do throws(DiskError) {
                filled = try read(into: UnsafeMutableRawBufferPointer(buffer), at: position)
            } catch {
                filled = 0
                failure = error
            }
        }
        if let failure { throw failure }
        return bytes
    }

    /// Writes bytes from a position on.
    public func write(_ bytes: [UInt8], at position: UInt64) throws(DiskError) {
        try withParts(of: bytes) { parts throws(DiskError) in try write(parts, at: position) }
    }

    /// Writes bytes from a position on, past the page cache wherever that costs less.
    public func writeUncached(_ bytes: [UInt8], at position: UInt64) throws(DiskError) {
        try withParts(of: bytes) { parts throws(DiskError) in
            try writeUncached(parts, at: position)
        }
    }

    private func withParts(
        of bytes: [UInt8],
        _ body: ([UnsafeRawBufferPointer]) throws(DiskError) -> Void
    ) throws(DiskError) {
        var failure: DiskError?
        bytes.withUnsafeBytes { buffer in
            do throws(DiskError) { try body([buffer]) } catch { failure = error }
        }
        if let failure { throw failure }
    }

    /// Writes zeros, so that the blocks exist and a later overwrite changes no metadata.
    public func writeZeros(from start: UInt64, to end: UInt64) throws(DiskError) {
        let zeros = [UInt8](repeating: 0, count: Int(min(end - min(start, end), 1 << 20)))
        var position = start
        var failure: DiskError?
        zeros.withUnsafeBytes { buffer in
            while position < end, failure == nil {
                let count = Int(min(end - position, UInt64(buffer.count)))
                let part = UnsafeRawBufferPointer(rebasing: buffer[..<count])
                do throws(DiskError) {
                    try writeUncached([part], at: position)
                } catch { failure = error }
                position += UInt64(count)
            }
        }
        if let failure { throw failure }
    }
}
