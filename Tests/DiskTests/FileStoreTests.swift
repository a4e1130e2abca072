import Glibc
import Testing

@testable import Disk

/// Both file systems are held to the same behaviours.
@Suite struct FileStoreTests {
    enum Kind: String, CaseIterable, Sendable {
        case real
        /// The real one, with a kernel that hardly does what it is asked for.
        case interrupted
        case memory
    }

    private func withStore(_ kind: Kind, _ body: (any FileStore, String) throws -> Void) throws {
        switch kind {
        case .memory:
            let files = MemoryFiles()
            try files.makeDirectory("/data")
            try body(files, "/data")
        case .real, .interrupted:
            var template = Array("/tmp/martlet-disk-XXXXXX".utf8CString)
            try #require(mkdtemp(&template) != nil)
            let path = String(decoding: template.dropLast().map { UInt8($0) }, as: UTF8.self)
            let kernel = UnwillingKernel()
            let files = kind == .real ? RealFiles() : RealFiles(calls: kernel.calls)
            defer {
                for name in (try? files.list(path)) ?? [] {
                    if (try? files.kind(of: "\(path)/\(name)")) == .file {
                        try? files.remove("\(path)/\(name)")
                    } else {
                        try? files.removeDirectory("\(path)/\(name)")
                    }
                }
                try? files.removeDirectory(path)
            }
            try body(files, path)
            #expect((kernel.callCount > 0) == (kind == .interrupted))
        }
    }

    @Test(arguments: Kind.allCases)
    func `an open file knows that its name leads elsewhere`(kind: Kind) throws {
        try withStore(kind) { files, path in
            let file = try files.open("\(path)/a", .create)
            #expect(!file.isDisplaced)
            try files.remove(file.path)
            #expect(file.isDisplaced)
            _ = try files.open(file.path, .create)
            #expect(file.isDisplaced)
        }
    }

    @Test func `a lock follows a link, and knows that its directory was replaced`() throws {
        try withStore(.real) { files, path in
            try files.makeDirectory("\(path)/a")
            try #require(symlink("\(path)/a", "\(path)/link") == 0)
            let lock = try files.lock("\(path)/link")
            #expect(!lock.isDisplaced)
            try files.rename("\(path)/a", to: "\(path)/b")
            try files.makeDirectory("\(path)/a")
            #expect(lock.isDisplaced)
            try files.remove("\(path)/link")
        }
    }

    @Test func `what cannot be looked up is not called missing`() throws {
        try withStore(.real) { files, path in
            let absent = try files.kind(of: "\(path)/absent")
            #expect(absent == nil)
            let long = "\(path)/\(String(repeating: "x", count: 5_000))"
            #expect(throws: DiskError(.stat, long, ENAMETOOLONG)) { try files.kind(of: long) }
        }
    }

    @Test func `the way to a data directory may hold links`() throws {
        try withStore(.real) { files, path in
            let (disk, link, nowhere) = ("\(path)/disk", "\(path)/link", "\(path)/nowhere")
            try files.makeDirectory(disk)
            try #require(symlink(disk, link) == 0 && symlink("\(path)/absent", nowhere) == 0)
            defer {
                rmdir("\(disk)/broker")
                unlink(link)
                unlink(nowhere)
            }
            try files.makeDirectories(link)
            try files.makeDirectories("\(link)/broker")
            #expect(try files.kind(of: "\(disk)/broker") == .directory)
            #expect(files.leadsToDirectory(link) && !files.leadsToDirectory(nowhere))
            // By whatever way it is reached, one directory has one lock.
            let lock = try files.lock(link)
            #expect(throws: DiskError(.lock, disk, EWOULDBLOCK)) { try files.lock(disk) }
            withExtendedLifetime(lock) {}
            #expect(throws: DiskError(.makeDirectory, nowhere, ENOENT)) {
                try files.makeDirectories(nowhere)
            }
        }
    }

    @Test(arguments: Kind.allCases)
    func `parts are written one after the other and read back`(_ kind: Kind) throws {
        try withStore(kind) { files, path in
            let file = try files.open("\(path)/a", .create)
            let parts: [[UInt8]] = (0..<3000).map { [UInt8($0 & 0xff), UInt8($0 >> 8)] }
            let flat = parts.flatMap { $0 }
            try flat.withUnsafeBytes { bytes in
                let pieces = (0..<3000).map {
                    UnsafeRawBufferPointer(rebasing: bytes[($0 * 2)..<($0 * 2 + 2)])
                }
                try file.write(pieces, at: 10)
            }
            #expect(try file.size() == 6010)
            #expect(try file.read(6000, at: 10) == flat)
            #expect(try file.read(100, at: 5990) == Array(flat[5980...]))
            #expect(try file.read(10, at: 0) == [UInt8](repeating: 0, count: 10))
            #expect(try file.read(10, at: 9000) == [])
        }
    }

    @Test(arguments: Kind.allCases)
    func `reading ahead changes nothing, whatever is asked for`(_ kind: Kind) throws {
        try withStore(kind) { files, path in
            let bytes = (0..<300_000).map { UInt8(truncatingIfNeeded: $0 / 7) }
            try files.open("\(path)/a", .create).write(bytes, at: 0)
            let file = try files.open("\(path)/a", .read)
            for (count, position) in [(0, 0), (300_000, 0), (1 << 20, 299_999), (5, 1 << 40)] {
                file.readAhead(count, at: UInt64(position))
            }
            #expect(try file.size() == 300_000)
            #expect(try file.read(300_001, at: 0) == bytes)
        }
    }

    @Test(arguments: Kind.allCases)
    func `bulk and small writes into one file are read back as they were`(_ kind: Kind) throws {
        try withStore(kind) { files, path in
            let file = try files.open("\(path)/a", .create)
            var model = [UInt8](repeating: 0, count: 4 << 20)
            try file.allocate(from: 0, to: UInt64(model.count))
            var seed: UInt64 = 7
            func draw(_ below: Int) -> Int {
                seed = seed &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
                return Int(seed >> 33) % below
            }
            let pattern = (0..<(1 << 20) + 8192).map { UInt8(truncatingIfNeeded: $0 &* 31) }
            for round in 0..<60 {
                // Some are whole blocks, as the frames of a write-ahead log.
                let unit = round % 5 == 0 ? 4096 : 1
                let count = (1 + draw(round % 3 == 0 ? 1 << 20 : 9000) / unit) * unit
                let position = draw(model.count - count) / unit * unit
                let bytes = Array(pattern[round..<round + count])
                try bytes.withUnsafeBytes { all in
                    let cut = draw(count)
                    let parts = [
                        UnsafeRawBufferPointer(rebasing: all[..<cut]),
                        UnsafeRawBufferPointer(rebasing: all[cut...]),
                    ]
                    if round % 2 == 0 {
                        try file.writeBulk(parts, at: UInt64(position))
                    } else {
                        try file.writeUncached(parts, at: UInt64(position))
                    }
                }
                // It changes nothing that anybody can read.
                file.writeOut(from: UInt64(position), to: round % 2 == 0 ? nil : UInt64(4 << 20))
                model.replaceSubrange(position..<position + count, with: bytes)
                let from = max(0, position - 5000)
                let size = min(model.count - from, count + 10_000)
                #expect(try file.read(size, at: UInt64(from)) == Array(model[from..<from + size]))
            }
            #expect(try file.read(model.count, at: 0) == model)
        }
    }

    @Test(arguments: Kind.allCases)
    func `a file that is scanned is read as it is, in pieces of any size`(_ kind: Kind) throws {
        try withStore(kind) { files, path in
            let bytes = (0..<300_001).map { UInt8(truncatingIfNeeded: $0 &* 31 &+ $0 >> 8) }
            let written = try files.open("\(path)/a", .create)
            try written.write(bytes, at: 0)
            let file = try files.open("\(path)/a", .scan)
            #expect(try file.size() == 300_001)
            for (position, count) in [
                (0, 1), (4095, 2), (1, 300_000), (200_000, 70_000), (131_071, 2), (300_000, 1),
            ] {
                let found = try file.read(count, at: UInt64(position))
                #expect(found == Array(bytes[position..<position + count]))
            }
            #expect(try file.read(10, at: 299_999) == Array(bytes[299_999...]))
            #expect(try file.read(10, at: 300_001) == [])
            #expect(try file.read(10, at: 900_000) == [])
            // What is not on the disk yet is there all the same.
            try written.write([1, 2, 3], at: 5)
            #expect(try files.open("\(path)/a", .scan).read(3, at: 5) == [1, 2, 3])
            #expect(throws: DiskError.self) { try files.open("\(path)/b", .scan) }
        }
    }

    @Test(arguments: Kind.allCases)
    func `allocation and zeros extend a file, truncation cuts it`(_ kind: Kind) throws {
        try withStore(kind) { files, path in
            let file = try files.open("\(path)/a", .create)
            try file.write([1, 2, 3], at: 0)
            try file.allocate(from: 0, to: 8192)
            #expect(try file.size() == 8192)
            #expect(try file.read(5, at: 0) == [1, 2, 3, 0, 0])
            try file.writeZeros(from: 1, to: 3_000_000)
            #expect(try file.size() == 3_000_000)
            #expect(try file.read(3, at: 0) == [1, 0, 0])
            try file.truncate(to: 2)
            #expect(try file.size() == 2)
            try file.sync()
        }
    }

    @Test(arguments: Kind.allCases)
    func `names can be made, listed, changed and removed`(_ kind: Kind) throws {
        try withStore(kind) { files, path in
            try files.makeDirectory("\(path)/d")
            try files.makeDirectory("\(path)/d")
            _ = try files.open("\(path)/d/b", .create)
            _ = try files.open("\(path)/d/a", .create)
            #expect(try files.list("\(path)/d") == ["a", "b"])
            #expect(try files.kind(of: "\(path)/d") == .directory)
            #expect(try files.kind(of: "\(path)/d/a") == .file)
            #expect(try files.kind(of: "\(path)/d/c") == nil)
            #expect(throws: DiskError(.remove, "\(path)/d", ENOTEMPTY)) {
                try files.removeDirectory("\(path)/d")
            }
            try files.rename("\(path)/d/a", to: "\(path)/d/b")
            #expect(try files.list("\(path)/d") == ["b"])
            try files.syncDirectory("\(path)/d")
            try files.rename("\(path)/d", to: "\(path)/e")
            #expect(try files.list("\(path)/e") == ["b"])
            try files.remove("\(path)/e/b")
            try files.remove("\(path)/e/b")
            try files.removeDirectory("\(path)/e")
            #expect(try files.list(path) == [])
        }
    }

    @Test(arguments: Kind.allCases)
    func `a missing file is an error with its path`(_ kind: Kind) throws {
        try withStore(kind) { files, path in
            #expect(throws: DiskError(.open, "\(path)/a", ENOENT)) {
                try files.open("\(path)/a", .read)
            }
            #expect(throws: DiskError(.list, "\(path)/x", ENOENT)) {
                try files.list("\(path)/x")
            }
        }
    }

    @Test(arguments: Kind.allCases)
    func `a directory is locked once`(_ kind: Kind) throws {
        try withStore(kind) { files, path in
            let lock = try files.lock(path)
            #expect(throws: DiskError(.lock, path, EWOULDBLOCK)) { try files.lock(path) }
            lock.release()
            _ = try files.lock(path)
        }
    }

    @Test func `an error names the call, the path and the system's words`() {
        let text = "\(DiskError(.write, "/x", EIO))"
        #expect(text == "write /x: error 5 (Input/output error)")
    }
}
