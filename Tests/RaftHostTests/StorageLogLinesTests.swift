import Disk
import Testing

@testable import RaftHost

@Suite struct StorageLogLinesTests {
    @Test func `a lack of inodes is called by its name`() {
        var room = DiskRoom(bytesFree: 50, bytesTotal: 100, filesFree: 1, filesTotal: 100)
        #expect(StorageLogLines.freeShare(of: room) == "1 % of its inodes are free")
        room.filesFree = 90
        #expect(StorageLogLines.freeShare(of: room) == "50 % are free")
        (room.filesFree, room.filesTotal) = (0, 0)
        #expect(StorageLogLines.freeShare(of: room) == "50 % are free")
    }

    @Test func `a full disk with much room is explained`() {
        var room = DiskRoom(bytesFree: 1, bytesTotal: 100)
        #expect(StorageLogLines.lack(of: room, DiskLimits()) == "1 % are free")
        room.bytesFree = 99
        #expect(StorageLogLines.lack(of: room, DiskLimits()).hasSuffix("a quota is used up"))
    }
}
