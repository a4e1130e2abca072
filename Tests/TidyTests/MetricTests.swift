import Foundation
import Testing

/// The list of metric names promises what dashboards find: nothing stands in it that nobody counts.
@Suite struct MetricTests {
    let repository = Repository.here
    /// The files of the list.
    static let lists = Repository.here.files(under: "Modules/Telemetry", suffix: ".swift")
        .filter { $0.contains("/MetricNames") }

    /// The constants of the list with their texts, by reading `static let a = MetricName("b", ...`.
    private func names() -> [(constant: String, text: String)] {
        let source = Self.lists.flatMap { repository.lines($0) }.joined(separator: " ")
        return source.matches(of: /static let (\w+) = MetricName\(\s*"(\w+)"/).map {
            (String($0.output.1), String($0.output.2))
        }
    }

    @Test func `every metric stands in the list that the dashboard is made of`() throws {
        let source = Self.lists.flatMap { repository.lines($0) }.joined(separator: " ")
        let list = try #require(source.firstMatch(of: /let all: \[MetricName\] = \[(.*?)\]/))
        let listed = list.output.1.matches(of: /\w+/).map { String($0.output) }
        #expect(Set(names().map(\.constant)).subtracting(listed) == [])
    }

    @Test func `the first word of every metric chooses a row of the dashboard`() throws {
        let source = repository.lines("Tools/martlet-metrics/DashboardJSON.swift")
            .joined(separator: " ")
        let table = try #require(source.firstMatch(of: /let beginnings: (.*?)init\(of/))
        let words = table.output.1.matches(of: /"(\w+)"/).map(\.output.1)
        for (_, text) in names() {
            let hasRow = words.contains { text.trimmingPrefix("martlet_").hasPrefix($0) }
            #expect(hasRow, "add the first word of \(text) to `beginnings` in DashboardJSON.swift")
        }
    }

    @Test func `every metric in the list is counted somewhere`() {
        let all = names()
        #expect(all.count > 40)
        let files = ["Modules", "Tools"].flatMap { repository.files(under: $0, suffix: ".swift") }
        // Without indentation, so that a call may stand on several lines.
        let lines = files.filter { !Self.lists.contains($0) }.flatMap { repository.lines($0) }
        let source = lines.map { $0.drop { $0 == " " } }.joined()
        for (constant, text) in all {
            let calls = ["counter", "gauge", "histogram", "observe"]
                .flatMap { ["\($0)(.\(constant))", "\($0)(.\(constant),"] }
            let isCounted = (calls + ["\"\(text)\""]).contains { source.containsBytes($0) }
            #expect(isCounted, "\(text) is counted nowhere")
        }
    }
}
