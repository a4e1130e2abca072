import Disk
import Testing

@testable import RaftLog

/// Files of removed segments that wait for new ones.
@Suite struct ReusedFilesTests {
    @Test(arguments: [5, 30])
    func `no file is kept on a disk that counts as nearly full`(lowPercent: Int) throws {
        var options = RaftLogOptions()
        options.follow(diskLowPercent: lowPercent)
        let files = MemoryFiles()
        try files.makeDirectories("/data/group")
        try files.open("/data/group/1.log", .create).writeZeros(from: 0, to: 1 << 20)
        let reused = ReusedFiles(root: "/data", files: files, options: options)
        try reused.give(to: "/data/group/2.log")
        #expect(try reused.keep("1.log", in: "/data/group"))
        // A fifth of the disk is free.
        files.setCapacity(files.usedBytes / 4 * 5)
        try reused.makeRoom()
        #expect(reused.isEmpty == (lowPercent > 20))
    }
}
