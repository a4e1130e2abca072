import Glibc
import Testing

@testable import Disk

/// What is made of a file system's answer about its room.
@Suite struct RoomTests {
    private func room(blocks: UInt, free: UInt, usable: UInt) -> DiskRoom {
        var status = statvfs()
        status.f_frsize = 4096
        status.f_blocks = blocks
        status.f_bfree = free
        status.f_bavail = usable
        return RealFiles.room(in: status)
    }

    @Test func `what is kept for root is neither used nor free`() {
        let found = room(blocks: 100, free: 30, usable: 25)
        #expect(found == DiskRoom(bytesFree: 102_400, bytesTotal: 389_120))
    }

    @Test func `less than no room is no room`() {
        let found = room(blocks: 100, free: 2, usable: UInt.max - 2)
        #expect(found == DiskRoom(bytesFree: 0, bytesTotal: 401_408))
    }

    @Test func `an endless file system has 8 EiB at most, and keeps its free share`() {
        let most: UInt64 = 1 << 63
        let endless = room(blocks: .max, free: .max, usable: .max)
        #expect(endless.bytesTotal <= most)
        #expect(endless.bytesFree > most / 2)
        let half = room(blocks: 1 << 60, free: 1 << 59, usable: 1 << 59)
        #expect(half == DiskRoom(bytesFree: most / 2, bytesTotal: most))
    }
}
