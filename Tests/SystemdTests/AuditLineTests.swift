import Logging
import Synchronization
import Testing

@testable import Systemd

/// Holds the logger thread, as a journald that does not read does.
private final class StuckSink: LogSink {
    private let kept = Mutex<[LogEntry]>([])
    private let entered = WakeSignal()
    private let released = WakeSignal()
    private let isFree = Atomic(false)

    var entries: [LogEntry] { kept.withLock { $0 } }
    func waitUntilStuck() -> Bool { entered.wait(timeout: .seconds(5)) }

    func release() {
        isFree.store(true, ordering: .sequentiallyConsistent)
        released.signal()
    }

    func write(_ entry: LogEntry) {
        if !isFree.load(ordering: .sequentiallyConsistent) {
            entered.signal()
            released.wait()
        }
        kept.withLock { $0.append(entry) }
    }
}

/// Lines that say who did what: nothing else may take their place.
@Suite struct AuditLineTests {
    private func logger(_ pipeline: LogPipeline) -> Logger {
        Logger(label: "test") { JournalLogHandler(label: $0, pipeline: pipeline) }
    }

    private func refusal(
        _ principal: String,
        at address: String,
        _ event: MessageID = .accessDenied
    ) -> LogEntry {
        LogEntry(
            level: .notice,
            message: "\(principal) at \(address) may not",
            metadata: [
                "message-id": "\(event)", "MARTLET_PRINCIPAL": "\(principal)",
                "MARTLET_ADDRESS": "\(address)",
            ],
            label: "l"
        )
    }

    @Test func `a full ring drops no line of the audit, and what its own lane drops is told`() {
        let sink = StuckSink()
        let pipeline = LogPipeline(sink: sink, level: .info, entriesMax: 3, auditEntriesMax: 5)
        let logger = logger(pipeline)
        logger.info("first")
        #expect(sink.waitUntilStuck())
        for number in 0..<10 {
            logger.info("line \(number)")
            logger.info("change \(number)", metadata: ["MARTLET_CHANGE": "\(number)"])
        }
        #expect(pipeline.dropped == 7 && pipeline.auditLost == 5)
        sink.release()
        #expect(pipeline.flush())
        let texts = sink.entries.map(\.message)
        let both = (0..<3).flatMap { ["line \($0)", "change \($0)"] }
        #expect(Array(texts.prefix(9)) == ["first"] + both + ["change 3", "change 4"])
        #expect(texts.contains("lost 5 lines of the audit: the journal took none for too long"))
        logger.info("later", metadata: ["MARTLET_CHANGE": "11"])
        #expect(pipeline.flush())
        #expect(sink.entries.last?.message == "later", "there is room again")
    }

    @Test func `changes have no limit, and refusals are counted after some`() {
        let sink = StuckSink()
        sink.release()
        let pipeline = LogPipeline(
            sink: sink,
            level: .info,
            entriesMax: 100,
            limit: EventLimit(linesMax: 1, window: .seconds(3600)),
            refusals: RefusalLimit(linesMax: 2, window: .seconds(3600))
        )
        for number in 0..<5 {
            pipeline.append(refusal("User:eve", at: "10.0.0.9"))
            logger(pipeline).info("change", metadata: ["MARTLET_CHANGE": "\(number)"])
        }
        pipeline.close()
        let texts = sink.entries.map(\.message)
        #expect(texts.count { $0 == "change" } == 5)
        #expect(texts.count { $0 == "User:eve at 10.0.0.9 may not" } == 2)
        #expect(
            texts.last == """
                and 3 more in the last 3600 s; the first was: User:eve at 10.0.0.9 may not
                """
        )
        #expect(sink.entries.last?.value(of: "MARTLET_COUNT") == "3")
        #expect(sink.entries.last?.value(of: "MARTLET_PRINCIPAL") == "User:eve")
    }

    @Test(arguments: [
        MessageID.offsetsChanged, MessageID.transactionEndedByClient, MessageID.heldMessagesDecided,
        MessageID.recordsDeleted,
    ])
    func `lines about offsets and transactions belong to the audit, and are limited`(
        event: MessageID
    ) {
        let entry = refusal("User:eve", at: "10.0.0.9", event)
        let kind = AuditEvent { entry.value(of: $0) }
        #expect(kind == .progress)
        let sink = StuckSink()
        sink.release()
        let limit = RefusalLimit(linesMax: 2, window: .seconds(3600))
        let pipeline = LogPipeline(sink: sink, level: .info, entriesMax: 100, refusals: limit)
        for _ in 0..<5 { pipeline.append(entry) }
        pipeline.close()
        #expect(sink.entries.map { $0.value(of: "MARTLET_COUNT") } == [nil, nil, "3"])
    }

    @Test func `the recovery of a partition belongs to the audit`() {
        let entry = refusal("User:eve", at: "10.0.0.9", .partitionRecovered)
        let kind = AuditEvent { entry.value(of: $0) }
        #expect(kind == .change)
    }

    @Test func `lines about offsets hide no refusal`() {
        func line(_ event: MessageID, _ resource: String) -> LogEntry {
            let fields: Logger.Metadata = [
                "message-id": "\(event)", "MARTLET_PRINCIPAL": "User:eve",
                "MARTLET_RESOURCE": "\(resource)", "MARTLET_EXISTS": "1",
            ]
            return LogEntry(level: .notice, message: resource, metadata: fields, label: "l")
        }
        let sink = StuckSink()
        sink.release()
        let limit = RefusalLimit(linesMax: 1, window: .seconds(3600))
        let pipeline = LogPipeline(sink: sink, level: .info, entriesMax: 100, refusals: limit)
        for number in 0...RefusalLimit.firstLinesMax {
            pipeline.append(line(.offsetsChanged, "group \(number)"))
        }
        pipeline.append(line(.accessDenied, "topic harmless"))
        pipeline.append(line(.accessDenied, "topic salaries"))
        pipeline.close()
        #expect(sink.entries.last?.message == "topic salaries")
    }

    @Test func `who tries one name after the other is limited by the address`() {
        var limit = RefusalLimit(
            linesMax: 2,
            addressLinesMax: 5,
            eventLinesMax: 8,
            window: .seconds(60)
        )
        let now = ContinuousClock.now
        func admitted(_ count: Int, at address: String, _ event: MessageID = .loginRefused) -> Int {
            (0..<count).count { number in
                limit.admits(refusal("User:\(number)", at: address, event), at: now)
            }
        }
        #expect(limit.nextReport == nil)
        #expect(admitted(100, at: "10.0.0.1") == 5)
        #expect(limit.nextReport == now + .seconds(60))
        #expect(admitted(1, at: "10.0.0.2") == 1, "others are still told of")
        #expect(admitted(100, at: "10.0.0.3") == 2, "all together are limited as well")
        #expect(admitted(1, at: "10.0.0.1", .accessDenied) == 1, "another event is counted apart")
        #expect(limit.reports(at: now + .seconds(59)).isEmpty)
        let reports = limit.reports(at: now + .seconds(60))
        #expect(
            reports.map { $0.value(of: "MARTLET_COUNT") }.sorted { $0 ?? "" < $1 ?? "" } == [
                "95", "98",
            ]
        )
        let ofAddress = reports.first { $0.value(of: "MARTLET_ADDRESS") == "10.0.0.1" }
        #expect(ofAddress?.value(of: "MARTLET_PRINCIPAL") == nil, "there were many names")
        #expect(limit.nextReport == nil)
        #expect(admitted(1, at: "10.0.0.1") == 1, "a new window")
    }

    @Test func `one refusal cannot be hidden behind many others`() {
        var limit = RefusalLimit()
        let now = ContinuousClock.now
        func isTold(_ operation: String, _ resource: String, exists: Bool = false) -> Bool {
            var fields: Logger.Metadata = [
                "message-id": "\(MessageID.accessDenied)", "MARTLET_PRINCIPAL": "User:eve",
                "MARTLET_OPERATION": "\(operation)", "MARTLET_RESOURCE": "\(resource)",
            ]
            if exists { fields[AuditEvent.existsField] = "1" }
            let entry = LogEntry(level: .notice, message: "no", metadata: fields, label: "l")
            return limit.admits(entry, at: now)
        }
        #expect((0..<1_000).count { isTold("Delete", "Topic made-up-\($0)") } == 10)
        #expect(isTold("Delete", "Topic salaries", exists: true))
        #expect(!isTold("Delete", "Topic salaries", exists: true), "again it is only counted")
        #expect(isTold("Read", "Topic salaries", exists: true))
        #expect(isTold("Delete", "Group billing") && isTold("Alter", "Cluster kafka-cluster"))
        let more = (0..<1_000).count { isTold("Read", "Topic t\($0)", exists: true) }
        #expect(more == RefusalLimit.firstLinesMax - 4, "the journal cannot be filled that way")
        _ = limit.lastReports()
        #expect((0..<20).count { _ in isTold("Delete", "Topic salaries", exists: true) } == 10)
    }

    @Test func `a window ends by itself when nothing was left out`() {
        var limit = RefusalLimit(linesMax: 1, window: .seconds(60))
        let now = ContinuousClock.now
        func isAdmitted(after seconds: Int) -> Bool {
            limit.admits(refusal("User:a", at: "1"), at: now + .seconds(seconds))
        }
        #expect(isAdmitted(after: 0))
        #expect(isAdmitted(after: 60))
        #expect(!isAdmitted(after: 61))
    }
}
