import Glibc

/// Makes everything on a file system durable by one call of the kernel.
///
/// - Source: syncfs(2). It tells of pages that could not be written since Linux 5.8, once to each
///   open file that is older than the failure, and of the file system's own records since 5.17.
enum WholeSync {
    private typealias Call = @Sendable @convention(c) (Int32) -> Int32

    /// glibc's headers hide it behind a feature macro.
    private static let call: Call? = dlsym(nil, "syncfs").map {
        unsafeBitCast($0, to: Call.self)
    }

    /// Returns a negative number and sets `errno` when it fails.
    static func run(_ descriptor: Int32) -> Int32 {
        guard let call else {
            errno = ENOSYS
            return -1
        }
        return call(descriptor)
    }

    /// Whether this kernel tells of every failure.
    static let isTrusted = call != nil && tellsFailures(release)

    /// Whether a kernel of some release does, `6.1.0-13-amd64` for example.
    static func tellsFailures(_ release: String) -> Bool {
        let numbers = release.split { !$0.isNumber }.prefix(2).compactMap { Int($0) }
        return numbers.count == 2 && (numbers[0], numbers[1]) >= (5, 17)
    }

    private static var release: String {
        var names = utsname()
        guard uname(&names) == 0 else { return "" }
        return withUnsafeBytes(of: &names.release) { bytes in
            String(decoding: bytes.prefix { $0 != 0 }, as: UTF8.self)
        }
    }
}

/// The file system that a directory has for itself.
final class RealFileSystem: OpenFileSystem {
    private let descriptor: Int32
    private let path: String
    private let calls: KernelCalls

    /// - Parameter descriptor: of any directory on it; closed with this.
    init(descriptor: Int32, path: String, calls: KernelCalls) {
        self.descriptor = descriptor
        self.path = path
        self.calls = calls
    }

    deinit { close(descriptor) }

    func sync() throws(DiskError) {
        let result = KernelCalls.change { calls.syncfs(descriptor) }
        guard result == 0 else { throw DiskError(.syncFileSystem, path, errno) }
    }
}

extension RealFiles {
    /// Opens the file system of a directory if nothing else lies on it.
    ///
    /// On a shared one, this would also wait for the files of others, and take their failures for
    /// ours. Only ext4 and XFS are known to report all failures.
    public func ownFileSystem(of directory: String) -> (any OpenFileSystem)? {
        guard WholeSync.isTrusted, let path = Self.realPath(of: directory),
            let mounted = MountedFileSystem(holding: path, in: Self.mounts()),
            ["ext4", "xfs"].contains(mounted.type), isAlone(on: mounted), !mounted.hasMountsBelow
        else { return nil }
        let descriptor = openDirectory(directory)
        guard descriptor >= 0 else { return nil }
        return RealFileSystem(descriptor: descriptor, path: directory, calls: calls)
    }

    /// Whether a file system holds only this directory and those that lead to it.
    func isAlone(on mounted: MountedFileSystem) -> Bool {
        zip(mounted.way, mounted.way.dropFirst()).allSatisfy { parent, child in
            guard let names = try? list(parent) else { return false }
            let name = child.split(separator: "/").last.map(String.init)
            return names.allSatisfy { $0 == name || $0 == "lost+found" }
        }
    }

    private static func realPath(of directory: String) -> String? {
        guard let path = realpath(directory, nil) else { return nil }
        defer { free(path) }
        return String(cString: path)
    }

    /// The kernel's list of what is mounted, which is long in the sandbox of a service.
    static func mounts(_ path: String = "/proc/self/mountinfo") -> String {
        text(of: path, bytesMax: 1 << 20)
    }

    /// A file's text, such as those of the kernel; empty if it cannot be read or is too long.
    static func text(of path: String, bytesMax: Int = 4096) -> String {
        guard let file = try? RealFiles().open(path, .read),
            let bytes = try? file.read(bytesMax, at: 0), bytes.count < bytesMax
        else { return "" }
        return String(decoding: bytes, as: UTF8.self)
    }
}
