import Disk
import Glibc
import Model
import NIOCore
import Raft
import TestBuild
import Testing

@testable import RaftLog

/// A full disk is a state, not an end: what is acknowledged waits in the write-ahead log.
@Suite struct FullDiskTests {
    private func fill(_ files: MemoryFiles) { files.setCapacity(files.usedBytes) }

    /// Appends batches of 4,000 bytes, one by one.
    private func append(_ count: Int, to log: GroupLog, _ harness: Harness) throws {
        for _ in 0..<count {
            let batch = makeBatch(bytes: 4_000, seed: log.lastIndex.rawValue + 1)
            try harness.append(log, term: 1, [batch], commit: log.lastIndex)
        }
    }

    @Test func `what is acknowledged on a full disk reaches its segments when there is room`()
        throws
    {
        let harness = try Harness()
        let log = try harness.create(1001)
        try append(1, to: log, harness)
        fill(harness.files)
        // Fewer than the write-ahead log has room for.
        try append(6, to: log, harness)
        #expect(harness.failure.value == nil)
        #expect(harness.directory.room()?.isShort == true)
        harness.files.setCapacity(nil)
        harness.directory.tryAgain()
        harness.run()
        #expect(harness.directory.room()?.isShort == false)
        #expect(try harness.readAll(log).count == 7)
        let copy = harness.files.copy()
        copy.restart(after: .everythingUnsynced)
        let recovered = try Harness(copy)
        #expect(try recovered.readAll(#require(recovered.groups[1001])).count == 7)
    }

    @Test func `writers wait while even the write-ahead log finds no room, and then go on`()
        throws
    {
        let harness = try Harness()
        let log = try harness.create(1001)
        try append(1, to: log, harness)
        fill(harness.files)
        var answers: [Box<Result<Void, RaftLogError>>] = []
        for _ in 0..<100 {
            let batch = makeBatch(bytes: 4_000, seed: log.lastIndex.rawValue + 1)
            let write = try harness.prepare(log, term: 1, [batch])
            let answer = Box<Result<Void, RaftLogError>>()
            harness.directory.submit([write]) { answer.set($0) }
            harness.run()
            answers.append(answer)
        }
        #expect(harness.failure.value == nil)
        #expect(answers.first?.value != nil)
        #expect(answers.last?.value == nil)
        harness.files.setCapacity(nil)
        harness.directory.tryAgain()
        harness.run()
        for answer in answers { try #require(answer.value).get() }
        #expect(try harness.readAll(log).count == 101)
        try harness.close()
    }

    /// Two groups on a full disk, and so many writes that even the write-ahead log has no room.
    private func stuck() throws -> (Harness, last: Box<Result<Void, RaftLogError>>) {
        let harness = try Harness()
        let log = try harness.create(1001)
        try append(1, to: log, harness)
        try append(8, to: harness.create(1002), harness)
        fill(harness.files)
        let last = Box<Result<Void, RaftLogError>>()
        for number in 1...40 {
            let write = try harness.prepare(log, term: 1, [makeBatch(bytes: 4_000)])
            harness.directory.submit([write]) { if number == 40 { last.set($0) } }
            harness.run()
        }
        #expect(last.value == nil)
        return (harness, last)
    }

    @Test func `a group is deleted while even the write-ahead log has no room, which makes some`()
        throws
    {
        let (harness, last) = try stuck()
        let done = Box<Result<Void, RaftLogError>>()
        harness.directory.delete(1002) { done.set($0) }
        harness.run()
        try #require(done.value).get()
        // What was there of it is gone, and others have taken the room.
        #expect(try harness.files.list("\(Harness.root)/partitions").count == 1)
        harness.directory.delete(1001) { _ in }
        harness.run()
        #expect(last.value != nil)
        #expect(harness.failure.value == nil)
        #expect(harness.directory.room()?.isShort == false)
        harness.files.restart(after: .everythingUnsynced)
        #expect(try Harness(harness.files).groups.isEmpty)
    }

    @Test func `a directory closes while writes wait for room, and they are refused`() throws {
        let (harness, last) = try stuck()
        let log = try #require(harness.groups[1001])
        try harness.close()
        #expect(throws: RaftLogError.closed) { try last.value?.get() }
        harness.files.restart(after: .everythingUnsynced)
        let again = try Harness(harness.files)
        let found = try #require(again.groups[1001])
        #expect(!found.isSuspect && found.lastIndex > 1 && found.lastIndex < log.lastIndex)
        again.files.setCapacity(nil)
        again.run()
        #expect(try again.readAll(found).count == Int(found.lastIndex.rawValue))
    }

    @Test func `a start without any room goes on with the old write-ahead log`() throws {
        var harness = try Harness()
        try append(1, to: harness.create(1001), harness)
        fill(harness.files)
        for life in 1...4 as ClosedRange<UInt64> {
            let log = try #require(harness.groups[1001])
            try append(1, to: log, harness)
            #expect(harness.directory.room()?.isShort == true)
            #expect(log.lastIndex == LogIndex(1 + life))
            let (chain, commit) = (log.chain(at: log.lastIndex), log.hardState.commit)
            if life == 2 { try harness.close() }
            harness.files.restart(after: life == 3 ? .nothing : .everythingUnsynced)
            harness = try Harness(harness.files)
            let found = try #require(harness.groups[1001])
            #expect(found.suspicion == nil)
            #expect(found.chain(at: found.lastIndex) == chain)
            #expect(found.hardState.commit <= commit)
            // The state machine gets everything, wherever it is.
            var seen: [LogIndex] = []
            try harness.directory.scan(1001, from: 1, to: found.lastIndex, headersOnly: true) {
                seen.append($0.index)
                #expect($1.count == BatchPayload.bytesMin)
            }
            #expect(seen.count == Int(found.lastIndex.rawValue))
        }
        harness.files.setCapacity(nil)
        harness.run()
        #expect(harness.directory.room()?.isShort == false)
        let log = try #require(harness.groups[1001])
        try append(20, to: log, harness)
        harness.files.restart(after: .everythingUnsynced)
        let last = try Harness(harness.files)
        #expect(try last.readAll(#require(last.groups[1001])).count == 25)
    }

    /// A full disk with six batches in the write-ahead log alone, the third of them damaged there.
    private func damagedAndFull(hasFreeFiles: Bool) throws -> MemoryFiles {
        let harness = try Harness()
        if hasFreeFiles {
            try RecoveryTests.fillFiles(harness)
            harness.directory.delete(1099) { _ in }
            harness.run()
        }
        let log = try harness.create(1001)
        try harness.append(log, term: 1, [nil])
        fill(harness.files)
        for seed in 2...7 as ClosedRange<UInt64> {
            let batch = makeBatch(bytes: 3_500, seed: seed)
            try harness.append(log, term: 1, [batch], commit: log.lastIndex)
        }
        #expect(harness.directory.room()?.isShort == true)
        harness.files.restart(after: .everythingUnsynced)
        let payload = Payload(makeBatch(bytes: 3_500, seed: 4)).copyBytes().suffix(99)
        var flips = 0
        for path in harness.files.paths where path.contains("/wal/") {
            let bytes = try #require(harness.files.contents(of: path))
            let place = (0..<bytes.count - 99).first { bytes[$0..<$0 + 99].elementsEqual(payload) }
            guard let place else { continue }
            #expect(harness.files.flipBit(of: path, at: place * 8))
            flips += 1
        }
        #expect(flips == 1)
        return harness.files
    }

    private func expectAllButOne(_ harness: Harness) throws {
        let log = try #require(harness.groups[1001])
        #expect(log.suspicion == nil)
        #expect(log.lastIndex == 7)
        #expect(log.damagedEntries.map(\.index) == [4])
        #expect(harness.directory.setAside.count == 1)
        try append(1, to: log, harness)
        #expect(harness.failure.value == nil)
    }

    @Test func `a start without any room goes on although the write-ahead log is damaged`() throws {
        let files = try damagedAndFull(hasFreeFiles: true)
        try expectAllButOne(try Harness(files))
    }

    @Test func `what an earlier start has set aside makes room, too`() throws {
        let files = try damagedAndFull(hasFreeFiles: false)
        files.setCapacity(nil)
        #expect(try Harness(files).directory.setAside.count == 1)
        // That process ended before it had made a new file, and others took the room.
        files.restart(after: .nothing)
        for path in files.paths where path.contains("/wal/") && !path.hasSuffix(".bad") {
            try files.remove(path)
        }
        files.setCapacity(files.usedBytes + 30_000)
        let harness = try Harness(files)
        let log = try #require(harness.groups[1001])
        #expect(log.lastIndex == 7)
        try append(1, to: log, harness)
        #expect(harness.failure.value == nil)
    }

    @Test func `a start that finds no room for a damaged log says so, and loses nothing`() throws {
        let files = try damagedAndFull(hasFreeFiles: false)
        // Other programs have taken what was left.
        files.setCapacity(0)
        for _ in 0..<2 {
            do {
                _ = try Harness(files)
                Issue.record("it has started")
            } catch {
                guard case .noRoomToRecover(_, let bytes)? = error as? RaftLogError else {
                    throw error
                }
                #expect(bytes > 20_000)
                #expect("\(error)".contains("free at least 1 MiB"))
                #expect("\(error)".contains("free inodes"))
            }
            files.restart(after: .everythingUnsynced)
        }
        files.setCapacity(nil)
        try expectAllButOne(try Harness(files))
    }

    @Test(arguments: [0, 1 << 20])
    func `a directory closes and opens on a full disk, and deleting makes room`(
        held: Int
    ) throws {
        let files = Harness.newFiles()
        let reserve = DiskReserve(in: Harness.root, bytes: held, files)
        reserve.refill(keeping: 0)
        #expect(reserve.bytes == UInt64(held))
        let harness = try Harness(files)
        let log = try harness.create(1001)
        try append(2, to: log, harness)
        fill(files)
        try append(6, to: log, harness)
        try harness.close()
        files.restart(after: .everythingUnsynced)
        let (writer, reader) = (ManualExecutor(), ManualExecutor())
        var random = SeededRandom(2)
        let (directory, groups) = try LogDirectory.open(
            path: Harness.root,
            files: ReservedFiles(files, reserve: reserve),
            writer: writer,
            reader: reader,
            options: Harness.options,
            cluster: Harness.cluster,
            random: &random
        )
        #expect(groups.first?.lastIndex == 8)
        #expect(files.paths.contains { $0.contains("/partitions/") })
        let done = Box<Result<Void, RaftLogError>>()
        directory.delete(1001) { done.set($0) }
        while writer.runOne() || reader.runOne() {}
        try #require(done.value).get()
        // The write-ahead log may have taken some of that room since.
        #expect(!files.paths.contains { $0.contains("/partitions/") })
    }

    @Test func `an entry that is longer than a file gets a file of its own size`() throws {
        let harness = try Harness()
        let log = try harness.create(1001)
        try harness.append(log, term: 1, [makeBatch(seed: 1)])
        for seed in 2...4 {
            let large = makeBatch(bytes: 200_000 * seed, seed: UInt64(seed))
            try harness.append(log, term: 1, [large, makeBatch(seed: 9)])
        }
        #expect(harness.failure.value == nil)
        harness.files.restart(after: .everythingUnsynced)
        let recovered = try Harness(harness.files)
        let found = try #require(recovered.groups[1001])
        #expect(found.suspicion == nil)
        #expect(try recovered.readAll(found).map(\.payload.count).max() == 800_000)
        // As the first thing that a new file is to take.
        let first = makeBatch(bytes: 1_500_000, seed: 5)
        try recovered.append(found, term: 1, [first])
        #expect(found.lastIndex == 8)
    }

    @Test func `longer and longer entries leave no more files than there may be`() throws {
        let harness = try Harness()
        let log = try harness.create(1001)
        let sizes = (2...7).map { 40_000 * $0 }
        for bytes in sizes {
            try harness.append(log, term: 1, [makeBatch(bytes: bytes)])
            harness.directory.tryAgain()
            harness.run()
        }
        #expect(try harness.files.list("\(Harness.root)/wal").count == harness.options.walFilesMax)
        harness.files.restart(after: .everythingUnsynced)
        let recovered = try Harness(harness.files)
        #expect(recovered.directory.damage == nil)
        let found = try #require(recovered.groups[1001])
        #expect(try recovered.readAll(found).map(\.payload.count) == sizes)
    }

    @Test func `a call that finds no room is made good later, and nothing is lost`() throws {
        let sound = Harness.newFiles()
        let first = Scenario(try Harness(sound, options: PowerLossTests.options), seed: 31)
        try first.run(FailureTests.actions)
        var postponed = 0
        for call in stride(from: 0, to: sound.changeCount - 2, by: TestSize.isAll ? 1 : 2) {
            let files = Harness.newFiles(isLogging: true)
            files.fail(skip: call, code: ENOSPC)
            let harness = try? Harness(files, options: PowerLossTests.options)
            guard let harness else { continue }
            let scenario = Scenario(harness, seed: 31)
            try scenario.run(FailureTests.actions)
            let failed = files.operations.first { $0.hasSuffix(" FAILS") } ?? ""
            // After a failed sync nobody knows what the disk holds, whatever the reason.
            guard !failed.hasPrefix("sync") else {
                #expect(harness.failure.value != nil, "call \(call): \(failed)")
                continue
            }
            postponed += 1
            #expect(harness.failure.value == nil, "call \(call): \(failed)")
            harness.directory.tryAgain()
            harness.run()
            files.restart(after: .everythingUnsynced)
            let recovered = try Harness(files, options: PowerLossTests.options)
            try scenario.check(recovered, "call \(call): \(failed)")
        }
        #expect(postponed > 20)
    }

    @Test func `a segment that found no room for entries is not removed under new ones`() throws {
        let files = Harness.newFiles()
        for path in ["partitions", "partitions/1"] {
            try files.makeDirectory("\(Harness.root)/\(path)")
        }
        let writer = SegmentWriter(
            root: Harness.root,
            cluster: Harness.cluster,
            files: files,
            options: Harness.options
        )
        let store = GroupStore(
            state: GroupState(identity: Harness.identity(1001)),
            directory: "\(Harness.root)/partitions/1",
            isCreated: true,
            hasDirectory: true
        )
        let entries = ([1, 2, 3] as [LogIndex]).map { Entry(term: 1, index: $0) }
        let placement = EntryPlacement(group: 1001, entryBytesMax: .max)
        let logged = try placement.rows(for: EntryList(entries), after: store.state.end)
        for entry in logged {
            store.append(entry.row)
            store.take(entry, before: nil)
        }
        // The file has its header, and no room for rows.
        files.fail(.write, path: ".entries", skip: 1, code: ENOSPC)
        #expect(throws: DiskError.self) { try store.flush(writer) }
        store.apply(.prefixTruncated(store.state.start))
        #expect(store.segments.map(\.first) == [1])
        // It goes together with the entries that it was made for.
        let place = LogPoint(after: logged[1].row)
        store.apply(.prefixTruncated(place))
        try store.flush(writer)
        #expect(store.segments.map(\.first) == [3])
        #expect(store.takeForgotten(before: place).map(\.first) == [1])
    }

    @Test func `no file of a deleted group stays open`() throws {
        var template = Array("/tmp/martlet-log-XXXXXX".utf8CString)
        try #require(mkdtemp(&template) != nil)
        let path = String(decoding: template.dropLast().map { UInt8($0) }, as: UTF8.self)
        let files = RealFiles()
        defer { for folder in ["partitions", "wal", ""] { removeAll("\(path)/\(folder)", files) } }
        let (writer, reader) = (ManualExecutor(), ManualExecutor())
        func run() { while writer.runOne() || reader.runOne() {} }
        var random = SeededRandom(1)
        let (directory, _) = try LogDirectory.open(
            path: path,
            files: files,
            writer: writer,
            reader: reader,
            options: Harness.options,
            cluster: nil,
            random: &random
        )
        directory.create(Harness.identity(1001)) { _ in }
        run()
        let log = try directory.newGroupLog(1001)
        let batch = Payload(makeBatch(bytes: 9_000).stamped(baseOffset: 0, epoch: 1))
        let hard = HardState(term: 1, vote: .none, commit: 1)
        let entries = EntryList([Entry(term: 1, index: 1, payload: batch)])
        let write = try log.prepare(entries: entries, hardState: hard, snapshot: nil)
        directory.submit([write]) { _ in }
        run()
        directory.readEntries(1001, from: 1, to: 2, maxBytes: 100_000) { result in
            #expect((try? result.get())?.count == 1)
        }
        run()
        #expect(openFiles(below: "\(path)/partitions").count >= 2)
        directory.delete(1001) { _ in }
        run()
        #expect(openFiles(below: "\(path)/partitions") == [])
        directory.close()
        run()
    }

    /// The open files whose paths begin so, deleted ones included.
    private func openFiles(below path: String) -> [String] {
        let names = (try? RealFiles().list("/proc/self/fd")) ?? []
        return names.compactMap { name in
            var target = [CChar](repeating: 0, count: 4_096)
            let count = readlink("/proc/self/fd/\(name)", &target, target.count)
            let bytes = target.prefix(max(0, count)).map { UInt8(bitPattern: $0) }
            let link = String(decoding: bytes, as: UTF8.self)
            return link.hasPrefix(path) ? link : nil
        }
    }

    private func removeAll(_ path: String, _ files: RealFiles) {
        for name in (try? files.list(path)) ?? [] { try? files.remove("\(path)/\(name)") }
        try? files.removeDirectory(path)
    }

    @Test func `what waits for room is read as it is now, also after a restart`() throws {
        let harness = try Harness()
        let log = try harness.create(1001)
        try append(1, to: log, harness)
        fill(harness.files)
        try append(6, to: log, harness)
        func check(_ harness: Harness, count: Int) throws {
            #expect(harness.directory.room()?.isShort == true)
            let entries = try harness.readAll(#require(harness.groups[1001]))
            #expect(entries.count == count)
            for (offset, entry) in entries.enumerated() {
                let read = Box<Result<[UInt8], RaftLogError>>()
                harness.directory.readBatches(
                    1001,
                    from: Offset(Int64(offset)),
                    below: Offset(Int64(count)),
                    maxBytes: 1
                ) { read.set($0.map { Array($0.readableBytesView) }) }
                harness.run()
                #expect(try read.value?.get() == entry.payload.copyBytes())
                #expect(
                    BatchPayload(bytes: entry.payload.copyBytes())?.baseOffset.rawValue
                        == Int64(offset)
                )
            }
        }
        try check(harness, count: 7)
        // Nothing is tried again in between, which would show readers the new entry anyway.
        try append(1, to: log, harness)
        try check(harness, count: 8)
        try harness.close()
        fill(harness.files)
        try check(try Harness(harness.files), count: 8)
    }
}
