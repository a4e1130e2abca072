import ActivityLog
import Foundation
import Systemd
import Testing

@testable import ClusterView

@Suite struct EventCatalogTests {
    private let root = "/" + #filePath.split(separator: "/").dropLast(3).joined(separator: "/")
    private let ids = Set((EventKind.all.map(\.id) + ChangeLines.ids.values).map(\.description))

    @Test func `the explanations are those of the journal's catalog`() throws {
        let path = "\(root)/systemd/catalog/martlet.catalog"
        var (lines, isWanted) = ([Substring](), false)
        for line in try String(contentsOfFile: path, encoding: .utf8).split(separator: "\n") {
            if line.hasPrefix("-- ") { isWanted = ids.contains(String(line.dropFirst(3))) }
            if isWanted, !line.hasPrefix("Defined-By:"), line != "@MESSAGE@" { lines.append(line) }
        }
        let text = lines.joined(separator: "\n")
        guard ProcessInfo.processInfo.environment["MARTLET_REWRITE"] == nil else {
            let source = "\(root)/Modules/ClusterView/Generated/EventCatalog.swift"
            try String(contentsOfFile: source, encoding: .utf8)
                .replacing(EventCatalog.text, with: text)
                .write(toFile: source, atomically: true, encoding: .utf8)
            return
        }
        let isCurrent = EventCatalog.text == text
        #expect(isCurrent, "MARTLET_REWRITE=1 swift test --filter EventCatalogTests writes it anew")
    }

    @Test func `every event has a headline and an explanation`() {
        for id in ids {
            let entry = EventCatalog.entries[id]
            #expect(entry?.subject.isEmpty == false && entry?.body.isEmpty == false, "\(id)")
        }
    }
}
