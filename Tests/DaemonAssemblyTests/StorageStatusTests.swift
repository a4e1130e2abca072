import Daemon
import DaemonAssembly
import Disk
import Glibc
import RaftLog
import Testing

@Suite struct StorageStatusTests {
    @Test(arguments: [EMFILE, ENFILE, ENOMEM])
    func `a daemon is started again after a shortage`(code: Int32) {
        let error = DiskError(.open, "/data", code)
        #expect(ExitStatus.ofStorage(error) == .failure)
        #expect(ExitStatus.ofStorage(DiskError(.rename, "/data", code)) == .failure)
        #expect(ExitStatus.ofStorage(RaftLogError.disk(error)) == .failure)
    }

    @Test func `a daemon is not started again after its disk has failed`() {
        for error in [DiskError(.open, "/data", EIO), DiskError(.sync, "/data", ENOMEM)] {
            #expect(ExitStatus.ofStorage(RaftLogError.disk(error)) == .storage)
        }
    }
}
