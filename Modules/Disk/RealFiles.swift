import Glibc

/// The kernel's file system.
public struct RealFiles: FileStore {
    let calls: KernelCalls

    /// The kernel's file system.
    public init() { calls = .real }

    init(calls: KernelCalls) { self.calls = calls }

    /// Opens a file; never follows a symbolic link in the last component.
    public func open(_ path: String, _ mode: OpenMode) throws(DiskError) -> any OpenFile {
        let flags: Int32
        switch mode {
        // A pipe in place of a file must not hold up the caller; files do not mind.
        case .read, .scan: flags = O_RDONLY | O_NONBLOCK
        case .write: flags = O_RDWR
        case .create: flags = O_RDWR | O_CREAT
        }
        let descriptor = KernelCalls.finish {
            calls.open(path, flags | O_CLOEXEC | O_NOFOLLOW, 0o640)
        }
        guard descriptor >= 0 else { throw DiskError(.open, path, errno) }
        let file = RealFile(descriptor: descriptor, path: path, calls: calls)
        return mode == .scan ? ScannedFile(file, descriptor: descriptor) : file
    }

    /// The names in a directory, sorted.
    public func list(_ directory: String) throws(DiskError) -> [String] {
        guard let stream = opendir(directory) else { throw DiskError(.list, directory, errno) }
        defer { closedir(stream) }
        var names: [String] = []
        while true {
            errno = 0
            guard let entry = readdir(stream) else { break }
            let name = withUnsafeBytes(of: &entry.pointee.d_name) { bytes in
                String(decoding: bytes.prefix { $0 != 0 }, as: UTF8.self)
            }
            if name != ".", name != ".." { names.append(name) }
        }
        guard errno == 0 else { throw DiskError(.list, directory, errno) }
        return names.sorted()
    }

    /// What lies under a path; fails when that cannot be told.
    public func kind(of path: String) throws(DiskError) -> FileKind? {
        var status = stat()
        guard KernelCalls.finish({ lstat(path, &status) }) == 0 else {
            let code = errno
            guard code == ENOENT || code == ENOTDIR else { throw DiskError(.stat, path, code) }
            return nil
        }
        switch status.st_mode & S_IFMT {
        case S_IFREG: return .file
        case S_IFDIR: return .directory
        default: return nil
        }
    }

    /// How much room there is for a user who is not root.
    public func room(of directory: String) throws(DiskError) -> DiskRoom {
        var status = statvfs()
        guard statvfs(directory, &status) == 0 else { throw DiskError(.room, directory, errno) }
        return Self.room(in: status)
    }

    /// The room that an answer of the kernel stands for; no more than 8 EiB.
    static func room(in status: statvfs) -> DiskRoom {
        let unit = UInt64(status.f_frsize)
        let blocks = UInt64(status.f_blocks)
        var free = UInt64(status.f_bavail)
        // Some servers count below zero once root has used what is kept for it.
        if free > blocks, free > UInt64(Int64.max) { free = 0 }
        // As df counts: what is kept for root is neither used nor free.
        var used = blocks - min(blocks, UInt64(status.f_bfree))
        // Some say "no limit" with the largest number. The free share stays as it is.
        let bytesMax: UInt64 = 1 << 63
        let blocksMax = bytesMax / max(1, unit)
        while used > blocksMax || free > blocksMax - used {
            used /= 2
            free /= 2
        }
        return DiskRoom(
            bytesFree: free * unit,
            bytesTotal: (used + free) * unit,
            filesFree: UInt64(status.f_favail),
            filesTotal: UInt64(status.f_files)
        )
    }

    /// Creates a directory for this user and group only.
    public func makeDirectory(_ path: String) throws(DiskError) {
        guard KernelCalls.change({ mkdir(path, 0o750) }) != 0 else { return }
        var code = errno
        guard code == EEXIST, try kind(of: path) == .directory else {
            // A link that leads nowhere counts as an existing file: the error of its target says
            // more.
            if code == EEXIST, access(path, F_OK) != 0 { code = errno }
            throw DiskError(.makeDirectory, path, code)
        }
    }

    /// Gives a file or directory another name.
    public func rename(_ path: String, to target: String) throws(DiskError) {
        guard KernelCalls.change({ calls.rename(path, target) }) == 0 else {
            throw DiskError(.rename, path, errno)
        }
    }

    /// Removes a file.
    public func remove(_ path: String) throws(DiskError) {
        guard KernelCalls.change({ calls.unlink(path) }) == 0 || errno == ENOENT else {
            throw DiskError(.remove, path, errno)
        }
    }

    /// Removes an empty directory.
    public func removeDirectory(_ path: String) throws(DiskError) {
        guard KernelCalls.change({ rmdir(path) }) == 0 || errno == ENOENT else {
            throw DiskError(.remove, path, errno)
        }
    }

    /// Makes the names in a directory durable.
    public func syncDirectory(_ path: String) throws(DiskError) {
        let descriptor = openDirectory(path)
        guard descriptor >= 0 else {
            // Unlike a sync without memory, this has lost nothing.
            let code = errno
            throw DiskError(code == ENOMEM ? .open : .syncDirectory, path, code)
        }
        defer { close(descriptor) }
        let result = KernelCalls.change { calls.fsync(descriptor) }
        guard result == 0 else { throw DiskError(.syncDirectory, path, errno) }
    }

    /// Keeps later syncs of some files from reporting earlier failed writes.
    public func dismissFailures(in directory: String, where isMeant: (String) -> Bool) {
        let names = (try? list(directory)) ?? []
        let flags = O_RDONLY | O_NONBLOCK | O_CLOEXEC | O_NOFOLLOW
        for name in names where isMeant(name) {
            let descriptor = KernelCalls.finish { calls.open("\(directory)/\(name)", flags, 0) }
            guard descriptor >= 0 else { continue }
            WriteOut.dismissFailure(descriptor)
            close(descriptor)
        }
    }

    /// Takes the lock of a directory by `flock` on the directory itself.
    public func lock(_ directory: String) throws(DiskError) -> any DirectoryLock {
        let descriptor = openDirectory(directory)
        guard descriptor >= 0 else { throw DiskError(.lock, directory, errno) }
        guard flock(descriptor, LOCK_EX | LOCK_NB) == 0 else {
            let code = errno
            close(descriptor)
            throw DiskError(.lock, directory, code)
        }
        return RealLock(descriptor: descriptor, path: directory)
    }

    /// A directory's descriptor; negative, with `errno`, if it cannot be opened.
    func openDirectory(_ path: String) -> Int32 {
        KernelCalls.finish { calls.open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC, 0) }
    }
}
