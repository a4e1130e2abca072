import DaemonAssembly
import RaftLog
import Testing

@testable import BrokerAssembly

@Suite struct LogFileLimitTests {
    private func options(limit: Int, directories: Int) -> RaftLogOptions {
        var options = RaftLogOptions()
        let shares = FileShares(ofBroker: limit, directories: directories, walFiles: 16)
        options.fit(shares, directories: directories)
        return options
    }

    /// How many segments of one data directory stay open before others are synced early.
    private func openSegments(_ options: RaftLogOptions) -> Int {
        // Each counts as two files, and the one that passes the limit still stays open.
        (options.dirtyFilesMax + options.extraDirtyFilesMax) / 2 + 1
    }

    @Test(arguments: [1, 250, 1_000, 10_007, 80_000], [1, 3, 32])
    func `nothing is synced early with the limit that the manual advises`(
        partitions: Int,
        directories: Int
    ) {
        let options = options(limit: 16 * partitions + 4096, directories: directories)
        #expect(openSegments(options) >= partitions / directories)
    }

    @Test(arguments: [1_024, 4_096, 10_000, 65_536, 524_288], [1, 2, 4])
    func `a busy log and full listeners leave files for the rest`(limit: Int, directories: Int) {
        let shares = FileShares(ofBroker: limit, directories: directories, walFiles: 16)
        let options = options(limit: limit, directories: directories)
        let files = directories * (6 * openSegments(options) + options.openFilesMax + 2 * 16)
        #expect(limit - files - shares.clients - shares.peers - shares.http >= 200)
    }

    @Test func `without a limit checkpoints still come, and no sum overflows`() {
        let options = options(limit: .max, directories: 1)
        #expect(options.dirtyFilesMax == 32 << 10)
        #expect(openSegments(options) > 1 << 40)
    }
}
