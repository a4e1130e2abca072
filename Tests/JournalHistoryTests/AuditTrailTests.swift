import Systemd
import Testing

@testable import JournalHistory

/// The audit of all journals, compared with what the controllers keep.
@Suite struct AuditTrailTests {
    private func entry(
        _ second: Int64,
        _ text: String,
        change version: Int64? = nil,
        by principal: String? = "User:alice",
        _ more: [String: String] = [:]
    ) throws -> JournalEntry {
        var fields = more
        fields["MESSAGE"] = text
        fields["_HOSTNAME"] = "c1"
        fields["__REALTIME_TIMESTAMP"] = "\(second * 1_000_000)"
        fields["MARTLET_PRINCIPAL"] = principal
        if let version {
            fields["MARTLET_CHANGE"] = "\(version)"
            fields["MARTLET_OPERATION"] = "Create"
            fields["MARTLET_RESOURCE"] = "Topic t"
        }
        return try #require(JournalEntry(fields: fields))
    }

    private func change(
        _ version: Int64,
        at second: Int64,
        _ text: String,
        by principal: String? = "User:alice",
        isWordForWord: Bool = true
    ) -> KnownChange {
        KnownChange(
            version: version,
            time: second * 1_000_000,
            principal: principal,
            address: nil,
            operation: "Create",
            resource: "Topic t",
            text: text,
            isWordForWord: isWordForWord
        )
    }

    private func flaws(_ trail: AuditTrail) -> [String] {
        trail.lines.map { "\($0.text): \($0.flaw?.rawValue ?? "-")" }
    }

    @Test func `a change that only a journal tells names its user once`() throws {
        let entries = [try entry(1, "one", change: 1), try entry(2, "two (User:alice)", change: 2)]
        let texts = AuditTrail(entries).lines.map(\.textWithUser)
        #expect(texts == ["one (User:alice)", "two (User:alice)"])
    }

    @Test func `a line of another cluster is no flaw, and stands for no change`() throws {
        let entries = [
            try entry(1, "earlier", change: 1, ["MARTLET_CLUSTER": "old"]),
            try entry(2, "one", change: 1, ["MARTLET_CLUSTER": "own"]),
            try entry(3, "two", change: 2, ["MARTLET_CLUSTER": "forged"]),
        ]
        let changes = [change(1, at: 2, "one"), change(2, at: 4, "two")]
        let known = AuditTrail.Known(changes: changes, forgotten: 0, cluster: "own")
        let trail = AuditTrail(entries, known: known)
        #expect(flaws(trail) == ["earlier: -", "one: -", "two: -", "two: missing"])
        #expect(trail.lines.map(\.otherCluster) == ["old", nil, "forged", nil])
    }

    @Test func `a line that is missing, altered or invented shows`() throws {
        let entries = [
            try entry(30, "three", change: 3), try entry(10, "one", change: 1),
            try entry(20, "TWO", change: 2), try entry(41, "forged", change: 5),
            try entry(60, "six", change: 6, by: "User:bob"),
            try entry(90, "newer than all that is known", change: 9),
        ]
        let known = AuditTrail.Known(
            changes: [
                change(1, at: 10, "one"), change(2, at: 20, "two"), change(3, at: 30, "three"),
                change(4, at: 40, "four"), change(6, at: 60, "six"), change(7, at: 70, "seven"),
            ],
            forgotten: 0
        )
        let trail = AuditTrail(entries, known: known)
        #expect(
            flaws(trail) == [
                "one: -", "two: altered", "three: -", "four: missing", "forged: unknown",
                "six: altered", "seven: missing", "newer than all that is known: -",
            ]
        )
        #expect(trail.lines[1].journalText == "TWO")
        #expect(trail.lines[5].principal == "User:alice", "the controllers are believed")
        #expect(trail.lines[3].host == nil && trail.lines[0].host == "c1")
    }

    @Test func `a second answer tells a new change from an invented one`() throws {
        let entries = try [entry(10, "new", change: 1), entry(20, "invented", change: 99)]
        let known = AuditTrail.Known(changes: [], forgotten: 0)
        #expect(AuditTrail(entries, known: known).lines.map(\.isTooNew) == [true, true])
        let later = AuditTrail.Known(
            changes: [change(1, at: 10, "new"), change(2, at: 30, "after the reading")],
            forgotten: 0
        )
        let trail = AuditTrail(entries, known: known, later: later)
        #expect(flaws(trail) == ["new: -", "invented: unknown"])
    }

    @Test func `nothing is missed from before the beginning, or of what was forgotten`() throws {
        let known = AuditTrail.Known(
            changes: [change(5, at: 50, "early"), change(6, at: 60, "late")],
            forgotten: 4
        )
        let trail = AuditTrail(
            [try entry(55, "forgotten", change: 3), try entry(60, "late", change: 6)],
            known: known,
            since: 55_000_000
        )
        #expect(flaws(trail) == ["forgotten: -", "late: -"])
        #expect(trail.lines.map(\.isForgotten) == [true, false])
    }

    @Test func `refusals stand between the changes, and other lines do not`() throws {
        let rule = ["MESSAGE_ID": MessageID.accessDenied.description, "MARTLET_RULE": "none"]
        let denied = try entry(2, "may not", by: "User:eve", rule)
        let trail = AuditTrail([
            try entry(3, "changed", change: 1), denied, denied, try entry(1, "Broker 1 is online"),
        ])
        #expect(flaws(trail) == ["may not: -", "changed: -"], "each once, and nothing is compared")
        #expect(trail.lines[0].rule == "none" && trail.lines[0].version == nil)
    }

    @Test func `a change with lines in other words is compared by its fields`() throws {
        let known = AuditTrail.Known(
            changes: [change(1, at: 1, "Moved", isWordForWord: false)],
            forgotten: 0
        )
        let honest = try entry(1, "Moving partition t-0", change: 1)
        #expect(flaws(AuditTrail([honest], known: known)) == ["Moved: -"])
        let other = try entry(1, "Moving partition t-0", change: 1, by: nil)
        #expect(flaws(AuditTrail([other], known: known)) == ["Moved: altered"])
    }

    @Test func `a line that stands for others says how many`() throws {
        let fields = ["MESSAGE_ID": "\(MessageID.accessDenied)", "MARTLET_COUNT": "7"]
        let trail = AuditTrail([try entry(1, "and 7 more", fields)])
        #expect(trail.lines.first?.count == 7)
        #expect(JournalExport.fields.contains("MARTLET_COUNT"))
    }

    @Test func `the purges of one user in one topic are folded, and nothing else`() throws {
        func fields(_ topic: String, _ operation: String, count: Int = 1) -> [String: String] {
            [
                "MESSAGE_ID": "\(MessageID.recordsDeleted)", "MARTLET_OPERATION": operation,
                "MARTLET_RESOURCE": topic, "MARTLET_COUNT": "\(count)",
            ]
        }
        let purge = AuditEvent.purgeOperation
        let entries = [
            try entry(1, "first", fields("a", purge)),
            try entry(2, "other topic", fields("b", purge)),
            try entry(3, "other user", by: "User:eve", fields("a", purge)),
            try entry(4, "trim", fields("c", "DeleteRecords")),
            try entry(5, "trim again", fields("c", "DeleteRecords")),
            try entry(6, "again", fields("a", purge)),
            try entry(7, "and 30 more", fields("a", purge, count: 30)),
        ]
        let lines = AuditTrail.foldingPurges(AuditTrail(entries).lines)
        #expect(lines.map(\.text) == ["first", "other topic", "other user", "trim", "trim again"])
        #expect(lines.first?.laterPurges == 31)
        #expect(lines.first?.lastPurge == 7_000_000)
    }
}
