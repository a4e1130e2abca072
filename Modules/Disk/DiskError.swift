import Glibc

/// A file system call that failed.
///
/// - Invariant: `code` is an `errno` value, never 0.
public struct DiskError: Error, Equatable, Sendable, CustomStringConvertible {
    /// The call that failed.
    public enum Operation: String, Sendable {
        /// Opening or creating a file.
        case open
        /// Reading bytes.
        case read
        /// Writing bytes.
        case write
        /// Reserving space.
        case allocate
        /// Making a file's bytes durable.
        case sync
        /// Making a directory's names durable.
        case syncDirectory
        /// Making everything on a file system durable.
        case syncFileSystem
        /// Cutting a file.
        case truncate
        /// Asking for a file's size.
        case size
        /// Asking what lies under a path.
        case stat
        /// Giving a file another name.
        case rename
        /// Removing a file or an empty directory.
        case remove
        /// Creating a directory.
        case makeDirectory
        /// Listing a directory.
        case list
        /// Locking a directory.
        case lock
        /// Asking how much room there is.
        case room
    }

    /// The call that failed.
    public let operation: Operation
    /// The file or directory.
    public let path: String
    /// The `errno` value.
    public let code: Int32

    /// Describes a failure.
    public init(_ operation: Operation, _ path: String, _ code: Int32) {
        self.operation = operation
        self.path = path
        self.code = code
    }

    /// Whether bytes or names that were to be written may not be there.
    public var isOfWriting: Bool {
        switch operation {
        case .write, .allocate, .sync, .syncDirectory, .syncFileSystem, .truncate, .rename: true
        default: false
        }
    }

    /// Whether only room was missing, so that the call can be tried again later.
    ///
    /// This is never true for a sync: after a failed one, nobody knows what the disk holds.
    public var isOutOfRoom: Bool {
        (code == ENOSPC || code == EDQUOT)
            && ![.sync, .syncDirectory, .syncFileSystem].contains(operation)
    }

    /// The error of a write for which there is no room.
    public static func outOfRoom(_ path: String) -> DiskError { DiskError(.write, path, ENOSPC) }

    /// The error for a sync whose failure the kernel has already reported to somebody else.
    public static func lostSync(_ path: String) -> DiskError { DiskError(.sync, path, EIO) }

    /// Whether a rename would have led to another file system.
    public var isBetweenFileSystems: Bool { code == EXDEV }

    /// Whether there is nothing under the path.
    public var isMissing: Bool { code == ENOENT }

    /// Whether the system had no descriptor or no memory left: nothing is wrong with the disk.
    ///
    /// A write or a sync without memory does not count: it may have lost bytes.
    public var isShortage: Bool {
        code == EMFILE || code == ENFILE
            || (code == ENOMEM && (!isOfWriting || operation == .rename))
    }

    /// Whether the user may not enter a directory on the way to the path.
    public var isOutOfReach: Bool { operation == .stat && code == EACCES }

    /// Whether the user or the sandbox lacks the right for the call.
    public var isForbidden: Bool { code == EACCES || code == EPERM }

    /// Whether a directory cannot be removed since something is still in it.
    public var isNotEmpty: Bool { operation == .remove && code == ENOTEMPTY }

    /// Whether the medium could not give back what is stored there.
    public var isUnreadable: Bool { operation == .read && code == EIO }

    /// Whether a file cannot be opened since its file system is read-only, or has shut down.
    public var isOfFailedFileSystem: Bool { operation == .open && (code == EROFS || code == EIO) }

    /// Whether another process holds the lock.
    public var isHeldByAnother: Bool { code == EWOULDBLOCK }

    /// `write /var/lib/x: error 5 (Input/output error)`.
    public var description: String {
        "\(operation.rawValue) \(path): error \(code) (\(ErrorText.of(code)))"
    }
}
