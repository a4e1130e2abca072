import Systemd
import Testing

@testable import Daemon

@Suite struct ProcessLimitsTests {
    @Test func `what is needed is enough`() {
        #expect(
            ProcessLimits.shortage(
                openFiles: ProcessLimits.openFilesMin,
                threads: ProcessLimits.threadsMin
            ) == nil
        )
    }

    @Test func `too few files are refused with the setting's name`() throws {
        let text = try #require(ProcessLimits.shortage(openFiles: 256, threads: 1000))
        #expect(text.hasPrefix("it may have 256 files open and needs 1024: raise LimitNOFILE="))
    }

    @Test func `too few threads are refused with the setting's name`() throws {
        let text = try #require(ProcessLimits.shortage(openFiles: 1024, threads: 5))
        #expect(text.hasPrefix("the system gives it 5 threads and it needs "))
        #expect(text.contains("raise TasksMax="))
    }

    @Test func `a daemon may need more than every daemon does`() {
        var needs = ProcessNeeds()
        (needs.openFiles, needs.threads) = (2048, 100)
        #expect(ProcessLimits.shortage(openFiles: 2047, threads: 100, needs: needs) != nil)
        #expect(ProcessLimits.shortage(openFiles: 2048, threads: 99, needs: needs) != nil)
        #expect(ProcessLimits.shortage(openFiles: 2048, threads: 100, needs: needs) == nil)
    }

    @Test func `threads are tried out, and no more than asked for`() {
        #expect(ProcessLimits.startableThreads(upTo: 0) == 0)
        #expect(ProcessLimits.startableThreads(upTo: 20) == 20)
    }

    @Test func `the least memory limit of the groups above counts`() {
        let limits = [
            "/system.slice/brokerd.service": "max\n", "/system.slice": "4096\n", "": "8192\n",
        ]
        let groups = "1:name=systemd:/x\n0::/system.slice/brokerd.service\n"
        #expect(ProcessLimits.memoryMax(groups: groups) { limits[$0] ?? "" } == 4096)
        #expect(ProcessLimits.memoryMax(groups: "0::/\n") { limits[$0] ?? "" } == 8192)
        #expect(ProcessLimits.memoryMax(groups: groups) { _ in "max\n" } == nil)
        #expect(ProcessLimits.memoryMax(groups: "") { _ in "1" } == nil)
    }

    @Test func `the quota and the affinity of a unit limit its cores`() {
        let status = "Name:\tbrokerd\nCpus_allowed:\t01,000000f0\nCpus_allowed_list:\t4-7,32\n"
        for (quota, cores) in [("max", 5), ("900000", 5), ("200000", 2), ("250000", 3)] {
            let found = ProcessLimits.coresMax(status: status, groups: "0::/a.slice/b.service\n") {
                $0 == "/a.slice" ? "\(quota) 100000\n" : ""
            }
            #expect(found == cores)
        }
        #expect(ProcessLimits.coresMax() ?? 0 > 0)
    }

    @Test func `the line has its event's id`() {
        let entry = LogLines.limitTooLow("brokerd", "it needs more")
        #expect(entry.message == "brokerd cannot start: it needs more")
        #expect(
            entry.fields.contains {
                $0.name == "MESSAGE_ID" && $0.value == MessageID.limitTooLow.description
            }
        )
    }
}
