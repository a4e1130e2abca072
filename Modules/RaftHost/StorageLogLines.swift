import Disk
public import Logging
public import RaftLog
import Systemd

/// What a daemon says of its write-ahead log; both daemons say it in the same words.
public enum StorageLogLines {
    /// A crash had cut the last write short.
    public static func truncated(_ logger: Logger) {
        logger.notice(
            """
            The last write before a crash is incomplete, and is cut; it was not acknowledged, \
            unless the disk has damaged it since
            """,
            metadata: ["message-id": "\(MessageID.logTruncated)"]
        )
    }

    /// The directory of a deleted group stays, since the daemon cannot remove all of it.
    public static func notRemoved(_ path: String, _ logger: Logger) {
        logger.warning(
            """
            \(path) is left of a deleted copy, and this daemon cannot remove all of it. \
            Nothing reads it; remove it by hand to free its room
            """
        )
    }

    static func identityRestored(_ path: String, _ logger: Logger) {
        logger.warning(
            "\(path) was removed or damaged while it was in use, and has been written again"
        )
    }

    static func identityNotRestored(in path: String, _ error: RaftLogError, _ logger: Logger) {
        logger.error(
            """
            \(path)/directory_id is missing or damaged, and cannot be written again: \(error). \
            Do not stop this daemon before it has written the file: a start needs it
            """
        )
    }

    /// A file system has stopped saying how much room it has, or says it again.
    static func room(isKnown: Bool, in path: String, _ logger: Logger) {
        if isKnown {
            logger.notice("The file system of \(path) says again how much room it has")
        } else {
            logger.error(
                """
                The file system of \(path) no longer says how much room it has, so a disk that \
                fills up is not noticed in time. Look at it: df \(path); dmesg
                """
            )
        }
    }

    /// Names the inodes if they are scarcer than the bytes: `df` alone would show room.
    static func freeShare(of room: DiskRoom) -> String {
        let bytes = DiskRoom(bytesFree: room.bytesFree, bytesTotal: room.bytesTotal)
        let what = room.percentFree < bytes.percentFree ? " of its inodes" : ""
        return "\(Int(room.percentFree)) %\(what) are free"
    }

    /// Why a disk counts as full: neither `df` nor the daemon sees a user's quota.
    static func lack(of room: DiskRoom, _ limits: DiskLimits) -> String {
        let share = freeShare(of: room)
        guard room.percentFree >= Double(max(limits.lowPercent, 1)) else { return share }
        return "\(share), but that is too little for the log, or a quota is used up"
    }

    /// The disk has another state than before.
    ///
    /// - Parameter directory: the data directory on it, if the daemon has several.
    static func disk(
        _ state: DiskState,
        after before: DiskState,
        room: DiskRoom,
        of directory: String?,
        limits: DiskLimits,
        _ logger: Logger
    ) {
        let disk = directory.map { "The disk of \($0)" } ?? "The disk"
        let records = "clients' records" + (directory == nil ? "" : " for partitions there")
        let percent = state == .full ? lack(of: room, limits) : freeShare(of: room)
        switch state {
        case .full where !limits.keepsRecords:
            logger.error(
                "\(disk) is full (\(percent)): the metadata can take only a few more changes",
                metadata: ["message-id": "\(MessageID.diskFull)"]
            )
        case .full:
            logger.error(
                """
                \(disk) is full (\(percent)): \(records) are refused until there is room; \
                reads, deletions and everything else go on
                """,
                metadata: ["message-id": "\(MessageID.diskFull)"]
            )
        case .low where before == .ample:
            logger.warning(
                "\(disk) is nearly full: \(percent)",
                metadata: ["message-id": "\(MessageID.diskLow)"]
            )
        case .low, .ample:
            logger.notice(
                "\(disk) has room again: \(percent)",
                metadata: ["message-id": "\(MessageID.diskHasRoom)"]
            )
        }
    }

    /// Damage was found in the write-ahead log; nothing is said of a sound one.
    public static func damaged(_ directory: LogDirectory, _ logger: Logger) {
        guard let damage = directory.damage ?? directory.setAside.first.map({ _ in "bad sectors" })
        else { return }
        let files = directory.setAside.joined(separator: ", ")
        let kept = files.isEmpty ? "" : ", and the file is set aside: \(files)"
        logger.error(
            """
            The write-ahead log was damaged (\(damage)); copies that cannot be used any more have \
            lines of their own\(kept)
            """,
            metadata: ["message-id": "\(MessageID.logFileDamaged)"]
        )
    }

    /// The disk took long to make writes durable; `count` times since this was said last.
    ///
    /// - Parameter directory: the data directory, if it is not the first one.
    public static func slowSync(
        _ longest: Duration,
        count: Int,
        in directory: String? = nil,
        _ logger: Logger
    ) {
        let place = directory.map { " in \($0)" } ?? ""
        let (seconds, attoseconds) = longest.components
        let tenths = attoseconds / 100_000_000_000_000_000
        let more = count == 1 ? "" : " (the longest of \(count) that took a second or more)"
        logger.warning(
            "A sync of the write-ahead log\(place) took \(seconds).\(tenths) s\(more)",
            metadata: ["message-id": "\(MessageID.diskSlow)"]
        )
    }
}
