import RaftLog
import Testing

@testable import BrokerAssembly

@Suite struct LogFileLimitTests {
    private func options(limit: Int, directories: Int) -> RaftLogOptions {
        var options = RaftLogOptions()
        options.fit(openFiles: limit, directories: directories)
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
        let options = options(limit: 6 * partitions + 4096, directories: directories)
        #expect(openSegments(options) >= partitions / directories)
    }

    @Test(arguments: [8_192, 10_240, 65_536, 524_288], [1, 3, 8])
    func `all data directories together leave files for the rest`(limit: Int, directories: Int) {
        let options = options(limit: limit, directories: directories)
        let files = directories * (6 * openSegments(options) + options.openFilesMax)
        #expect(limit - files >= 3_500)
    }

    @Test(arguments: [1_024, 4_096, 5_000])
    func `with a low limit the log takes less than a third of it`(limit: Int) {
        let options = options(limit: limit, directories: 1)
        #expect(options.extraDirtyFilesMax == 0)
        #expect(6 * openSegments(options) + options.openFilesMax < limit / 3)
    }

    @Test func `without a limit checkpoints still come, and no sum overflows`() {
        let options = options(limit: .max, directories: 1)
        #expect(options.dirtyFilesMax == 32 << 10)
        #expect(openSegments(options) > 1 << 40)
    }
}
