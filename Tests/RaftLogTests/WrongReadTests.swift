import Disk
import Glibc
import Model
import NIOCore
import Raft
import Testing

@testable import RaftLog

/// Reads go wrong for a moment, while the disk holds the right bytes.
@Suite struct WrongReadTests {
    /// An only copy after a loss of power; only the write-ahead log has its three entries.
    private func crashed() throws -> MemoryFiles {
        let harness = try Harness()
        let log = try harness.create(1001, isAlone: true)
        for seed: UInt64 in [1, 2, 3] { try harness.append(log, term: 1, [makeBatch(seed: seed)]) }
        harness.files.restart(after: .everythingUnsynced)
        return harness.files
    }

    private func entryCount(_ harness: Harness) throws -> Int {
        let log = try #require(harness.groups[1001])
        return try harness.readAll(log).count
    }

    @Test func `a start asks the disk again before it gives up a checkpoint`() throws {
        let files = try crashed()
        for path in files.paths where path.contains("/checkpoint.") {
            files.spoilCache(of: path, at: 40)
        }
        #expect(try entryCount(Harness(files)) == 3)
    }

    /// With a wrong header, the last frame looks like the end of the log.
    @Test(arguments: [false, true])
    func `a start asks the disk again before it gives up a frame`(inHeader: Bool) throws {
        let files = try crashed()
        let last = Array(Payload(makeBatch(seed: 3)).copyBytes().suffix(30))
        let path = try #require(files.paths.first { $0.hasSuffix("01.wal") })
        let place = try #require(files.contents(of: path)?.firstRange(of: last))
        let back = inHeader ? place.lowerBound % WALFormat.blockBytes : 0
        files.spoilCache(of: path, at: place.lowerBound - back)
        #expect(try entryCount(Harness(files)) == 3)
    }

    @Test func `a batch that is wrong in the page cache is read from the disk`() throws {
        let harness = try Harness(crashed())
        let whole = try harness.readBatches(from: 0, below: 3, maxBytes: 1000)
        let path = try #require(harness.files.paths.first { $0.hasSuffix(".log") })
        harness.files.spoilCache(of: path, at: 70)
        #expect(try harness.readBatches(from: 0, below: 3, maxBytes: 1000) == whole)
        harness.files.spoilCache(of: path, at: 70)
        #expect(try entryCount(harness) == 3)
    }

    @Test func `a fetch ends before a batch whose row it has not seen`() throws {
        let harness = try Harness(crashed())
        let bytes = try harness.readBatches(from: 0, below: 3, maxBytes: 1000)
        let store = try #require(harness.directory.writer.store(of: 1001))
        let reader = harness.directory.segments(store)
        let rows = [try reader.row(at: 1), try reader.row(at: 3)]
        #expect(SegmentReader.wholeBytes(of: ByteBuffer(bytes: bytes), rows) == rows[0].length)
    }

    @Test func `a start asks the disk again for a payload that it copies`() throws {
        let harness = try Harness(crashed())
        let store = try #require(harness.directory.writer.store(of: 1001))
        let row = try harness.directory.segments(store).row(at: 1)
        // Any file with the payload can stand for the write-ahead log.
        let path = try #require(harness.files.paths.first { $0.hasSuffix(".log") })
        let file = try harness.files.open(path, .read)
        let wal = [WALScanner.File(file: file, sequence: 1, bytes: try file.size())]
        let entry = WALEntry(row: row, file: 0, position: row.position)
        let whole = try Recovery.payload(of: entry, wal, in: "", harness.files).copyBytes()
        harness.files.spoilCache(of: path, at: 70)
        #expect(try Recovery.payload(of: entry, wal, in: "", harness.files).copyBytes() == whole)
    }

    @Test func `a shortage is tried again, and cannot be passed over if it lasts`() throws {
        let files = Harness.newFiles()
        let (path, strict) = ("\(Harness.root)/a", StrictFiles(files))
        files.fail(.open, code: EMFILE)
        let file = try strict.open(path, .create)
        files.failRead(times: 2, code: ENOMEM)
        _ = try? file.read(1, at: 0)
        #expect(throws: DiskError(.read, path, ENOMEM)) { try strict.finish() }
    }

    @Test(arguments: [DiskError.Operation.read, .size], [EIO, EBADMSG, ENOMEM])
    func `no failure to read a file can be passed over`(
        call: DiskError.Operation,
        code: Int32
    ) throws {
        let files = Harness.newFiles()
        let (path, strict) = ("\(Harness.root)/a", StrictFiles(files))
        let file = try strict.open(path, .create)
        for _ in 1...2 { files.fail(call, code: code) }
        _ = try? file.read(1, at: 0)
        _ = try? file.size()
        #expect(throws: DiskError(call, path, code)) { try strict.finish() }
    }

    @Test(arguments: [EIO, EACCES, ESTALE, EBADMSG])
    func `no failure to open a file for reading can be passed over`(code: Int32) throws {
        let files = Harness.newFiles()
        let (path, strict) = ("\(Harness.root)/a", StrictFiles(files))
        _ = try strict.open(path, .create)
        for _ in 1...2 { files.fail(.open, code: code) }
        _ = try? strict.open(path, .read)
        #expect(throws: DiskError(.open, path, code)) { try strict.finish() }
    }

    @Test func `other work of the reader's thread does not count as a read`() throws {
        let harness = try Harness(crashed())
        let directory = harness.directory
        let (inRead, inOther) = (Box<Bool>(), Box<Bool>())
        directory.readEntries(1001, from: 1, to: 2, maxBytes: 1) { _ in
            inRead.set(directory.isReading)
        }
        harness.reader.run { inOther.set(directory.isReading) }
        harness.run()
        #expect(inRead.value == true && inOther.value == false)
    }
}
