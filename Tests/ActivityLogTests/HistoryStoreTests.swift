import Disk
import Logging
import Synchronization
import Systemd
import Testing

@testable import ActivityLog

@Suite struct HistoryStoreTests {
    /// What one start of a broker has.
    private final class Run: Sendable {
        let history = MetricHistory()
        let events = EventLog(source: "broker 1", run: 1)
        let executor = ManualExecutor()
        let failures = Atomic(0)
        let kept = Mutex<HistoryStore?>(nil)

        init(_ files: MemoryFiles, identityFile: String? = nil) {
            let store = HistoryStore(
                directory: "/history",
                identityFile: identityFile,
                files: files,
                executor: executor,
                history: history,
                events: events
            ) { [weak self] _ in self?.failures.add(1, ordering: .relaxed) }
            kept.withLock { $0 = store }
        }

        var store: HistoryStore? { kept.withLock { $0 } }

        func save() {
            store?.save()
            while executor.runOne() {}
        }

        /// Lets minutes pass, in each of which its number is the rate.
        func live(_ minutes: ClosedRange<Int64>) {
            for minute in minutes {
                history.record(notes(["a": minute * 60]), at: noon + minute * 60_000, after: 60)
                save()
            }
        }
    }

    let files = MemoryFiles()

    @Test func `minutes and events are there after a restart`() {
        let first = Run(files)
        first.events.log(.leaderElected, "one", at: 0)
        first.live(0...3)
        first.events.log(.leaderElected, at: 1)
        first.save()
        let second = Run(files)
        second.events.log(.logTruncated, "two", at: 2)
        second.live(4...5)
        #expect(second.history.bytesIn("a", .minutes, 5) == [0.5, 2, 3, nil, 4.5])
        let third = Run(files)
        third.save()
        #expect(third.events.all.map { "\($0.text) \($0.count)" } == ["one 2", "two 1"])
    }

    @Test func `a data directory that was emptied stays empty`() throws {
        let run = Run(files, identityFile: "/directory_id")
        run.events.log(.leaderElected, "one", at: 0)
        run.save()
        #expect(try files.kind(of: "/history") == nil)
        // What has waited is written if the file comes back.
        _ = try files.open("/directory_id", .create)
        run.save()
        let next = Run(files)
        next.save()
        #expect(next.events.all.map(\.text) == ["one"])
    }

    @Test func `the files do not grow, also with the longest texts`() throws {
        let run = Run(files)
        let long = Logger.MetadataValue.string(String(repeating: "é", count: 900))
        let fields = ["MARTLET_TOPIC": long, "MARTLET_PEER": long, "MARTLET_REASON": long]
        for time: Int64 in 0..<1_100 {
            run.events.log(.daemonReady, "\(long)", at: time, fields)
            if time % 100 == 99 { run.save() }
        }
        #expect(try #require(files.contents(of: "/history/events")).count <= 1_000 << 10)
        let next = Run(files)
        next.save()
        #expect(next.events.all == run.events.all)
    }

    @Test func `damage costs one record`() throws {
        let run = Run(files)
        for time: Int64 in 0..<3 { run.events.log(.daemonReady, "\(time)", at: time) }
        run.save()
        let whole = try #require(files.contents(of: "/history/events"))
        for byte in 1_024..<whole.count - 1_024 {
            _ = files.replaceContents(of: "/history/events", with: whole)
            _ = files.flipBit(of: "/history/events", at: byte * 8 + byte % 8)
            let next = Run(files)
            next.save()
            #expect(next.events.all.map(\.text) == ["0", "2"], "byte \(byte)")
        }
        _ = files.replaceContents(of: "/history/events", with: Array(whole.prefix(1_030)))
        let next = Run(files)
        next.save()
        #expect(next.events.all.map(\.text) == ["0"])
    }

    @Test func `a full disk is told of once, and the history goes on in memory`() {
        files.setCapacity(0)
        let run = Run(files)
        run.live(0...4)
        #expect(run.failures.load(ordering: .relaxed) == 1)
        #expect(run.history.bytesIn("a", .minutes, 2) == [3, 4])
        files.setCapacity(nil)
        run.live(5...5)
        let next = Run(files)
        next.live(6...6)
        #expect(next.history.bytesIn("a", .minutes, 3) == [nil, 5, nil])
    }

    @Test func `a disk that hangs gets one job, and does not hold the end up`() async {
        let run = Run(files)
        for _ in 0..<100 { run.store?.save() }
        #expect(run.executor.count == 2, "one reads, one writes")
        await run.store?.close()
    }
}
