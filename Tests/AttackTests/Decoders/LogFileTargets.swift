import Disk
import Model
import Raft

@testable import RaftLog

/// Files of a data directory: what stands behind their checksums may be anything here.
extension FuzzTarget {
    private static let id = UniqueID(high: 7, low: 9)
    private static let directory = DirectoryID(id)
    private static let identity = GroupIdentity(
        group: 1_001,
        topicID: TopicID(id),
        topicName: "t",
        partition: 0,
        node: NodeID(owner: 1, incarnation: 1),
        members: [.init(node: NodeID(owner: 1, incarnation: 1), address: "h:9192")]
    )
    private static let members = ConfState(voters: [1, 2], learners: [3])
    private static let point = LogPoint(index: 7, term: 3, chain: 9, nextOffset: 40)

    /// Every entry's payload.
    private static let payload: [UInt8] = [1, 2, 3, 4]

    /// The first three entries of the group, with an offset each.
    private static let rows: [EntryRow] = {
        var rows: [EntryRow] = []
        var end = GroupState(identity: identity).start
        while rows.count < 3 {
            let index = end.index + 1
            let crc = Checksum.crc(payload)
            let row = EntryRow(
                index: index,
                term: 3,
                type: .normal,
                flags: [],
                baseOffset: end.nextOffset,
                offsetCount: 1,
                maxTimestamp: 1_000,
                length: payload.count,
                payloadCRC: crc,
                chain: Chain.next(after: end.chain, term: 3, index: index, type: 0, payloadCRC: crc)
            )
            rows.append(row)
            end = LogPoint(after: row)
        }
        return rows
    }()

    // MARK: The write-ahead log

    /// A whole log, of which only the beginning of each block is given; see ``SealedLog``.
    ///
    /// The first byte says which checksums are made right: none, the frames' own, or all.
    static let writeAheadLog = FuzzTarget("write-ahead-log") {
        logs.map { [3] + $0 }
    } _: { bytes in
        guard let choice = bytes.first.map({ $0 % 4 }) else { return 0 }
        var log = SealedLog(bytes.dropFirst(), directory, identity)
        if choice > 0 { log.seal(withPayloads: choice > 1) }
        do {
            let files = MemoryFiles()
            try files.makeDirectory("/w")
            for (number, file) in log.files.enumerated() {
                try files.open("/w/\(number).wal", .create).write(file, at: 0)
            }
            return try fold(files)
        } catch { return 0 }
    }

    /// Reads a log as a start does; the number tells which payloads are believed.
    private static func fold(_ files: MemoryFiles) throws -> Int {
        let start = WALPosition(file: 1, position: 4_096, frame: 1)
        let checkpoint = Checkpoint(
            sequence: 1,
            replayFrom: start,
            groups: [GroupState(identity: identity)],
            tombstones: []
        )
        let log = try WALScanner.open("/w", directory, files, syncs: false)
        var scanner = WALScanner(files: log, id: directory, from: start)
        var fold = LogFold(checkpoint, log: log)
        while let frame = try scanner.next() { try fold.take(frame, path: "/w") }
        if let end = scanner.end { try fold.finish(end) }
        let entries = fold.groups.values.flatMap(\.entries).filter(\.isWhole)
        return Set(entries.map(\.row.payloadCRC)).reduce(1) { $0 + Int($1) }
    }

    /// A log in one file and in two, with one and two frames missing, and with all other records.
    private static var logs: [[UInt8]] {
        func header(_ file: UInt64) -> [UInt8] {
            Array(WALFormat.fileHeader(directory, sequence: file)[..<WALFormat.frameHeaderBytes])
        }
        func frames(_ numbers: ClosedRange<UInt64>, in file: UInt64 = 1) -> [UInt8] {
            numbers.flatMap { number in
                let block = file == 1 ? number : number - 2
                return frame(WALPosition(file: file, position: 4_096 * block, frame: number))
            }
        }
        // The magic number alone: a block that is no frame.
        let hole = Array("MRTF".utf8) + [UInt8](repeating: 0, count: 60)
        let others = frame(
            WALPosition(file: 1, position: 4_096, frame: 1),
            [
                .hardState(HardState(term: 3, vote: 1, commit: 7)),
                .snapshot(SnapshotMark(point: point, confState: members, replacesLog: true)),
                .prefixTruncated(point), .prefixTruncated(point, hasBase: true),
                .tombstone(identity.topicID),
            ]
        )
        let logs = [
            [header(1), frames(1...5)],
            [header(1), frames(1...2), header(2), frames(3...5, in: 2)],
            [header(1), frames(1...1), hole, frames(3...5)],
            [header(1), frames(1...1), hole, hole, frames(4...5)], [header(1), others],
        ]
        return logs.map { Array($0.joined()) }
    }

    /// One of five frames that bring the group, three entries and what concerns them; the last one
    /// only says what was in the one before it.
    private static func frame(_ place: WALPosition) -> [UInt8] {
        let start = GroupState(identity: identity).start
        let members = WALRecord.configuration(ConfState(voters: [identity.node]), at: 1)
        func standing(from index: LogIndex, to end: LogPoint) -> WALRecord {
            .standing(Standing(term: 3, vote: 1, from: index, end: end))
        }
        func hardState(_ commit: LogIndex) -> WALRecord {
            .hardState(HardState(term: 3, vote: 1, commit: commit))
        }
        let second = LogPoint(after: rows[1])
        return switch place.frame {
        case 1: frame(place, [.created(identity), hardState(0)])
        case 2:
            frame(place, [], rows[..<2], [.created(identity), standing(from: 1, to: start)])
        case 3: frame(place, [hardState(2), members], [], [standing(from: 1, to: second)])
        case 4: frame(place, [], rows[2...], [members, standing(from: 3, to: second)])
        default: frame(place, [], [], [standing(from: 3, to: LogPoint(after: rows[2]))])
        }
    }

    /// A frame without the zeros at its end.
    private static func frame(
        _ place: WALPosition,
        _ records: [WALRecord],
        _ entries: ArraySlice<EntryRow> = [],
        _ repeats: [WALRecord] = []
    ) -> [UInt8] {
        let builder = FrameBuilder(copiedPayloadBytesMax: 64)
        builder.reset()
        for record in records { builder.add(record, group: identity.group) }
        for row in entries {
            builder.add(row, Payload(payload), group: identity.group)
        }
        let parts = builder.finish(file: 1, frame: 1, position: 0, directory: directory)
        let repeated = repeats.flatMap { $0.encoded(for: identity.group) }
        let recordBytes =
            entries.count * WALFormat.entryRecordBytes
            + records.reduce(0) { $0 + FrameBuilder.bytes(of: $1) }
        let payloadBytes = entries.count * payload.count
        let content = parts.flatMap { Array($0) }[WALFormat.frameHeaderBytes...]
            .prefix(recordBytes + payloadBytes)
        var header = FrameHeader(
            file: place.file,
            frame: place.frame,
            recordCount: records.count + entries.count,
            recordBytes: recordBytes,
            payloadBytes: payloadBytes + repeated.count
        )
        header.repeatCount = repeats.count
        header.repeatBytes = repeated.count
        header.repeatCRC = Checksum.crc(repeated)
        var frame = [UInt8](repeating: 0, count: WALFormat.frameHeaderBytes) + content + repeated
        let seed = WALFormat.seed(directory, file: place.file, position: place.position)
        Array(content.prefix(recordBytes)).withUnsafeBytes { records in
            frame.withUnsafeMutableBytes {
                if let start = $0.baseAddress {
                    header.store(to: start, seed: seed, records: records)
                }
            }
        }
        return frame
    }

    // MARK: Segments, checkpoints, snapshots

    /// The head of a segment's file with a row behind it, a group's known damage, and the text that
    /// makes a directory a data directory.
    ///
    /// As in the other files, the first byte says whether the checksums are made right.
    static let segments = FuzzTarget("segments") {
        let header = SegmentHeader(cluster: ClusterID(id), identity: identity, before: point)
        let text = DataDirectory(id: directory, cluster: ClusterID(id)).text
        return [
            [3] + header.encoded(SegmentHeader.rowsMagic) + rows[0].encoded(group: identity.group),
            [3] + KnownDamage.encoded([3...5, 9...9]), [3] + Array(text.utf8),
        ]
    } _: { bytes in
        guard let choice = bytes.first.map({ $0 % 4 }) else { return 0 }
        let content = Array(bytes.dropFirst())
        var whole = content
        if choice > 0, whole.count > 4 { seal(&whole, 0..<whole.count) }
        if KnownDamage.decoded(whole) != nil { return 1 }
        if DataDirectory.isReadable(choice > 0 ? sealedText(content) : content) { return 2 }
        guard content.count >= SegmentHeader.bytes + EntryRow.diskBytes else { return 0 }
        var head = Array(content[..<SegmentHeader.bytes])
        var row = Array(content[SegmentHeader.bytes...])
        if choice > 0 {
            seal(&head, 0..<SegmentHeader.bytes)
            row = row.withUnsafeBytes { EntryRow(fields: $0, index: 1) }
                .encoded(group: identity.group)
        }
        _ = try? SegmentHeader(reading: head, SegmentHeader.sideMagic, path: "f")
        guard let header = try? SegmentHeader(reading: head, SegmentHeader.rowsMagic, path: "f"),
            let row = row.withUnsafeBytes({
                EntryRow(verifying: $0, group: identity.group, index: 1)
            })
        else { return 0 }
        return 3 + Int((header.before.index.rawValue ^ row.term.rawValue) & 0xffff)
    }

    /// The text of a data directory with the checksum of its first three lines.
    private static func sealedText(_ bytes: [UInt8]) -> [UInt8] {
        let newline = UInt8(ascii: "\n")
        var text: [UInt8] = []
        for line in bytes.split(separator: newline).prefix(3) {
            text += line
            text.append(newline)
        }
        return text + Array("crc: \(Checksum.crc(text))\n".utf8)
    }

    /// What all groups of a directory are, as of one moment.
    static let checkpoints = FuzzTarget("checkpoints") {
        var state = GroupState(identity: identity)
        state.snapshot = SnapshotMark(point: point, confState: members, replacesLog: false)
        state.segments = [1, 8]
        state.suspicion = "why"
        let checkpoint = Checkpoint(
            sequence: 5,
            replayFrom: WALPosition(file: 1, position: 4_096, frame: 9),
            groups: [GroupState(identity: identity), state],
            tombstones: [identity]
        )
        return [[3] + checkpoint.encoded(directory)]
    } _: { bytes in
        guard bytes.count > 21 else { return 0 }
        var file = Array(bytes.dropFirst())
        if bytes[0] % 4 > 0 {
            withUnsafeBytes(of: UInt32(file.count).littleEndian) {
                file.replaceSubrange(12..<16, with: $0)
            }
            seal(&file, 0..<file.count)
        }
        guard let read = try? Checkpoint(reading: file, directory, path: "f") else { return 0 }
        return 1 + read.groups.count + 10 * read.tombstones.count + 100 * Int(read.sequence % 9)
    }

    /// Snapshots as files and as messages, and the changes of members that entries hold.
    static let snapshots = FuzzTarget("snapshots") {
        let state = SnapshotState(chain: 9, nextOffset: 40, state: [1, 2, 3]).payload
        let snapshot = Snapshot(
            metadata: SnapshotMetadata(index: 7, term: 3, confState: members),
            data: state
        )
        let file = SnapshotFile.encoded(snapshot, at: point, identity, ClusterID(id))
        let change = ConfChange(changes: [
            ConfChangeSingle(.addNode, NodeID(owner: 1, incarnation: 1))
        ])
        return [file, state.copyBytes(), members.encoded, change.bytes].map { [3] + $0 }
    } _: { bytes in
        guard let choice = bytes.first.map({ $0 % 4 }) else { return 0 }
        var file = Array(bytes.dropFirst())
        let isChange = (try? ConfChange(bytes: file)) != nil
        let isState = SnapshotState(Payload(file)) != nil
        let isMembers = ConfState.read(from: file) != nil
        if choice > 0 { sealSnapshot(&file) }
        if let (snapshot, point) = try? SnapshotFile.decode(file, identity, path: "f") {
            return 2 + Int(point.term.rawValue & 0xffff) + snapshot.data.count << 16
        }
        // These have no checksums: reaching them proves nothing.
        return isChange || isState || isMembers ? 1 : 0
    }

    /// Makes a snapshot's length and both of its checksums right.
    private static func sealSnapshot(_ file: inout [UInt8]) {
        guard file.count > 120, case let size = Int(file[12]), size > 100, size <= file.count
        else { return }
        withUnsafeBytes(of: UInt64(file.count - size).littleEndian) {
            file.replaceSubrange(size - 16..<size - 8, with: $0)
        }
        seal(&file, 0..<size - 4)
        withUnsafeBytes(of: Checksum.crc(Array(file[size...])).littleEndian) {
            file.replaceSubrange(size - 4..<size, with: $0)
        }
    }

    /// Puts the checksum of what stands before it at the end of a range.
    private static func seal(_ bytes: inout [UInt8], _ range: Range<Int>) {
        let end = range.upperBound - 4
        withUnsafeBytes(of: Checksum.crc(Array(bytes[range.lowerBound..<end])).littleEndian) {
            bytes.replaceSubrange(end..<range.upperBound, with: $0)
        }
    }
}

extension DataDirectory {
    fileprivate static func isReadable(_ bytes: [UInt8]) -> Bool {
        (try? DataDirectory(reading: bytes, path: "f")) != nil
    }
}
