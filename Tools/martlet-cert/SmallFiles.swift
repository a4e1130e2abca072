import Glibc
import ToolSupport

/// Texts in files whose mode and owner matter.
enum SmallFiles {
    /// Who a file belongs to.
    struct Owner {
        var user: uid_t
        var group: gid_t
    }

    /// Longer files are none of ours.
    private static let bytesMax = 1 << 20

    /// A file's text; nil if it does not exist.
    static func read(_ path: String) throws -> String? {
        let file = open(path, O_RDONLY | O_CLOEXEC | O_NOCTTY)
        if file < 0, errno == ENOENT { return nil }
        guard file >= 0 else { throw failure("read", path) }
        defer { close(file) }
        var bytes: [UInt8] = []
        var buffer = [UInt8](repeating: 0, count: 64 << 10)
        while true {
            let count = Glibc.read(file, &buffer, buffer.count)
            if count < 0, errno == EINTR { continue }
            guard count >= 0 else { throw failure("read", path) }
            guard count > 0 else { return String(fileText: bytes) }
            bytes += buffer[..<count]
            guard bytes.count <= bytesMax else {
                throw ToolFailure(.refused, "\(path) is longer than 1 MiB")
            }
        }
    }

    /// Gives a file new content as a whole: whoever reads it gets the old text or the new one.
    ///
    /// - Parameter owner: nil for who runs this.
    static func write(
        _ text: String,
        to path: String,
        mode: mode_t,
        owner: Owner? = nil
    ) throws {
        let new = "\(path).new"
        guard unlink(new) == 0 || errno == ENOENT else { throw failure("write", new) }
        let file = open(new, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC | O_NOFOLLOW, 0o600)
        guard file >= 0 else { throw failure("write", path) }
        var isWritten = false
        defer {
            close(file)
            if !isWritten { unlink(new) }
        }
        // The owner first: nobody else is to see a secret while it has changed hands half-way.
        if let owner, fchown(file, owner.user, owner.group) != 0 { throw failure("write", path) }
        guard fchmod(file, mode) == 0 else { throw failure("write", path) }
        var rest = Array(text.utf8)[...]
        while !rest.isEmpty {
            let count = rest.withUnsafeBytes { Glibc.write(file, $0.baseAddress, $0.count) }
            if count < 0, errno == EINTR { continue }
            guard count > 0 else { throw failure("write", path) }
            rest = rest.dropFirst(count)
        }
        guard fsync(file) == 0, rename(new, path) == 0 else { throw failure("write", path) }
        isWritten = true
        // The name, too, outlives a loss of power: the only copy of a key may be in it.
        let slash = path.lastIndex(of: "/")
        let folder = open(slash.map { String(path[...$0]) } ?? ".", O_RDONLY | O_CLOEXEC)
        guard folder >= 0 else { throw failure("write", path) }
        defer { close(folder) }
        guard fsync(folder) == 0 else { throw failure("write", path) }
    }

    /// Makes a folder and those above it, as far as they are missing; only the last gets the mode.
    static func makeFolder(_ path: String, mode: mode_t, owner: Owner? = nil) throws {
        if access(path, F_OK) == 0 { return }
        let parts = path.split(separator: "/")
        if parts.count > 1 {
            let above = parts.dropLast().joined(separator: "/")
            try makeFolder(path.hasPrefix("/") ? "/\(above)" : above, mode: 0o755)
        }
        guard mkdir(path, 0o700) == 0 else {
            let (isTaken, error) = (errno == EEXIST, failure("make", path))
            // Another run may just have made it.
            if isTaken, access(path, F_OK) == 0 { return }
            throw error
        }
        try setAccess(to: path, mode: mode, owner: owner)
    }

    /// Waits until no other process has locked a folder, and locks it until this one ends.
    static func lock(_ folder: String) throws {
        let handle = open(folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        guard handle >= 0 else { throw failure("read", folder) }
        // Some network file systems cannot lock a folder; the tool has to work there, too.
        while flock(handle, LOCK_EX) != 0, errno == EINTR {}
    }

    /// Says who may open a file or a folder.
    static func setAccess(to path: String, mode: mode_t, owner: Owner?) throws {
        if let owner, chown(path, owner.user, owner.group) != 0 {
            throw failure("give away", path)
        }
        guard chmod(path, mode) == 0 else { throw failure("change the mode of", path) }
    }

    /// Removes a file, if it exists.
    static func remove(_ path: String) throws {
        guard unlink(path) == 0 || errno == ENOENT else { throw failure("remove", path) }
    }

    /// The names in a folder, sorted; none if it does not exist.
    static func names(in folder: String) -> [String] {
        guard let handle = opendir(folder) else { return [] }
        defer { closedir(handle) }
        var found: [String] = []
        while let entry = readdir(handle) {
            let name = withUnsafeBytes(of: &entry.pointee.d_name) {
                String(decoding: $0.prefix { $0 != 0 }, as: UTF8.self)
            }
            if !name.hasPrefix(".") { found.append(name) }
        }
        return found.sorted()
    }

    /// The whole path, which stays right when a file is read from elsewhere.
    static func whole(_ path: String) -> String {
        guard let found = realpath(path, nil) else { return path }
        defer { free(found) }
        return String(cString: found)
    }

    private static func failure(_ what: String, _ path: String) -> ToolFailure {
        ToolFailure(.refused, "cannot \(what) \(path): \(String(cString: strerror(errno)))")
    }
}
