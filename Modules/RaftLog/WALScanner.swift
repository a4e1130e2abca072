import Disk
import Model
import Raft

/// How the reading of a write-ahead log ended.
enum WALEnd: Equatable, Sendable {
    /// Behind the last whole frame; a torn one may begin there.
    case tail(WALPosition)
    /// Where the disk refuses to read, so that nobody knows whether another frame follows.
    case unreadable(WALPosition)
    /// Where a file is cut short or missing, as no crash leaves it.
    case lost(WALPosition)

    var place: WALPosition {
        switch self {
        case .tail(let place), .unreadable(let place), .lost(let place): place
        }
    }
}

/// One frame whose header and records are right.
struct ScannedFrame {
    var header: FrameHeader
    /// Which of the scanner's files it is in, and where its payloads begin.
    var file: Int
    var payloads: UInt64
    var records: [(group: RaftGroupID, record: WALRecord)]
    /// Which of the records are entries whose payload is wrong.
    var damagedRecords: Set<Int> = []
    /// Where the groups of the frame before this one stood after it; nil if that is not known.
    var repeats: [(group: RaftGroupID, record: WALRecord)]?
    /// Whether it has such repeats, but they are damaged or cannot be read.
    var hasWrongRepeats: Bool { header.repeatCount > 0 && repeats == nil }
    /// How many frames are missing before this one.
    var missing: UInt64 = 0
    /// Whether the disk could not give back all of its payloads.
    var isUnreadable = false
}

/// Reads the frames of a write-ahead log in order, verifies them, and says how it ends.
///
/// A bad frame with nothing valid behind it is torn, and is the end. One with a valid frame behind
/// it was durable: reading goes on there, and that frame says what the bad one held.
/// - Thread: any; writes nothing.
struct WALScanner {
    /// A file and where it stands in the log.
    struct File {
        var file: any OpenFile
        var sequence: UInt64
        var bytes: UInt64
        /// Whether something in it was damaged or could not be read.
        var isDamaged = false
    }

    /// A frame that stands at the log's end or behind it, and has the number of the next one: an
    /// empty frame, its copy, or what is left of a torn one.
    struct Leftover {
        /// Which of the scanner's files.
        var file: Int
        var position: UInt64
        var bytes: Int
        var hasRecords: Bool
    }

    /// All files with a sequence, in its order.
    private(set) var files: [File]
    private let id: DirectoryID
    private var place: WALPosition
    private(set) var end: WALEnd?
    /// Whether the log ends with a frame of which only a part was written.
    private(set) var hasTornEnd = false
    /// Where damage was found.
    private(set) var damage: [WALPosition] = []
    /// What a crash has left behind the end.
    private(set) var leftovers: [Leftover] = []
    /// The records of the last frame.
    private(set) var lastFrame: [(group: RaftGroupID, record: WALRecord)] = []
    /// Where the last frame stands, and in which of the files.
    private(set) var lastPlace: (file: Int, position: UInt64, bytes: Int)?

    init(files: [File], id: DirectoryID, from place: WALPosition) {
        self.files = files.sorted { $0.sequence < $1.sequence }
        self.id = id
        self.place = place
    }

    /// The next frame; nil at the end, which ``end`` then describes.
    ///
    /// Behind damage it may be one without records, which only says what is missing.
    mutating func next() throws(RaftLogError) -> ScannedFrame? {
        var missing: UInt64 = 0
        while end == nil {
            if let here = files.firstIndex(where: { $0.sequence == place.file }),
                let (header, bytes) = try head(here, place.position), header.frame == place.frame,
                header.recordCount > 0 || missing > 0
            {
                var frame = try frame(here, header, bytes)
                frame.missing = missing
                return try take(frame)
            }
            if try goOnInNextFile() { continue }
            guard let later = try findLater() else {
                try finish()
                break
            }
            missing += later.frame - place.frame
            try noteDamage(before: later)
            place = later
        }
        return nil
    }

    /// Moves on behind a frame, unless it is the torn end.
    private mutating func take(_ frame: ScannedFrame) throws(RaftLogError) -> ScannedFrame? {
        if !frame.damagedRecords.isEmpty || frame.hasWrongRepeats {
            // A torn write can still be read. So a sector that cannot be read is damage.
            let later = try findLater()
            if later == nil, !frame.isUnreadable {
                hasTornEnd = true
                end = .tail(place)
                guard frame.missing > 0 else { return nil }
                // Its repeats still count: they tell what the missing frame before it held.
                var rest = frame
                (rest.records, rest.damagedRecords) = ([], [])
                return rest
            }
            files[frame.file].isDamaged = true
            damage.append(place)
        }
        guard frame.header.recordCount > 0 else { return frame }
        lastFrame = frame.records
        lastPlace = (frame.file, place.position, frame.header.bytes)
        place.position += UInt64(frame.header.bytes)
        place.frame += 1
        return frame
    }

    /// Whether the log goes on in the next file, where its first frame then stands.
    private mutating func goOnInNextFile() throws(RaftLogError) -> Bool {
        let first = UInt64(WALFormat.blockBytes)
        guard let next = files.firstIndex(where: { $0.sequence == place.file + 1 }),
            try head(next, first)?.header.frame == place.frame
        else { return false }
        place = WALPosition(file: place.file + 1, position: first, frame: place.frame)
        return true
    }

    /// The first frame with a higher number that verifies: then the one at the place was durable.
    ///
    /// A frame of the same number proves nothing: it is a seal (the empty frame behind the last
    /// one), or the torn frame itself.
    private mutating func findLater() throws(RaftLogError) -> WALPosition? {
        leftovers = []
        for number in files.indices where files[number].sequence >= place.file {
            let file = files[number]
            let first = UInt64(WALFormat.blockBytes)
            var position = file.sequence == place.file ? place.position : first
            while position < file.bytes {
                if let header = try head(number, position)?.header, header.frame >= place.frame {
                    guard header.frame == place.frame else {
                        return WALPosition(
                            file: file.sequence,
                            position: position,
                            frame: header.frame
                        )
                    }
                    leftovers.append(
                        Leftover(
                            file: number,
                            position: position,
                            bytes: header.bytes,
                            hasRecords: header.recordCount > 0
                        )
                    )
                }
                position += first
            }
        }
        return nil
    }

    /// Notes which files lack something between the present place and a later frame.
    private mutating func noteDamage(before later: WALPosition) throws(RaftLogError) {
        damage.append(place)
        for number in files.indices {
            let sequence = files[number].sequence
            guard sequence >= place.file, sequence <= later.file else { continue }
            let isWhole =
                if sequence == later.file, sequence > place.file {
                    later.position == UInt64(WALFormat.blockBytes)
                } else if sequence == place.file, sequence < later.file {
                    // It ends with a seal: what is missing was in the next one.
                    try head(number, place.position)?.header.frame == place.frame
                } else { false }
            if !isWhole { files[number].isDamaged = true }
        }
    }

    /// Ends the log at the present place.
    private mutating func finish() throws(RaftLogError) {
        if try lacksEnd() {
            end = .lost(place)
            damage.append(place)
            return
        }
        end = .tail(place)
        let count = WALFormat.frameHeaderBytes
        if let next = files.firstIndex(where: { $0.sequence == place.file + 1 }),
            try read(next, count, at: UInt64(WALFormat.blockBytes)) == nil
        {
            end = .unreadable(place)
            damage.append(place)
            return
        }
        guard let here = files.firstIndex(where: { $0.sequence == place.file }),
            place.position < files[here].bytes
        else { return }
        guard let block = try read(here, count, at: place.position) else {
            if try !hasOnlySeal(here) { end = .unreadable(place) }
            damage.append(place)
            return
        }
        // A frame that was begun: its header has the right numbers, and it does not verify. A seal
        // has no records, and nobody misses it.
        let header = block.withUnsafeBytes {
            FrameHeader($0, left: files[here].bytes - place.position)
        }
        guard let header, header.file == place.file, header.frame == place.frame,
            header.recordCount > 0
        else { return }
        hasTornEnd = true
    }

    /// Whether a file that may hold the next frame is cut short or missing.
    private mutating func lacksEnd() throws(RaftLogError) -> Bool {
        let first = UInt64(WALFormat.blockBytes)
        // A checkpoint points behind the beginning of a file only if a frame in it is durable.
        var isLost = place.position > first && !files.contains { $0.sequence == place.file }
        for (sequence, position) in [(place.file, place.position), (place.file + 1, first)] {
            guard let file = files.firstIndex(where: { $0.sequence == sequence }),
                try isCut(file, at: position)
            else { continue }
            files[file].isDamaged = true
            isLost = true
        }
        return isLost
    }

    /// Whether a file ends too early for the next frame, whose place in it is given.
    ///
    /// The size alone says nothing: settings change, and a full disk takes the end of a file. But
    /// a size is durable before the file is used, and a block is left behind every frame.
    private mutating func isCut(_ file: Int, at position: UInt64) throws(RaftLogError) -> Bool {
        let left = files[file].bytes - min(position, files[file].bytes)
        guard left >= UInt64(WALFormat.blockBytes) else { return true }
        guard let block = try read(file, WALFormat.frameHeaderBytes, at: position),
            let header = block.withUnsafeBytes({ FrameHeader($0, left: .max) }),
            header.file == files[file].sequence, header.frame == place.frame,
            header.recordCount > 0, UInt64(header.bytes) > left
        else { return false }
        // A full disk never leaves so little.
        if left < UInt64(WALFormat.endBytes) { return true }
        // A full disk may cut off a torn frame, but none that verifies: a start erases those.
        return try files[file].verified(header, at: position, id) != nil
    }

    /// Whether no frame but the seal can stand at the present place, which cannot be read.
    ///
    /// The seal is written twice, and the next frame leaves no copy behind. The last block of a
    /// file never takes anything else.
    private mutating func hasOnlySeal(_ file: Int) throws(RaftLogError) -> Bool {
        var position = place.position + UInt64(WALFormat.blockBytes)
        guard position < files[file].bytes else { return true }
        while position < files[file].bytes {
            if let header = try head(file, position)?.header, header.frame == place.frame,
                header.recordCount == 0
            {
                return true
            }
            position += UInt64(WALFormat.blockBytes)
        }
        return false
    }

    /// Gives back the room of a file that the log does not need.
    mutating func empty(_ place: Int) throws(RaftLogError) {
        let file = files[place].file
        try reading { () throws(DiskError) in try file.truncate(to: 0) }
        files[place].bytes = 0
    }
}

// MARK: Frames

extension WALScanner {
    private mutating func read(
        _ file: Int,
        _ count: Int,
        at position: UInt64
    ) throws(RaftLogError) -> [UInt8]? {
        try files[file].read(count, at: position)
    }

    private mutating func head(
        _ file: Int,
        _ position: UInt64
    ) throws(RaftLogError) -> (header: FrameHeader, bytes: [UInt8])? {
        try files[file].head(position, id)
    }

    /// The frame at the present place: its records, which of its payloads are wrong, its repeats.
    private mutating func frame(
        _ file: Int,
        _ header: FrameHeader,
        _ head: [UInt8]
    ) throws(RaftLogError) -> ScannedFrame {
        let start = place.position + UInt64(head.count)
        let path = files[file].file.path
        var frame = ScannedFrame(header: header, file: file, payloads: start, records: [])
        frame.records = try Self.records(
            head[WALFormat.frameHeaderBytes...],
            header.recordCount,
            "\(path), frame \(header.frame)"
        )
        let payloads = try read(file, header.payloadBytes, at: start)
        frame.isUnreadable = payloads == nil
        for (number, (_, record)) in frame.records.enumerated() {
            guard case .entry(let row) = record else { continue }
            if try !isRight(row, payloads, in: frame) { frame.damagedRecords.insert(number) }
        }
        guard header.repeatCount > 0 else { return frame }
        let place = header.payloadBytes - header.repeatBytes
        let repeats =
            if let payloads, payloads.count == header.payloadBytes {
                Array(payloads[place...])
            } else {
                try read(file, header.repeatBytes, at: start + UInt64(place)) ?? []
            }
        if repeats.count == header.repeatBytes, Checksum.crc(repeats) == header.repeatCRC {
            frame.repeats = try Self.records(
                repeats[...],
                header.repeatCount,
                "\(path), repeats of frame \(header.frame)"
            )
        }
        return frame
    }

    /// Whether an entry's payload is the one that was written.
    ///
    /// - Parameter payloads: all payloads of the frame; nil if the disk cannot give back all.
    private mutating func isRight(
        _ row: EntryRow,
        _ payloads: [UInt8]?,
        in frame: ScannedFrame
    ) throws(RaftLogError) -> Bool {
        let entryBytes = frame.header.payloadBytes - frame.header.repeatBytes
        guard row.position <= UInt64(entryBytes), row.length <= entryBytes - Int(row.position)
        else { return false }
        guard let payloads else {
            let own = try read(frame.file, row.length, at: frame.payloads + row.position)
            return own.map { Checksum.crc($0) == row.payloadCRC } ?? false
        }
        let from = Int(row.position)
        guard payloads.count >= from + row.length else { return false }
        return payloads.withUnsafeBytes {
            Checksum.crc(UnsafeRawBufferPointer(rebasing: $0[from..<from + row.length]))
        } == row.payloadCRC
    }

    private static func records(
        _ bytes: ArraySlice<UInt8>,
        _ count: Int,
        _ place: String
    ) throws(RaftLogError) -> [(group: RaftGroupID, record: WALRecord)] {
        var records: [(group: RaftGroupID, record: WALRecord)] = []
        do {
            var reader = ByteReader(bytes)
            for _ in 0..<count { records.append(try WALRecord.read(&reader)) }
        } catch {
            // The checksum is right: written by a program that knows more than this one.
            throw .damaged(path: place, reason: "\(error)")
        }
        return records
    }
}
