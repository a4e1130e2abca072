import Disk
import Testing

/// The reserve of a full disk, and what a full disk refuses.
@Suite struct ReserveTests {
    private func makeFiles() throws -> MemoryFiles {
        let files = MemoryFiles()
        try files.makeDirectory("/data")
        return files
    }

    @Test func `a write that finds no room takes a piece of the reserve`() throws {
        let files = try makeFiles()
        let reserve = DiskReserve(in: "/data", bytes: 16 << 20, files)
        reserve.refill(keeping: 5)
        #expect(reserve.bytes == 16 << 20)
        files.setCapacity(files.usedBytes)
        let reserved = ReservedFiles(files, reserve: reserve)
        #expect(throws: DiskError.self) { try files.open("/data/a", .create) }
        let file = try reserved.open("/data/a", .create)
        try file.write([1, 2, 3], at: 0)
        #expect(try file.read(3, at: 0) == [1, 2, 3])
        #expect(reserve.bytes == 12 << 20)
        // What only makes later writes cheaper takes nothing.
        #expect(throws: DiskError.self) { try file.allocate(from: 0, to: 10 << 20) }
        #expect(reserve.bytes == 12 << 20)
        try file.write([UInt8](repeating: 7, count: 13 << 20), at: 0)
        // The pieces get smaller, so that something is left for whoever comes next.
        #expect(reserve.bytes >> 20 == 2)
        #expect(throws: DiskError.self) {
            try file.write([UInt8](repeating: 7, count: 17 << 20), at: 0)
        }
        #expect(reserve.bytes == 0)
        #expect(!reserve.give())
        // Room that comes back is held back again, once there is enough for others.
        reserve.refill(keeping: 5)
        #expect(reserve.bytes == 0)
        files.setCapacity(1 << 30)
        #expect(try reserve.missing(in: files.room(of: "/data")) == 16 << 20)
        reserve.refill(keeping: 5)
        #expect(reserve.bytes == 16 << 20)
    }

    @Test func `a reserve that was found is allocated once more, since it may be a hole`() throws {
        let files = MemoryFiles(isLogging: true)
        try files.makeDirectory("/data")
        try files.open("/data/reserve", .create).truncate(to: 4096)
        let reserve = DiskReserve(in: "/data", bytes: 4096, files)
        for _ in 1...2 { reserve.refill(keeping: 5) }
        let allocations = files.operations.filter { $0.hasPrefix("allocate") }
        #expect(allocations == ["allocate /data/reserve 0..<4096"])
    }

    @Test func `a reserve is never more than a fiftieth of the disk`() throws {
        let files = try makeFiles()
        files.setCapacity(100 << 20)
        let reserve = DiskReserve(in: "/data", bytes: 64 << 20, files)
        reserve.refill(keeping: 5)
        #expect(reserve.bytes == 2 << 20)
        #expect(try reserve.missing(in: files.room(of: "/data")) == 0)
    }

    @Test func `a sync that fails is final, and full disks are told from broken ones`() throws {
        let files = try makeFiles()
        let reserve = DiskReserve(in: "/data", bytes: 1 << 20, files)
        reserve.refill(keeping: 0)
        let file = try ReservedFiles(files, reserve: reserve).open("/data/a", .create)
        files.fail(.sync, path: "/data/a", code: 28)
        #expect(throws: DiskError(.sync, "/data/a", 28)) { try file.sync() }
        #expect(!DiskError(.sync, "/data/a", 28).isOutOfRoom)
        #expect(DiskError(.write, "/data/a", 28).isOutOfRoom)
        #expect(!DiskError(.write, "/data/a", 5).isOutOfRoom)
        #expect(reserve.bytes == 1 << 20)
    }

    @Test func `both file systems say how much room they have`() throws {
        let real = try RealFiles().room(of: "/tmp")
        #expect(real.bytesTotal > 0 && real.bytesFree <= real.bytesTotal)
        #expect((0...100).contains(real.percentFree))
        let files = try makeFiles()
        files.setCapacity(1_000)
        try files.open("/data/a", .create).write([UInt8](repeating: 1, count: 900), at: 0)
        #expect(try files.room(of: "/data").percentFree == 10)
        #expect(
            DiskRoom(bytesFree: 9, bytesTotal: 10, filesFree: 1, filesTotal: 50).percentFree == 2
        )
    }

    @Test func `the last part of a reserve is for the files without which no room is made`() throws
    {
        let files = try makeFiles()
        let reserve = DiskReserve(in: "/data", bytes: 32 << 10, files)
        files.setCapacity(1 << 30)
        reserve.refill(keeping: 5)
        let reserved = ReservedFiles(files, reserve: reserve, urgentSuffixes: [".state", ".new"])
        let log = try reserved.open("/data/1.log", .create)
        // The reserve is a fiftieth of this disk, and nothing else is free.
        try files.open("/data/other", .create).allocate(from: 0, to: 49 * (32 << 10))
        files.setCapacity(files.usedBytes)
        for number in 1...2 {
            // As a segment does, it takes what it can get.
            let block = [UInt8](repeating: 7, count: 1 << 10)
            while (try? log.write(block, at: log.size())) != nil {}
            if number == 1 {
                #expect(reserve.bytes == 8 << 10)
                try reserved.open("/data/1.state", .create).write(block, at: 0)
            } else {
                try reserved.replace("broker.json", in: "/data", with: block)
            }
        }
    }
}
