import Disk
import Glibc
import Model
import NIOCore
import Raft
import RecordBatch
import Testing

@testable import RaftLog

/// Cleaning, which releases before 0.4.0 do not have: there nothing conforms to this.
protocol CleansLogs {
    /// Cleans group 1001.
    func cleanLog() throws
}

/// Data directories as texts: what one holds, then all of its bytes that are not zeros.
///
/// This file and `GoldenFiles.swift` are compiled with the sources and tests of former releases,
/// too, so that each can leave a directory for later ones; see `golden/README.md`.
@Suite struct ReleaseDirectory {
    /// Sizes so small that segments are full after a few batches.
    static var options: RaftLogOptions {
        var options = Harness.options
        options.segmentBytesMax = 600
        return options
    }

    @Test func `a directory of this release is read elsewhere as it was left`() throws {
        let text = try Self.make()
        try Self.open(text)
        guard let release = getenv("MARTLET_RELEASE").map({ String(cString: $0) }) else { return }
        #expect(text.utf8.count < 200 << 10)
        try GoldenFiles.write(text, release, in: "releases")
    }

    // MARK: What is written

    /// Fills a directory and returns its text, as if the process had been killed then.
    static func make() throws -> String {
        let files = Harness.newFiles()
        var harness = try Harness(files, options: options)
        try fill(harness)
        try harness.close()
        // What comes now is in the write-ahead log, and in no checkpoint.
        harness = try Harness(files, options: options)
        try goOn(harness)
        let lines = try describe(harness) + pack("", files)
        return lines.joined(separator: "\n") + "\n"
    }

    private static func fill(_ harness: Harness) throws {
        // Cleaned, where the release can do that.
        try addSegments(4, to: try harness.create(1001, isAlone: true), harness)
        let known: Any = harness
        try (known as? any CleansLogs)?.cleanLog()
        // The beginning is forgotten.
        let trimmed = try harness.create(1002)
        try addSegments(4, to: trimmed, harness)
        try trim(trimmed, below: 9, harness)
        // Entries of several terms, some without a payload, the last ones not committed.
        let voter = try harness.create(1003)
        try harness.append(voter, term: 1, [nil] + batches(0..<9), commit: 6)
        try harness.append(voter, term: 2, [nil] + batches(9..<12), commit: 10)
        // A state machine's snapshot in the place of the first entries, as controllers have it.
        let machine = try harness.create(1004)
        try harness.append(machine, term: 1, batches(0..<14), commit: 14)
        let saved = Box<Result<Void, RaftLogError>>()
        let snapshot = try RecoveryTests.snapshot(machine, at: 12)
        harness.directory.saveSnapshot(1004, snapshot) { saved.set($0) }
        harness.run()
        try #require(saved.value).get()
        try harness.append(try harness.create(1005), term: 1, batches(0..<3), commit: 3)
    }

    private static func goOn(_ harness: Harness) throws {
        let cleaned = try #require(harness.groups[1001])
        try addSegments(1, to: cleaned, harness)
        try harness.append(cleaned, term: 1, batches(30..<31), commit: cleaned.lastIndex + 1)
        let trimmed = try #require(harness.groups[1002])
        try harness.append(trimmed, term: 1, batches(40..<43), commit: trimmed.lastIndex + 2)
        try trim(trimmed, below: 14, harness)
        // Another leader's entries replace those that were not committed; then there is a vote.
        let voter = try #require(harness.groups[1003])
        try harness.append(voter, term: 4, from: 12, [nil] + batches(20..<22), commit: 12)
        let vote = HardState(term: 5, vote: NodeID(owner: 2, incarnation: 1), commit: 12)
        try harness.submit([voter.prepare(entries: [], hardState: vote, snapshot: nil)])
        let deleted = Box<Result<Void, RaftLogError>>()
        harness.directory.delete(1005) { deleted.set($0) }
        harness.groups[1005] = nil
        harness.run()
        try #require(deleted.value).get()
        try harness.append(try harness.create(1006), term: 1, batches(0..<2), commit: 1)
    }

    /// Batches of two records with keys, so that they can be cleaned.
    private static func batches(_ numbers: Range<Int>) -> [BatchPayload?] {
        numbers.map { number in
            var builder = RecordBatchBuilder()
            for key in ["k\(number % 4)", "only\(number)"] {
                let value = Array("v\(number)".utf8)
                builder.append(key: Array(key.utf8), value: value, timestamp: Int64(number * 10))
            }
            return BatchPayload(bytes: builder.build())
        }
    }

    /// Writes segments of three batches that end by command, with a state after each.
    private static func addSegments(_ count: Int, to log: GroupLog, _ harness: Harness) throws {
        for _ in 0..<count {
            let first = Int(log.lastIndex.rawValue)
            let entries = batches(first..<first + 3)
            try harness.append(log, term: 1, entries, commit: log.lastIndex + 3)
            let end = try StatePointTests.command(harness, log, .endSegment(time: 7))
            let saved = Box<Result<Int, RaftLogError>>()
            let state = { @Sendable in [UInt8(first), 1, 2] }
            harness.directory.saveState(log.identity.group, after: end, state) { saved.set($0) }
            harness.run()
            _ = try #require(saved.value).get()
        }
    }

    private static func trim(_ log: GroupLog, below offset: Offset, _ harness: Harness) throws {
        let done = Box<Result<Void, RaftLogError>>()
        let group = log.identity.group
        harness.directory.trim(group, below: offset, upTo: log.lastIndex) { done.set($0) }
        harness.run()
        try #require(done.value).get()
        log.adoptBeginning()
    }

    // MARK: What is read

    /// Opens the directory of a text, expects what the text says, and goes on with it.
    static func open(_ text: String) throws {
        let lines = text.split(separator: "\n")
        let kept = lines.prefix { !$0.hasPrefix("directory ") && !$0.hasPrefix("file ") }
        let files = Harness.newFiles()
        try unpack(lines[kept.endIndex...], to: files)
        let harness = try Harness(files, options: options)
        #expect(harness.directory.damage == nil)
        #expect(!harness.directory.hasTornEnd)
        let found = try describe(harness)
        #expect(found == kept.map(String.init))
        for log in harness.groups.values {
            try harness.append(log, term: log.hardState.term, batches(90..<91))
        }
        let grown = try describe(harness)
        #expect(grown.count == found.count + 2 * harness.groups.count)
        try harness.close()
        #expect(try describe(try Harness(files, options: options)) == grown)
    }

    /// What a directory holds, as its readers see it: each group's vote, beginning, end and state,
    /// each entry and each batch.
    private static func describe(_ harness: Harness) throws -> [String] {
        try harness.groups.keys.sorted().flatMap { group -> [String] in
            let log = try #require(harness.groups[group])
            log.adoptBeginning()
            #expect(log.suspicion == nil)
            let (identity, hard) = (log.identity, log.hardState)
            let state = try harness.directory.loadState(of: log)
            return [
                "group \(group.rawValue), \(identity.topicName), replica \(identity.node.rawValue)",
                "term \(hard.term.rawValue), vote \(hard.vote.rawValue)",
                "begins after entry \(log.firstIndex.rawValue - 1), "
                    + "at offset \(log.logStartOffset.rawValue)",
                "state after entry \(state?.point.index.rawValue ?? 0): "
                    + FormatTests.hex(state?.state ?? []),
            ]
                + (try harness.readAll(log)).map { entry in
                    let bytes = entry.payload.copyBytes()
                    return "entry \(entry.index.rawValue), term \(entry.term.rawValue), "
                        + "\(bytes.count) bytes, checksum \(crc32c(bytes))"
                }
                + (try readBatches(log, harness))
        }
    }

    /// The batches that a consumer gets who begins at the log's first offset.
    private static func readBatches(_ log: GroupLog, _ harness: Harness) throws -> [String] {
        var (lines, offset): ([String], Offset) = ([], log.logStartOffset)
        while offset < log.nextOffset {
            let done = Box<Result<[UInt8], RaftLogError>>()
            harness.directory.readBatches(
                log.identity.group,
                from: offset,
                below: log.nextOffset,
                maxBytes: 1
            ) { result in
                done.set(result.map { Array($0.readableBytesView) })
            }
            harness.run()
            let bytes = try #require(done.value).get()
            let header = try #require(RecordBatchHeader(bytes))
            #expect(header.batchSize == bytes.count)
            #expect(header.crc == crc32c(Array(bytes[21...])))
            lines.append(
                "batch \(header.baseOffset.rawValue)...\(header.lastOffset.rawValue), "
                    + "\(header.recordCount) records, checksum \(crc32c(bytes))"
            )
            offset = header.lastOffset + 1
        }
        return lines
    }

    // MARK: The directory's files

    /// The names and bytes in a folder of the directory, 32 bytes a line; lines of zeros are left
    /// out.
    private static func pack(_ folder: String, _ files: MemoryFiles) throws -> [String] {
        try files.list(Harness.root + folder).flatMap { name -> [String] in
            let path = "\(folder)/\(name)"
            guard let bytes = files.contents(of: Harness.root + path) else {
                return ["directory \(path)"] + (try pack(path, files))
            }
            let lines = stride(from: 0, to: bytes.count, by: 32).compactMap { place -> String? in
                let line = bytes[place..<min(place + 32, bytes.count)]
                return line.allSatisfy { $0 == 0 } ? nil : "\(place) \(FormatTests.hex(line))"
            }
            return ["file \(path) \(bytes.count)"] + lines
        }
    }

    private static func unpack(_ lines: ArraySlice<Substring>, to files: MemoryFiles) throws {
        var last: (any OpenFile)?
        for line in lines {
            let words = line.split(separator: " ")
            switch words[0] {
            case "directory": try files.makeDirectory(Harness.root + words[1])
            case "file":
                let file = try files.open(Harness.root + words[1], .create)
                try file.truncate(to: try #require(UInt64(words[2])))
                last = file
            default:
                let digits = words[1].compactMap(\.hexDigitValue)
                let bytes = stride(from: 0, to: digits.count, by: 2).map { (at: Int) in
                    let (high, low) = (digits[at], digits[at + 1])
                    return UInt8(high * 16 + low)
                }
                try #require(last).write(bytes, at: try #require(UInt64(words[0])))
            }
        }
    }
}
