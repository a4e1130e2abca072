import Disk
import Glibc
import InterBrokerProtocol
import Model
import RaftLog
import Testing

@testable import BrokerServer

/// A broker with its first data directory in /first, and further ones on other disks.
@Suite struct FurtherDirectoriesTests {
    private let files = MemoryFiles()
    private let first = KnownDirectory(
        path: "/first",
        id: DirectoryID(UniqueID(high: 1, low: 1))
    )

    /// Makes the path a data directory and returns its id.
    private func make(_ path: String) async throws -> KnownDirectory {
        try files.makeDirectories(path)
        let executor = ThreadExecutor(name: "writer")
        var options = RaftLogOptions()
        options.walFileBytes = 1 << 20
        options.walFilesMax = 2
        var random = SystemRandomNumberGenerator()
        let (directory, _) = try LogDirectory.open(
            path: path,
            files: files,
            writer: executor,
            options: options,
            cluster: nil,
            random: &random
        )
        await withCheckedContinuation { done in directory.close { _ in done.resume() } }
        executor.stop()
        return KnownDirectory(path: path, id: directory.directoryID)
    }

    private func look(
        _ paths: [String],
        known: [KnownDirectory] = []
    ) throws -> FurtherDirectories {
        try FurtherDirectories(at: paths, besides: first, known: known, files)
    }

    @Test func `new directories are made, and remembered by their ids`() async throws {
        let found = try look(["/a/martlet", "/b"])
        #expect(found.places.map(\.path) == ["/a/martlet", "/b"])
        #expect(found.places.allSatisfy { $0.id == nil } && found.missing.isEmpty)
        let opened = [try await make("/a/martlet"), try await make("/b")]
        #expect(found.known(opened) == opened)
        let again = try look(["/b", "/a/martlet"], known: opened)
        #expect(again.places.map(\.id) == opened.reversed().map(\.id))
        #expect(again.known(Array(opened.reversed())) == opened.reversed())
    }

    @Test func `a shortage does not make a directory count as missing`() async throws {
        let there = try await make("/a")
        files.failRead(times: 1, code: ENOMEM)
        #expect(throws: FurtherDirectories.Failure.self) { try look(["/a"], known: [there]) }
        #expect(try look(["/a"], known: [there]).missing.isEmpty)
    }

    @Test func `a disk that has failed is known to work again`() async throws {
        let there = try await make("/a")
        #expect(FurtherDirectories.works(there, files))
        #expect(try files.kind(of: "/a/works-again") == nil, "nothing is left of the look")
        let other = KnownDirectory(path: "/a", id: DirectoryID(UniqueID(high: 2, low: 2)))
        #expect(!FurtherDirectories.works(other, files), "another disk is there")
        #expect(!FurtherDirectories.works(KnownDirectory(path: "/b", id: there.id), files))
    }

    @Test func `an empty path that had a directory is not made into a new one`() async throws {
        let gone = KnownDirectory(path: "/a", id: DirectoryID(UniqueID(high: 2, low: 2)))
        let there = try await make("/b")
        try files.makeDirectory("/a")
        let found = try look(["/a", "/b", "/c"], known: [gone, there])
        #expect(found.places.map(\.path) == ["/b", "/c"])
        #expect(found.missing.map(\.id) == [gone.id])
        // It is remembered for as long as the settings name it.
        let new = try await make("/c")
        #expect(Set(found.known([there, new]).map(\.path)) == ["/a", "/b", "/c"])
        #expect(try look(["/b"], known: [gone, there]).missing.isEmpty)
    }

    @Test func `an empty path becomes a new directory once an operator says that the disk is new`()
        async throws
    {
        let gone = KnownDirectory(path: "/a", id: DirectoryID(UniqueID(high: 2, low: 2)))
        func reason() throws -> String? { try look(["/a"], known: [gone]).missing.first?.reason }
        #expect(try reason()?.contains("mkdir -p /a && touch /a/new-disk") == true)
        try files.makeDirectories("/a/lost+found")
        #expect(try reason()?.contains("mkdir -p /a && touch /a/new-disk") == true)

        // Somebody's files are neither deleted nor mixed with the broker's.
        _ = try files.open("/a/new-disk", .create)
        _ = try files.open("/a/photo", .create)
        #expect(try reason()?.contains("photo") == true)
        try files.remove("/a/photo")

        let found = try look(["/a"], known: [gone])
        #expect(found.places == [.init(path: "/a", id: nil)] && found.missing.isEmpty)
        #expect(try files.kind(of: "/a/new-disk") == nil)
        let new = try await make("/a")
        #expect(found.known([new]) == [new])
        #expect(try look(["/a"], known: [new]).places.map(\.id) == [new.id])
    }

    @Test func `an empty first directory beside a used one needs the file for a new disk`()
        async throws
    {
        func start() throws { try FurtherDirectories.requireFirst(of: ["/x", "/y", "/z"], files) }
        func expectRefusal() {
            #expect { try start() } throws: { "\($0)".contains("touch /x/new-disk") }
        }
        try start()
        _ = try await make("/z")
        expectRefusal()
        try files.makeDirectory("/x")
        expectRefusal()
        #expect(try files.list("/x").isEmpty)
        _ = try files.open("/x/new-disk", .create)
        try start()
        _ = try await make("/x")
        try start()
        // Nobody is told to empty a directory that has only lost its id.
        try files.makeDirectory("/x/partitions/one")
        try files.remove("/x/directory_id")
        try start()
    }

    @Test func `nobody is told to empty a further directory that has only lost its id`()
        async throws
    {
        let there = try await make("/a")
        func reason() throws -> String? { try look(["/a"], known: [there]).missing.first?.reason }
        try files.makeDirectory("/a/partitions/one")
        try files.rename("/a/directory_id", to: "/a/saved")
        #expect(try reason()?.contains("directory_id is missing") == true)
        _ = try files.open("/a/new-disk", .create)
        #expect(try reason()?.contains("directory_id is missing") == true)
        try files.rename("/a/saved", to: "/a/directory_id")
        #expect(try look(["/a"], known: [there]).places.map(\.id) == [there.id])
    }

    @Test func `a reserve that was left behind does not keep a disk from being new`() async throws {
        let gone = KnownDirectory(path: "/a", id: DirectoryID(UniqueID(high: 2, low: 2)))
        try files.makeDirectory("/a")
        _ = try files.open("/a/reserve", .create)
        #expect(try look(["/a"], known: [gone]).places.isEmpty)
        _ = try files.open("/a/new-disk", .create)
        #expect(try look(["/a"], known: [gone]).places == [.init(path: "/a", id: nil)])
        _ = try await make("/a")
    }

    @Test func `the file for a new disk does no harm in a new broker`() async throws {
        try files.makeDirectory("/x")
        _ = try files.open("/x/new-disk", .create)
        try FurtherDirectories.requireFirst(of: ["/x", "/y"], files)
        _ = try await make("/x")
    }

    @Test func `the file for a new disk does no harm at a path that is new itself`() async throws {
        try files.makeDirectory("/a")
        _ = try files.open("/a/new-disk", .create)
        #expect(try look(["/a"]).places.map(\.path) == ["/a"])
        _ = try await make("/a")
    }

    @Test func `a disk that is mounted elsewhere now is found by its id`() async throws {
        let moved = try await make("/new")
        let former = KnownDirectory(path: "/old", id: moved.id)
        let found = try look(["/new", "/old"], known: [former])
        #expect(found.places.map(\.id) == [moved.id, nil] && found.missing.isEmpty)
    }

    @Test func `a disk is missing also if the next ones have moved up to its path`() async throws {
        let gone = KnownDirectory(path: "/a", id: DirectoryID(UniqueID(high: 2, low: 2)))
        let moved = [try await make("/a"), try await make("/b")]
        let known = [
            gone, KnownDirectory(path: "/b", id: moved[0].id),
            KnownDirectory(path: "/c", id: moved[1].id),
        ]
        let paths = ["/a", "/b", "/c"]
        let found = try look(paths, known: known)
        #expect(found.places.map(\.path) == ["/a", "/b"])
        #expect(found.missing.map(\.id) == [gone.id] && found.missing.map(\.path) == ["/c"])
        #expect(try files.kind(of: "/c") == nil)
        #expect(try look(paths, known: found.known(moved)) == found, "the next start agrees")

        try files.makeDirectory("/c")
        _ = try files.open("/c/new-disk", .create)
        #expect(try look(paths, known: known).places.map(\.path) == paths)
    }

    @Test func `a damaged directory is missing, and one that never worked is refused`() async throws
    {
        let known = try await make("/a")
        #expect(files.replaceContents(of: "/a/directory_id", with: Array("nonsense\n".utf8)))
        let found = try look(["/a"], known: [known])
        #expect(found.places.isEmpty && found.missing.map(\.id) == [known.id])
        #expect(found.missing[0].reason.contains("directory_id"))
        #expect(throws: FurtherDirectories.Failure.self) { try look(["/a"]) }
        files.fail(.makeDirectory)
        #expect {
            try look(["/other/disk"])
        } throws: {
            "\($0)".contains("ReadWritePaths=-/other/disk") && "\($0)".contains("mount it first")
        }
    }

    @Test func `a directory that has failed is left out once, and tried again after that`()
        async throws
    {
        let executor = ThreadExecutor(name: "state")
        func state() throws -> BrokerStateFile {
            try BrokerStateFile.ofFirstBroker(in: files, on: executor)
        }
        func look() throws -> FurtherDirectories {
            let state = try state()
            return try FurtherDirectories(
                at: ["/a", "/b"],
                besides: first,
                known: state.directories,
                failed: state.failedDirectories,
                files
            )
        }
        let known = [try await make("/a"), try await make("/b")]
        try await state().save(known)
        try await state().failed("/b")
        let found = try look()
        #expect(found.places.map(\.path) == ["/a"] && found.missing.map(\.id) == [known[1].id])
        #expect(found.known([known[0]]) == known)
        try await state().save(found.known([known[0]]))
        #expect(try look().places.map(\.path) == ["/a", "/b"])
        executor.stop()
    }

    @Test func `two directories that fail do not take turns`() async throws {
        let executor = ThreadExecutor(name: "state")
        func state() throws -> BrokerStateFile {
            try BrokerStateFile.ofFirstBroker(in: files, on: executor)
        }
        let known = [try await make("/a"), try await make("/b")]
        for directory in known {
            let run = try state()
            try await run.save(known)
            try await run.failed(directory.path)
        }
        #expect(try state().failedDirectories == known)
        try await state().save(known)
        #expect(try state().failedDirectories.isEmpty)
        executor.stop()
    }

    @Test func `two paths to one directory are refused`() async throws {
        let one = try await make("/a")
        let same = KnownDirectory(path: "/link", id: one.id)
        #expect(throws: FurtherDirectories.Failure.same("/link", "/a")) {
            try FurtherDirectories(at: ["/a"], besides: same, known: [], files)
        }
    }

    @Test func `each directory remembers that it was refused as an older copy, until it is let in`()
        async throws
    {
        let executor = ThreadExecutor(name: "state")
        func open() throws -> BrokerStateFile {
            try BrokerStateFile.ofFirstBroker(in: files, on: executor)
        }
        let place = KnownDirectory(path: "/a", id: DirectoryID(UniqueID(high: 2, low: 2)))
        func log(found: UInt64, acceptance: UInt32 = 0) -> FurtherLog {
            let age = LogAge(found: found, reached: 50, acceptance: acceptance)
            return FurtherLog(id: place.id, age: age, acceptance: acceptance)
        }
        func told(_ log: FurtherLog) throws -> LogAge? { try open().told([log])?.first?.logAge }
        #expect(try open().told([]) == nil)
        try await open().save([place])
        #expect(try open().directories == [place])
        #expect(try told(log(found: 5))?.reached == 50)
        let refused = FurtherDirectory(directoryID: place.id, logAge: log(found: 5).age)
        try await open().refused([refused])
        #expect(try told(log(found: 9)) == LogAge(found: 5, reached: 5))
        // The record survives a change of the settings.
        try await open().save([KnownDirectory(path: "/b", id: place.id)])
        #expect(try told(log(found: 9)) == LogAge(found: 5, reached: 5))
        #expect(try told(log(found: 9, acceptance: 3))?.isAccepted == true)
        try await open().admitted([log(found: 9, acceptance: 3)])
        #expect(try told(log(found: 9, acceptance: 3)) == log(found: 9, acceptance: 3).age)
        executor.stop()
    }

    @Test func `the right copy of a directory is let in after an older one was refused`()
        async throws
    {
        for path in ["/state", "/copy"] { try files.makeDirectory(path) }
        let executor = ThreadExecutor(name: "state")
        defer { executor.stop() }
        let place = KnownDirectory(path: "/copy", id: DirectoryID(UniqueID(high: 2, low: 2)))
        let log = FurtherLog(id: place.id, age: LogAge(found: 90, reached: 99), acceptance: 0)
        /// What a start with these directories tells of the further one.
        func start(with logs: [FurtherLog]) async throws -> (BrokerStateFile, found: UInt64?) {
            let state = try BrokerStateFile.ofFirstBroker(in: files, on: executor)
            try await state.save([place])
            try await state.forgetRefusals(ofReplaced: logs)
            return (state, state.told(logs)?.first?.logAge.found)
        }
        let old = FurtherDirectory(directoryID: place.id, logAge: LogAge(found: 5, reached: 6))
        try await start(with: [log]).0.refused([old])
        #expect(try await start(with: [log]).found == 5, "the same copy, which has written more")
        // Its disk is not mounted for one start.
        try files.rename("/copy/refused", to: "/state/aside")
        _ = try await start(with: [])
        try files.rename("/state/aside", to: "/copy/refused")
        #expect(try await start(with: [log]).found == 5)
        try files.remove("/copy/refused")
        let (state, found) = try await start(with: [log])
        #expect(found == 90, "another copy")
        try await state.refused([old])
        try await state.admitted([log])
        #expect(try files.list("/copy").isEmpty)
        // The process may end before the mark is gone.
        try files.replace("refused", in: "/copy", with: [])
        try await start(with: [log]).0.admitted([log])
        #expect(try files.list("/copy").isEmpty)
    }
}
