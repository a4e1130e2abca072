import Synchronization

/// A file that reserves room on the disk, and gives it up piece by piece when the disk is full.
///
/// So a full disk does not stop what is small and must not fail: terms and votes, members, offsets,
/// deletions, a restart.
/// - Thread: any; the calls block on the disk.
/// - Invariant: the file is never larger than asked for, nor than a fiftieth of the file system.
public final class DiskReserve: Sendable {
    /// The file's name in its directory.
    public static let name = "reserve"

    private let path: String
    private let directory: String
    private let files: any FileStore
    private let bytesMax: UInt64
    /// Held while the file is changed.
    private let turn = Mutex(())
    /// Whether the file is known to hold its room: a copy of the directory may have made it a hole.
    private let isAllocated = Atomic(false)

    /// One piece is a quarter of what is left, but at least this; bytes.
    private static let pieceBytesMin: UInt64 = 1 << 20
    private static let share: UInt64 = 50
    /// The last part is a quarter of the whole reserve, but at most this; bytes.
    private static let lastPartBytesMax: UInt64 = 4 << 20

    /// Describes the reserve of a directory; nothing is read or written yet.
    ///
    /// - Parameter bytes: its size; 0 for none.
    public init(in directory: String, bytes: Int, _ files: any FileStore) {
        self.directory = directory
        self.files = files
        path = "\(directory)/\(Self.name)"
        bytesMax = UInt64(max(0, bytes))
    }

    /// How many bytes are held back now.
    public var bytes: UInt64 { turn.withLock { _ in size() } }

    /// How many bytes the reserve lacks, on a file system with this room.
    public func missing(in room: DiskRoom) -> UInt64 {
        let (target, held) = (target(in: room), bytes)
        return target > held ? target - held : 0
    }

    private func target(in room: DiskRoom) -> UInt64 { min(bytesMax, room.bytesTotal / Self.share) }

    private func size() -> UInt64 {
        guard (try? files.kind(of: path)) == .file else { return 0 }
        return (try? files.open(path, .read).size()) ?? 0
    }

    /// Frees a piece; false when nothing was left to free.
    public func give() -> Bool { give(leaving: 0, piece: nil) }

    /// Frees a piece, but nothing of the last part; false when only that is left.
    func giveButLastPart() -> Bool {
        let whole = (try? files.room(of: directory)).map(target) ?? 0
        return give(leaving: min(whole / 4, Self.lastPartBytesMax), piece: nil)
    }

    /// Frees `piece` bytes, or the usual piece; false when no more than `kept` bytes were left.
    func give(leaving kept: UInt64, piece: UInt64?) -> Bool {
        turn.withLock { _ in
            let size = size()
            guard size > kept else { return false }
            let piece = min(piece ?? max(Self.pieceBytesMin, size / 4), size - kept)
            do throws(DiskError) {
                try files.open(path, .write).truncate(to: size - piece)
                return true
            } catch { return false }
        }
    }

    /// Fills the reserve again, if at least `keeping` percent stay free; to be called regularly.
    public func refill(keeping percent: Int) {
        turn.withLock { _ in
            guard let room = try? files.room(of: directory) else { return }
            let target = target(in: room)
            let size = size()
            if size > target { return cut(to: target) }
            let kept = room.bytesTotal / 100 * UInt64(max(0, percent))
            let start = isAllocated.load(ordering: .relaxed) ? size : 0
            guard start < target, room.bytesFree >= kept + (target - size) else { return }
            do throws(DiskError) {
                try files.open(path, .create).allocate(from: start, to: target)
                isAllocated.store(true, ordering: .relaxed)
            } catch {
                // Others have taken the room meanwhile: give back the part that was reserved.
                cut(to: size)
            }
        }
    }

    /// Frees what the file holds beyond the size that is asked for now, however full the disk is.
    public func dropSurplus() {
        turn.withLock { _ in if size() > bytesMax { cut(to: bytesMax) } }
    }

    private func cut(to size: UInt64) { try? files.open(path, .write).truncate(to: size) }
}
