import Disk
import Model

/// A file of the write-ahead log.
struct WALFile {
    var file: any OpenFile
    /// Which file of the log it is, or was before it became free.
    var sequence: UInt64
    var bytes: UInt64
}

/// The write-ahead log's files: the one that is written, full ones, free ones, and the making of
/// new ones.
///
/// - Thread: the writer's only; new files are zeroed on the housekeeper's.
/// - Invariant: a file is filled with zeros before its first use; then it is renamed and
///   overwritten. One that was never filled, or was emptied to make room, is filled again.
final class WALFiles {
    let directory: String
    /// Begins the names of files that have shown damage.
    static let damagedPrefix = "damaged-"
    /// Ends the names of those that are no longer part of the log.
    static let keptSuffix = ".bad"
    private let id: DirectoryID
    private let files: any FileStore
    private let bytes: UInt64
    private let countMax: Int
    private var spareNumber: UInt64 = 0
    private(set) var full: [WALFile] = []
    private(set) var free: [WALFile] = []
    /// Files that were never filled, or have given their room to others: they become spare ones.
    private var unfilled: [String] = []
    /// The spare file that is being zeroed.
    private var sparePath: String?
    /// Whether there is one.
    var isMakingSpare: Bool { sparePath != nil }

    init(root: String, id: DirectoryID, files: any FileStore, options: RaftLogOptions) {
        directory = "\(root)/wal"
        self.id = id
        self.files = files
        bytes = UInt64(options.walFileBytes)
        countMax = max(2, options.walFilesMax)
    }

    /// Takes over the files that recovery found; none of them is needed any more.
    ///
    /// Smaller ones than the settings say are filled up when they are wanted, if there is room.
    func adopt(_ found: [WALFile]) {
        let room = try? files.room(of: directory).bytesFree
        let isRoomy = room.map { $0 > 2 * bytes } ?? false
        for file in found { takeFree(file, atLeast: isRoomy ? bytes : bytes / 2) }
    }

    /// Whether there is any file that can be written to, now or later.
    var hasFiles: Bool { !free.isEmpty || !full.isEmpty }

    /// Lets a file be used again as it is, unless it is too small for that.
    private func takeFree(_ file: WALFile, atLeast least: UInt64) {
        var file = file
        file.bytes -= file.bytes % UInt64(WALFormat.blockBytes)
        if file.bytes >= least { free.append(file) } else { unfilled.append(file.file.path) }
    }

    /// Gives a new file its size, its zeros and its header; blocks.
    ///
    /// - Parameter stepBytes: the disk is given so many zeros at a time. A sync of the file that is
    ///   written to meanwhile waits for all that the disk has taken before.
    /// - Throws: out of room before anything is written if the zeros would not fit: what is left
    ///   belongs to those who have less time.
    static func fill(
        _ path: String,
        bytes: UInt64,
        stepBytes: UInt64 = .max,
        _ id: DirectoryID,
        _ files: any FileStore
    ) throws(DiskError) -> any OpenFile {
        let directory = path[..<(path.lastIndex(of: "/") ?? path.endIndex)]
        guard try files.room(of: String(directory)).bytesFree > bytes else {
            throw DiskError.outOfRoom(path)
        }
        let file = try files.open(path, .create)
        try file.write(WALFormat.fileHeader(id, sequence: 0), at: 0)
        var position = UInt64(WALFormat.blockBytes)
        repeat {
            let end = position + min(stepBytes, bytes - min(position, bytes))
            try file.writeZeros(from: position, to: end)
            try file.sync()
            position = end
        } while position < bytes
        return file
    }

    private func nextSparePath() throws(DiskError) -> String {
        if let path = unfilled.popLast() { return path }
        repeat {
            spareNumber += 1
        } while try files.kind(of: "\(directory)/spare-\(spareNumber).wal") != nil
        return "\(directory)/spare-\(spareNumber).wal"
    }

    /// Makes a file on the spot: only when there is none at all.
    ///
    /// If there is no other room, it takes that of the files that were set aside, now or earlier.
    func makeFirst() throws(DiskError) {
        let path = try nextSparePath()
        var bytes = bytes
        let file: any OpenFile
        do throws(DiskError) { file = try Self.fill(path, bytes: bytes, id, files) } catch {
            let damaged = try files.list(directory).filter { $0.hasSuffix(Self.keptSuffix) }
            guard error.isOutOfRoom, !damaged.isEmpty else { throw error }
            for name in damaged { try files.open("\(directory)/\(name)", .write).truncate(to: 0) }
            // A little smaller, so that it fits in any case.
            bytes -= UInt64(WALFormat.blockBytes)
            file = try Self.fill(path, bytes: bytes, id, files)
        }
        try files.syncDirectory(directory)
        free.append(WALFile(file: file, sequence: 0, bytes: bytes))
    }

    /// Whether another file should be made in the background.
    ///
    /// - Parameter needed: what the longest entry that waits needs of a file; bytes.
    func wantsSpare(current: Bool, for needed: UInt64) -> Bool {
        guard !isMakingSpare else { return false }
        if !unfilled.isEmpty { return true }
        // No number of smaller files makes up for one that is large enough.
        if needed > 0, !(free + full).contains(where: { $0.bytes >= needed }) { return true }
        return free.isEmpty && full.count + free.count + (current ? 1 : 0) < countMax
    }

    /// Begins to make a file: its path and size for the housekeeper's job.
    func beginSpare(for needed: UInt64) throws(DiskError) -> (path: String, bytes: UInt64) {
        let path = try nextSparePath()
        sparePath = path
        return (path, max(bytes, needed))
    }

    /// A file was made, or, if it is nil, could not be.
    func endSpare(_ file: WALFile?) {
        sparePath = nil
        if let file { free.append(file) }
    }

    /// Takes a free file for `sequence`, renamed and with a new header; nil when there is none of
    /// at least `needed` bytes.
    ///
    /// The header is not synced here: the first frame's sync takes it along, and until then a
    /// reader finds either header and no frame.
    func take(sequence: UInt64, atLeast needed: UInt64) throws(DiskError) -> WALFile? {
        let path = Self.path(directory, sequence)
        // Nothing may take this name while somebody writes to the file that has it.
        guard path != sparePath else { return nil }
        let fitting = free.indices.filter { free[$0].bytes >= needed }
        let named = fitting.first { free[$0].file.path == path }
        guard var place = named ?? fitting.first else { return nil }
        if named == nil {
            try files.rename(free[place].file.path, to: path)
            // A loss of power may have left one that had this name, and no header for it.
            unfilled.removeAll { $0 == path }
            if let old = free.firstIndex(where: { $0.file.path == path }) {
                free.remove(at: old)
                if old < place { place -= 1 }
            }
        }
        // Named so from now on, also if the header has to wait for room.
        free[place].file = try files.open(path, .write)
        try free[place].file.write(WALFormat.fileHeader(id, sequence: sequence), at: 0)
        var taken = free.remove(at: place)
        taken.sequence = sequence
        return taken
    }

    func retire(_ file: WALFile) { full.append(file) }

    /// Gives back the file that was retired last.
    func takeBack() -> WALFile? { full.popLast() }

    /// Gives the disk the end of a file; false if it would get too short to be used again.
    func shorten(_ file: inout WALFile, by count: Int) throws(DiskError) -> Bool {
        guard file.bytes >= bytes / 4 * 3 + UInt64(count) else { return false }
        do throws(DiskError) { try file.file.truncate(to: file.bytes - UInt64(count)) } catch {
            guard error.isOutOfRoom else { throw error }
            return false
        }
        file.bytes -= UInt64(count)
        // Some file systems hand out no block before it is durable that it is free.
        try file.file.sync()
        return true
    }

    /// Does the same with a free file; false if none can.
    func shortenFree(by count: Int) throws(DiskError) -> Bool {
        for place in free.indices {
            var file = free[place]
            defer { free[place] = file }
            if try shorten(&file, by: count) { return true }
        }
        return false
    }

    /// A checkpoint made all files before `sequence` free.
    func release(before sequence: UInt64) {
        for file in full where file.sequence < sequence { takeFree(file, atLeast: bytes / 2) }
        full.removeAll { $0.sequence < sequence }
    }

    /// Removes free files while there are more files than there may be.
    ///
    /// The largest free ones stay, at least one: a long entry may wait for it, or come again.
    func removeSurplus(current: Bool) throws(DiskError) {
        while free.count > 1, full.count + free.count + (current ? 1 : 0) > countMax,
            let place = free.indices.min(by: { free[$0].bytes < free[$1].bytes })
        {
            // Not in the background: the next file of the log may take this name.
            do throws(DiskError) { try files.remove(free[place].file.path) } catch {
                guard error.isOutOfRoom else { throw error }
                return
            }
            free.remove(at: place)
        }
    }

    static func path(_ directory: String, _ sequence: UInt64) -> String {
        let digits = String(sequence, radix: 16)
        return "\(directory)/" + String(repeating: "0", count: 16 - digits.count) + digits + ".wal"
    }
}
