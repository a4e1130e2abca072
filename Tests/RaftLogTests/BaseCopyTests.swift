import Disk
import Model
import Raft
import RecordBatch
import Testing

@testable import RaftLog

/// Records that cleaning has left, copied to another replica.
@Suite struct BaseCopyTests {
    /// A cleaned log, its records, and the snapshot of its beginning.
    struct Source {
        let harness: Harness
        let records: [SeenRecord]
        let snapshot: Snapshot

        init(keysMax: Int = .max) throws {
            harness = try CleaningTests.fill()
            _ = try harness.clean(NewestOfKeys(keysMax: keysMax))
            let log = try #require(harness.groups[1001])
            records = try harness.readRecords().filter { $0.offset < log.entriesStartOffset }
            let state = SnapshotState(
                chain: log.start.chain,
                nextOffset: log.start.nextOffset,
                baseStart: 0,
                state: [7]
            )
            let metadata = SnapshotMetadata(
                index: log.start.index,
                term: log.start.term,
                confState: log.confState
            )
            snapshot = Snapshot(metadata: metadata, data: state.payload)
        }

        /// The next few batches, as they travel.
        func piece(from offset: Offset) throws -> CopiedBatches {
            let end = try #require(harness.groups[1001]).entriesStartOffset
            return try BaseCopyTests.piece(of: harness, from: offset, below: end)
        }
    }

    /// The next few batches of a log, as they travel.
    static func piece(
        of harness: Harness,
        from offset: Offset,
        below end: Offset,
        skipsDamaged: Bool = false
    ) throws -> CopiedBatches {
        let done = Box<Result<CopiedBatches, RaftLogError>>()
        harness.directory.readForCopy(
            1001,
            from: offset,
            below: end,
            maxBytes: 300,
            skipsDamaged: skipsDamaged
        ) { done.set($0) }
        harness.run()
        return try #require(done.value).get()
    }

    /// Adds bytes to a copy; the answer is the offset behind them, nil if they were the last.
    static func add(
        _ bytes: [UInt8],
        to copy: BaseCopy,
        _ target: Harness,
        learntEnd: Offset = 0,
        below: Offset? = nil
    ) throws -> Offset? {
        let done = Box<Result<Offset?, RaftLogError>>()
        target.directory.add(bytes, to: copy, learntEnd: learntEnd, below: below) { done.set($0) }
        target.run()
        return try #require(done.value).get()
    }

    static func begin(_ source: Source, _ target: Harness) throws -> BaseCopy {
        let done = Box<Result<BaseCopy?, RaftLogError>>()
        target.directory.copyBase(of: 1001, before: source.snapshot) { done.set($0) }
        target.run()
        let copy = try #require(done.value).get()
        return try #require(copy)
    }

    /// Copies all, and has the log begin with it.
    static func install(_ source: Source, _ target: Harness) throws {
        let log = try #require(target.groups[1001])
        let copy = try begin(source, target)
        var offset: Offset? = 0
        while let from = offset {
            let piece = try source.piece(from: from)
            offset = try add(piece.bytes, to: copy, target, learntEnd: piece.learntEnd)
        }
        log.begin(with: copy)
        let hard = HardState(term: 1, vote: .none, commit: copy.index)
        let write = try log.prepare(entries: [], hardState: hard, snapshot: source.snapshot)
        try target.submit([write])
    }

    @Test func `a log begins with records that were copied`() throws {
        let source = try Source()
        let target = try Harness()
        let log = try target.create(1001)
        try Self.install(source, target)
        #expect(log.logStartOffset == 0)
        #expect(log.nextOffset == 30)
        #expect(try target.readRecords() == source.records)
        target.files.restart(after: .everythingUnsynced)
        let again = try Harness(target.files)
        #expect(again.groups[1001]?.suspicion == nil)
        #expect(try again.readRecords() == source.records)
        // It can be cleaned by itself.
        try again.fillKeyed(segments: 2, from: 5, try #require(again.groups[1001]))
        let left = CleaningTests.cleaned(try again.readRecords())
        let cleaner = NewestOfKeys()
        #expect(try again.clean(cleaner) != nil)
        #expect(try again.readRecords() == left)
        // The keys of what was copied were known where it came from.
        #expect(cleaner.scanned == 6)
    }

    @Test func `a copy is learnt of from where its source was`() throws {
        let source = try Source(keysMax: 3)
        let target = try Harness()
        let log = try target.create(1001)
        try Self.install(source, target)
        #expect(log.learntEndOffset == 2 && log.entriesStartOffset == 6)
        target.files.restart(after: .everythingUnsynced)
        let again = try Harness(target.files)
        #expect(again.groups[1001]?.learntEndOffset == 2)
        let cleaner = NewestOfKeys()
        #expect(try again.clean(cleaner) != nil)
        // The first of three batches was known.
        #expect(cleaner.scanned == 2)
    }

    @Test func `a power loss in any call leaves nothing or all of it`() throws {
        let source = try Source()
        let whole = try Harness()
        try whole.create(1001)
        let first = whole.files.changeCount
        try Self.install(source, whole)
        var installed = 0
        for call in first + 1...whole.files.changeCount + 1 {
            for kind in PowerLossTests.Kind.allCases {
                let target = try Harness()
                try target.create(1001)
                target.files.cut(at: call)
                try? Self.install(source, target)
                target.files.restart(after: kind.loss(UInt64(call)))
                let again = try Harness(target.files)
                let log = try #require(again.groups[1001])
                let comment = "call \(call), \(kind)"
                #expect(log.suspicion == nil, "\(comment)")
                #expect(log.baseDamage == nil, "\(comment)")
                if log.firstIndex > 1 { installed += 1 }
                let expected = log.firstIndex > 1 ? source.records : []
                #expect(try again.readRecords() == expected, "\(comment)")
                guard log.firstIndex == 1 else { continue }
                try Self.install(source, again)
                #expect(try again.readRecords() == source.records, "\(comment), then again")
            }
        }
        #expect(installed > 0)
    }

    @Test func `bytes that are not the right batches are refused`() throws {
        let source = try Source()
        let bytes = try source.piece(from: 0).bytes
        var starts = [0]
        while let start = starts.last, start < bytes.count {
            let header = try #require(RecordBatchHeader(Array(bytes[start...])))
            starts.append(start + header.batchSize)
        }
        for place in 0..<bytes.count {
            let target = try Harness()
            try target.create(1001)
            let copy = try Self.begin(source, target)
            var damaged = bytes
            damaged[place] ^= 0x80
            // The epoch is covered by no checksum of the batch; the frame that brings it has one.
            if starts.contains(where: { 12..<16 ~= place - $0 }) { continue }
            #expect(throws: RaftLogError.self, "byte \(place)") {
                try Self.add(damaged, to: copy, target)
            }
            #expect(target.failure.value == nil)
        }
        for wrong in [Array(bytes.dropLast()), bytes + bytes, Array(bytes.reversed())] {
            let target = try Harness()
            try target.create(1001)
            let copy = try Self.begin(source, target)
            #expect(throws: RaftLogError.self) { try Self.add(wrong, to: copy, target) }
        }
    }

    @Test func `whoever has cleaned further may have nothing more before the end`() throws {
        let source = try Source()
        let target = try Harness()
        let log = try target.create(1001)
        let copy = try Self.begin(source, target)
        let bytes = try source.piece(from: 0).bytes
        let next = try #require(try Self.add(bytes, to: copy, target))
        #expect(try Self.add([], to: copy, target) == nil)
        log.begin(with: copy)
        let hard = HardState(term: 1, vote: .none, commit: copy.index)
        let write = try log.prepare(entries: [], hardState: hard, snapshot: source.snapshot)
        try target.submit([write])
        #expect(try target.readRecords() == source.records.filter { $0.offset < next })
    }

    @Test func `a cleaning ends when a copy wants its place`() throws {
        let source = try Source()
        let target = try CleaningTests.fill()
        let last = try #require(target.groups[1001]).lastIndex
        let cleaned = Box<Result<CleaningReport?, RaftLogError>>()
        target.directory.clean(1001, upTo: last, by: NewestOfKeys()) { cleaned.set($0) }
        target.writer.runOne()
        target.reader.runOne()
        let copy = Box<Result<BaseCopy?, RaftLogError>>()
        target.directory.copyBase(of: 1001, before: source.snapshot) { copy.set($0) }
        #expect(try #require(copy.value).get() == nil)
        target.run()
        #expect(try #require(cleaned.value).get() == nil)
        #expect(target.groups[1001]?.firstIndex == 1)
    }

    @Test func `without the records a snapshot that needs them is refused`() throws {
        let source = try Source()
        let target = try Harness()
        let log = try target.create(1001)
        #expect(throws: RaftLogError.self) {
            try log.prepare(
                entries: [],
                hardState: HardState(term: 1, vote: .none, commit: 99),
                snapshot: source.snapshot
            )
        }
        #expect(log.firstIndex == 1)
    }

    @Test func `a copy takes the place of a damaged base, whenever the power is cut`() throws {
        let source = try Source()
        func mend(_ target: Harness) throws {
            let begun = Box<Result<BaseCopy?, RaftLogError>>()
            target.directory.copyDamagedBase(of: 1001) { begun.set($0) }
            target.run()
            let found = try #require(begun.value).get()
            let copy = try #require(found)
            var offset: Offset? = 0
            while let from = offset {
                offset = try Self.add(try source.piece(from: from).bytes, to: copy, target)
            }
            let done = Box<Result<Void, RaftLogError>>()
            target.directory.replaceBase(by: copy) { done.set($0) }
            target.run()
            try #require(done.value).get()
            target.groups[1001]?.adoptBeginning()
        }
        func damaged() throws -> Harness {
            let target = try Harness(hasReaders: true)
            try target.create(1001)
            try Self.install(source, target)
            let path = try #require(target.files.paths.last { $0.contains(".base/") })
            target.files.flipBit(of: path, at: 2000)
            return target
        }
        let whole = try damaged()
        #expect(throws: RaftLogError.self) { try whole.readRecords() }
        let first = whole.files.changeCount
        try mend(whole)
        #expect(try whole.readRecords() == source.records)
        for call in first + 1...whole.files.changeCount + 1 {
            for kind in PowerLossTests.Kind.allCases {
                let target = try damaged()
                target.files.cut(at: call)
                try? mend(target)
                target.files.restart(after: kind.loss(UInt64(call)))
                let again = try Harness(target.files)
                #expect(again.groups[1001]?.suspicion == nil, "call \(call), \(kind)")
                if let records = try? again.readRecords() {
                    #expect(records == source.records, "call \(call), \(kind)")
                }
                try mend(again)
                #expect(try again.readRecords() == source.records, "call \(call), \(kind)")
            }
        }
    }

    @Test func `no copy of a damaged base begins without room for it`() throws {
        let source = try Source()
        let target = try Harness(hasReaders: true)
        try target.create(1001)
        try Self.install(source, target)
        // A twentieth of the disk is free, which no copy may take.
        target.files.setCapacity(target.files.usedBytes * 20 / 19)
        let begun = Box<Result<BaseCopy?, RaftLogError>>()
        target.directory.copyDamagedBase(of: 1001) { begun.set($0) }
        target.run()
        let result = try #require(begun.value)
        #expect(throws: RaftLogError.self) { try result.get() }
        target.files.setCapacity(nil)
        _ = try Self.beginToMend(target)
    }

    @Test func `a copy that runs out of room gives back what it has taken`() throws {
        let source = try Source()
        let target = try Harness()
        try target.create(1001)
        let copy = try Self.begin(source, target)
        let first = try source.piece(from: 0).bytes
        let next = try #require(try Self.add(first, to: copy, target))
        let second = try source.piece(from: next).bytes
        let used = target.files.usedBytes
        target.files.setCapacity(used)
        #expect(throws: RaftLogError.self) { try Self.add(second, to: copy, target) }
        let left = target.files.paths.filter { $0.contains(".base/") }
        #expect(left.isEmpty)
        #expect(target.files.usedBytes < used)
        #expect(target.failure.value == nil)
    }

    // MARK: Damage on both sides

    static func beginToMend(
        _ target: Harness,
        behind places: ClosedRange<LogIndex>? = nil
    ) throws -> BaseCopy {
        let begun = Box<Result<BaseCopy?, RaftLogError>>()
        target.directory.copyDamagedBase(of: 1001, behind: places) { begun.set($0) }
        target.run()
        let found = try #require(begun.value).get()
        return try #require(found)
    }

    static func replace(by copy: BaseCopy, _ target: Harness) throws {
        let done = Box<Result<Void, RaftLogError>>()
        target.directory.replaceBase(by: copy) { done.set($0) }
        target.run()
        try #require(done.value).get()
        target.groups[1001]?.adoptBeginning()
    }

    /// Keeps what can be read of a damaged base, and takes the rest from another one; the answer is
    /// how many parts that were.
    static func patch(_ target: Harness, from other: Harness) throws -> Int {
        let copy = try beginToMend(target)
        #expect(copy.mayKeepSound)
        var (parts, isWhole) = (0, false)
        while !isWhole {
            let sound = Box<Result<Range<Offset>?, RaftLogError>>()
            target.directory.addSound(to: copy) { sound.set($0) }
            target.run()
            guard let missing = try #require(sound.value).get() else { break }
            parts += 1
            var next = missing.lowerBound
            while next < missing.upperBound, !isWhole {
                let piece = try piece(of: other, from: next, below: missing.upperBound)
                #expect(piece.learntEnd >= copy.end)
                let after = try add(
                    piece.bytes,
                    to: copy,
                    target,
                    learntEnd: piece.learntEnd,
                    below: missing.upperBound
                )
                if let after { next = after } else { isWhole = true }
            }
        }
        try replace(by: copy, target)
        return parts
    }

    @Test func `bases that are damaged in different places make each other whole`() throws {
        let source = try Source()
        let target = try Harness()
        try target.create(1001)
        try Self.install(source, target)
        for (harness, bytes) in [(source.harness, [150, 900]), (target, [10, 500, 1_000])] {
            let path = try #require(
                harness.files.paths.last { $0.contains(".base/") && $0.hasSuffix(".log") }
            )
            for byte in bytes { #expect(harness.files.flipBit(of: path, at: byte * 8)) }
            #expect(throws: RaftLogError.self) { try harness.readRecords(from: 0) }
        }
        #expect(try Self.patch(target, from: source.harness) == 3)
        #expect(try target.readRecords() == source.records)
        #expect(try Self.patch(source.harness, from: target) == 2)
        #expect(
            try source.harness.readRecords().prefix(source.records.count) == source.records[...]
        )
        for harness in [source.harness, target] {
            #expect(harness.groups[1001]?.learntEndOffset == 30)
            harness.files.restart(after: .everythingUnsynced)
            let again = try Harness(harness.files)
            #expect(try again.readRecords().prefix(source.records.count) == source.records[...])
        }
    }

    @Test func `a base that cannot be read does not say that a part of it is empty`() throws {
        let harness = try Source().harness
        for path in harness.files.paths where path.contains(".base/") {
            harness.files.breakSector(of: path, at: 0)
        }
        #expect(throws: RaftLogError.self) { try Self.piece(of: harness, from: 2, below: 4) }
        #expect(throws: RaftLogError.self) {
            try Self.piece(of: harness, from: 2, below: 4, skipsDamaged: true)
        }
    }

    @Test(arguments: [0, 1, 2, 4], [2, 5, 10, 20, 40, 80])
    func `reads that fail for a moment skip no records`(skip: Int, failures: Int) throws {
        let source = try Source()
        let whole = try source.piece(from: 2).bytes
        for _ in 0..<failures { source.harness.files.failRead(path: ".base/", skip: skip) }
        do {
            let bytes = try source.piece(from: 2).bytes
            #expect(!bytes.isEmpty && whole.starts(with: bytes))
        } catch let error as RaftLogError {
            #expect(error != .outOfRange && !"\(error)".contains("the row of entry"))
        }
    }

    @Test(arguments: [[".log"], [".log", ".entries"]])
    func `the only copy is not cleaned while the disk refuses to read it`(endings: [String]) throws
    {
        let harness = try Source().harness
        try harness.fillKeyed(segments: 2, from: 5, try #require(harness.groups[1001]))
        let paths = try endings.map { ending in
            try #require(harness.files.paths.last { $0.contains(".base/") && $0.hasSuffix(ending) })
        }
        for path in paths { harness.files.breakSector(of: path, at: 0) }
        #expect(throws: RaftLogError.self) { try harness.clean(NewestOfKeys()) }
        #expect(paths.allSatisfy(harness.files.paths.contains))
    }

    @Test func `a base of which not all keys were learnt is copied as a whole`() throws {
        let source = try Source(keysMax: 3)
        let target = try Harness()
        try target.create(1001)
        try Self.install(source, target)
        let copy = try Self.beginToMend(target)
        #expect(!copy.mayKeepSound)
        let done = Box<Result<Range<Offset>?, RaftLogError>>()
        target.directory.addSound(to: copy) { done.set($0) }
        target.run()
        #expect(throws: RaftLogError.compacted) { try #require(done.value).get() }
    }

    @Test func `a log begins behind what others have cleaned away, whenever the power is cut`()
        throws
    {
        let source = try Source()
        func damaged() throws -> Harness {
            let target = try CleaningTests.fill(isAlone: false)
            let store = try #require(target.directory.writer.store(of: 1001))
            #expect(target.files.flipBit(of: SegmentPath.of(store.directory, 1, "log"), at: 800))
            return target
        }
        func mend(_ target: Harness) throws {
            let last = try #require(target.groups[1001]).lastIndex
            let copy = try Self.beginToMend(target, behind: 2...last)
            #expect(copy.end == 6)
            var offset: Offset? = 0
            while let from = offset {
                let piece = try Self.piece(of: source.harness, from: from, below: copy.end)
                offset = try Self.add(piece.bytes, to: copy, target, learntEnd: piece.learntEnd)
            }
            try Self.replace(by: copy, target)
        }
        let all = try CleaningTests.fill().readRecords()
        let left = source.records.filter { $0.offset < 6 } + all.filter { $0.offset >= 6 }
        let whole = try damaged()
        #expect(throws: RaftLogError.self) { try whole.readRecords() }
        let first = whole.files.changeCount
        try mend(whole)
        #expect(try whole.readRecords() == left)
        #expect(whole.groups[1001]?.entriesStartOffset == 6)
        var begun = 0
        for call in first + 1...whole.files.changeCount + 1 {
            for kind in PowerLossTests.Kind.allCases {
                let target = try damaged()
                target.files.cut(at: call)
                try? mend(target)
                target.files.restart(after: kind.loss(UInt64(call)))
                let again = try Harness(target.files)
                let comment = "call \(call), \(kind)"
                let log = try #require(again.groups[1001])
                #expect(log.suspicion == nil && log.baseDamage == nil, "\(comment)")
                // Without it the write-ahead log may have given the damaged entry back.
                let now = try? again.readRecords()
                let isRight = log.hasCleanedRecords ? now == left : now == nil || now == all
                #expect(isRight, "\(comment)")
                if log.hasCleanedRecords { begun += 1 }
            }
        }
        #expect(begun > 0)
    }
}
