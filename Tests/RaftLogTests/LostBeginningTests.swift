import Disk
import Model
import Raft
import Testing

@testable import RaftLog

/// The lost end of the write-ahead log has said where a log begins.
@Suite struct LostBeginningTests {
    /// Two segments and a checkpoint; the file of the write-ahead log is too long for another one.
    private func begun(isAlone: Bool = true) throws -> (Harness, GroupLog) {
        var options = Harness.options
        options.walFileBytes = 512 << 10
        let harness = try Harness(options: options)
        let log = try harness.create(1001, isAlone: isAlone)
        try harness.fillKeyed(segments: 2, log)
        harness.directory.writer.beginCheckpoint()
        harness.run()
        return (harness, log)
    }

    private func loseEnd(_ harness: Harness) throws -> Harness {
        let path = try #require(harness.directory.writer.current).file.path
        harness.files.restart(after: .nothing)
        try harness.files.remove(path)
        return try Harness(harness.files, options: harness.options)
    }

    @Test(arguments: [0, 2])
    func `an only copy keeps what cleaning has left`(laterSegments: Int) throws {
        let (harness, log) = try begun()
        try harness.fillKeyed(segments: laterSegments, from: 2, log)
        try #require(try harness.clean() != nil)
        let left = try harness.readRecords()
        let again = try loseEnd(harness)
        let found = try #require(again.groups[1001])
        try #require(!found.isSuspect)
        #expect(try again.readRecords() == left)
        #expect(try again.directory.loadState(of: found)?.point.index == log.lastIndex)
        try again.fillKeyed(segments: 1, from: 4, found)
        let all = try again.readRecords()
        again.files.restart(after: .everythingUnsynced)
        #expect(try Harness(again.files, options: again.options).readRecords() == all)
    }

    @Test(arguments: [0, 2])
    func `cleaned records outlive damaged frames in the middle`(laterSegments: Int) throws {
        let (harness, log) = try begun()
        let path = try #require(harness.directory.writer.current).file.path
        let first = Int(harness.directory.writer.position)
        try harness.fillKeyed(segments: laterSegments, from: 2, log)
        try #require(try harness.clean() != nil)
        try harness.fillKeyed(segments: 1, from: 4, log)
        let end = Int(harness.directory.writer.position)
        try harness.fillKeyed(segments: 1, from: 5, log)
        let all = try harness.readRecords()
        harness.files.restart(after: .nothing)
        for position in stride(from: first, to: end, by: WALFormat.blockBytes) {
            try #require(harness.files.flipBit(of: path, at: position * 8))
        }
        let again = try Harness(harness.files, options: harness.options)
        try #require(again.groups[1001]?.isSuspect == false)
        #expect(try again.readRecords() == all)
    }

    @Test(arguments: [true, false])
    func `a log does not end before its beginning`(isAlone: Bool) throws {
        let (harness, log) = try begun(isAlone: isAlone)
        let path = try #require(harness.directory.writer.current).file.path
        let first = Int(harness.directory.writer.position)
        try harness.fillKeyed(segments: 2, from: 2, log)
        try #require(try harness.clean() != nil)
        // The frame here repeats the new beginning.
        let end = Int(harness.directory.writer.position)
        try harness.fillKeyed(segments: 1, from: 4, log)
        let all = try harness.readRecords()
        harness.files.restart(after: .nothing)
        for position in stride(from: first, to: end, by: WALFormat.blockBytes) {
            try #require(harness.files.flipBit(of: path, at: position * 8))
        }
        for _ in 1...2 {
            let again = try Harness(harness.files, options: harness.options)
            let found = try #require(again.groups[1001])
            try #require(found.isSuspect == !isAlone)
            #expect(found.firstIndex <= found.lastIndex + 1)
            #expect(found.initialState.0.commit <= found.lastIndex)
            if isAlone { #expect(try again.readRecords() == all) }
            again.files.restart(after: .everythingUnsynced)
        }
    }

    @Test func `an only copy begins behind the segments that were removed`() throws {
        let (harness, _) = try begun()
        try StatePointTests.trim(harness, below: 6)
        let left = try harness.readRecords(from: 6)
        #expect(try loseEnd(harness).readRecords() == left)
    }

    @Test func `a missing file of batches does not move the beginning`() throws {
        let (harness, log) = try begun()
        try harness.files.remove(SegmentPath.of(log.store.directory, 1, "log"))
        #expect(try loseEnd(harness).groups[1001]?.firstIndex == 1)
    }

    @Test func `a copy that has others stays suspect`() throws {
        let (harness, _) = try begun(isAlone: false)
        try #require(try harness.clean() != nil)
        #expect(try loseEnd(harness).groups[1001]?.isSuspect == true)
    }
}
