import Logging
import Testing

@testable import Systemd

/// What a client does above the limits of the audit leaves a trace, and does not fill the journal.
@Suite struct HiddenChangeTests {
    private let now = ContinuousClock.now

    private func line(_ operation: String, _ resource: String, partition: Int? = nil) -> LogEntry {
        var fields: Logger.Metadata = [
            "message-id": "\(MessageID.heldMessagesDecided)", "MARTLET_PRINCIPAL": "User:eve",
            "MARTLET_OPERATION": "\(operation)", "MARTLET_RESOURCE": "\(resource)",
            "MARTLET_EXISTS": "1",
        ]
        if let partition { fields["MARTLET_PARTITION"] = "\(partition)" }
        let text = "\(operation) \(resource)"
        return LogEntry(level: .notice, message: text, metadata: fields, label: "l")
    }

    private func summary(_ report: LogEntry) -> String {
        let names = ["MARTLET_OPERATION", "MARTLET_RESOURCE", "MARTLET_COUNT"]
        let values: [String] = names.map { report.value(of: $0) ?? "-" }
        return values.joined(separator: " ")
    }

    @Test func `each operation on each resource is counted by itself`() {
        var limit = RefusalLimit(linesMax: 1)
        let lines = [line("Commit", "a"), line("Cancel", "a"), line("Cancel", "b")]
        for entry in lines + lines + lines { _ = limit.admits(entry, at: now) }
        let reports: [String] = limit.lastReports().map { summary($0) }
        #expect(reports == ["Cancel a 2", "Cancel b 2", "Commit a 2"])
    }

    @Test func `the counts of very many resources still name user and operation`() {
        var limit = RefusalLimit()
        for number in 0..<1_000 { _ = limit.admits(line("Cancel", "t\(number)"), at: now) }
        let reports = limit.lastReports()
        #expect(reports.count == RefusalLimit.reportsMax + 1)
        let mixed = reports.filter { $0.value(of: "MARTLET_RESOURCE") == nil }
        let summaries: [String] = mixed.map { summary($0) }
        #expect(summaries == ["Cancel - 440"])
        #expect(mixed.first?.value(of: "MARTLET_PRINCIPAL") == "User:eve")
    }

    @Test func `a cancel in forty partitions does not hide the next one`() {
        var limit = RefusalLimit()
        func isTold(_ partition: Int) -> Bool {
            limit.admits(line("Cancel", "a", partition: partition), at: now)
        }
        #expect((0..<40).count { isTold($0) } == 40)
        #expect((0..<40).count { isTold($0) } == 40)
        #expect((0..<100).count { _ in isTold(39) } == limit.linesMax - 2)
    }

    @Test func `a flood is cut, and hides no other topic and no other operation`() {
        var limit = RefusalLimit()
        func isTold(_ operation: String, _ topic: String, _ partition: Int = 0) -> Bool {
            limit.admits(line(operation, topic, partition: partition), at: now)
        }
        let most = RefusalLimit.firstLinesMax
        #expect((0..<2_000).count { isTold("Commit", "a", $0) } == limit.linesMax + most)
        #expect((0..<2_000).count { isTold("Commit", "t\($0)") } == most)
        #expect(isTold("Cancel", "a"))
    }
}
