import ClusterView
import ToolSupport

/// One picture: a function of what is known and chosen.
struct TopScreen {
    let state: TopState
    let look: Look

    init(_ state: TopState, look: Look) { (self.state, self.look) = (state, look) }

    var columns: Int { state.size.columns }

    /// The lines for a terminal; as many as it has rows.
    var lines: [String] {
        var lines: [TextLine] = []
        if let data = state.data {
            lines = head(data)
            let room = state.size.rows.map { $0 - lines.count - 1 } ?? 10_000
            lines += body(data, room: max(0, room))
        }
        if let rows = state.size.rows {
            lines = Array(lines.prefix(rows - 1))
            lines += Array(repeating: [], count: rows - 1 - lines.count) + [keys]
        }
        return lines.map { $0.text(columns: columns, look) }
    }

    private var keys: TextLine {
        TopView.allCases.enumerated().flatMap { place, view -> TextLine in
            let name = "\(place + 1) \(view)"
            return [view == state.view ? Piece("[\(name)]", .chosen) : " \(name) "]
        } + [Piece(" Enter open  s sort  t time  q quit", .faint)]
    }

    // MARK: What every view shows

    private func head(_ data: TopData) -> [TextLine] {
        let judgement = data.overview.judgement
        let clock = String(JournalClock.time(data.overview.time * 1_000).prefix(8))
        if let failure = state.failure {
            // An old "healthy" must not be taken for a new one.
            return [[Piece("no answer since \(clock): \(failure)", .bad)], []]
        }
        let styles: [String: Piece.Style] = [
            "healthy": .good, "degraded": .doubtful, "unknown": .faint,
        ]
        let style = styles[judgement.state] ?? .bad
        var lines = Self.wrap(judgement.verdict, columns - 10).prefix(2).enumerated().map {
            [$0 == 0 ? Piece(clock + "  ", .faint) : .blanks(10), Piece($1, style)]
        }
        let room = state.size.rows.map { state.view == .overview ? $0 / 12 : 0 } ?? .max
        let shown = min(room, judgement.findings.count)
        for finding in judgement.findings.prefix(shown) {
            lines += Self.wrap(finding.what, columns - 2).map { ["  ", Piece($0, .bold)] }
            let advice = AdvisedCommands.naming(in: finding.advice)
            lines += Self.wrap("do: " + advice, columns - 4).map { ["    ", Piece($0)] }
        }
        if shown > 0, judgement.findingCount > shown {
            lines.append([
                Piece(
                    "  and \(judgement.findingCount - shown) more: martlet cluster doctor",
                    .faint
                )
            ])
        }
        // In a low terminal the list matters more.
        return lines + [[]] + (state.size.rows ?? .max < 12 ? [] : charts(data))
    }

    private func charts(_ data: TopData) -> [TextLine] {
        guard let history = data.history else { return [] }
        func line(_ name: String, _ value: String, _ series: String, _ more: String = "")
            -> TextLine
        {
            let values = history.series.first { $0.name == series }?.values ?? []
            return [
                Piece(name, .faint), .blanks(15 - name.count - value.count), Piece(value, .bold),
                "  ",
                chart(overSpan: values, width: min(300, max(10, columns - 37))), "  \(more)",
            ]
        }
        let span = state.span == .minutes ? "" : "the last \(state.span)"
        if let group = data.group {
            return [line("lag", Self.count(group.summary.lag), "lag", span), []]
        }
        guard let rates = data.topic == nil ? data.overview.rates : data.topic?.summary.rates
        else { return [] }
        let records = "\(Self.number(rates.recordsIn)) records/s"
        let lines = [
            line("in", "\(Self.rate(rates.bytesIn))/s", "bytes_in", records),
            line("out", "\(Self.rate(rates.bytesOut))/s", "bytes_out", span),
        ]
        if let topic = data.topic {
            let size = Self.rate(topic.summary.bytes.map(Double.init))
            return lines + [line("size", size, "log_bytes"), []]
        }
        let latency = data.overview.latency
        let median = latency.map { "median \(Self.time($0.medianMilliseconds))" } ?? ""
        return lines + [
            line("p99", Self.time(latency?.p99Milliseconds), "latency_p99", median), [],
        ]
    }

    /// The last minutes as far as they fit; of an hour or a day all, each column their average.
    func chart(overSpan values: [Double?], width: Int) -> Piece {
        guard state.span != .minutes, values.count > width else {
            return Piece(look.sparkline(values, width: width), .chart)
        }
        let averages = (0..<width).map { column -> Double? in
            let part = values[column * values.count / width..<(column + 1) * values.count / width]
            let known = part.compactMap(\.self)
            return known.isEmpty ? nil : known.reduce(0, +) / Double(known.count)
        }
        return Piece(look.sparkline(averages, width: width), .chart)
    }

    /// The name of a row, marked if Enter would open it.
    private func name(_ text: String, row: Int) -> Piece {
        guard state.view != .overview, state.size.rows != nil else { return Piece(text) }
        return row == state.cursor ? Piece("> " + text, .chosen) : Piece("  " + text)
    }

    // MARK: Views

    private func body(_ data: TopData, room: Int) -> [TextLine] {
        let failure = [[data.error.map { Piece("\($0)", .bad) } ?? Piece("...", .faint)]]
        switch state.view {
        case .topics where state.opened != nil:
            return data.topic.map { topic($0, room: room) } ?? failure
        case .groups where state.opened != nil:
            return data.group.map { group($0, data.history, room: room) } ?? failure
        case .topics: return data.topics.map { topics($0, room: room) } ?? failure
        case .groups: return data.groups.map { groups($0, room: room) } ?? failure
        case .events: return data.timeline.map { events($0, room: room) } ?? failure
        case .overview:
            let top = brokers(data.overview) + [[]]
            // Topics and groups share what is left.
            let left = room - top.count - 1
            let forTopics = max(left / 2, left - max(1, data.groups?.rows.count ?? 0) - 1)
            let middle = data.topics.map { topics($0, room: forTopics) } ?? []
            return top + middle + [[]]
                + (data.groups.map { groups($0, room: left - middle.count) } ?? failure)
        }
    }

    private func brokers(_ overview: Overview) -> [TextLine] {
        var grid = Grid(heads: [
            "broker", ">leads", ">holds", ">in/s", ">out/s", ">p99", "disk", "",
        ])
        for broker in overview.brokers {
            var remarks = broker.remarks + (broker.isLeaving ? ["decommissioned"] : [])
            for (count, words) in [
                (broker.replicasBehind, "behind"), (broker.replicasComing, "coming"),
                (broker.replicasGoing, "going"),
            ] where count > 0 { remarks.append("\(Words.grouped(count)) \(words)") }
            grid.rows.append([
                Piece("\(broker.id) \(broker.address ?? "")", broker.isUp ? .plain : .bad),
                Piece(Words.grouped(broker.leaders)), Piece(Words.grouped(broker.replicas)),
                Piece(Self.rate(broker.rates?.bytesIn)), Piece(Self.rate(broker.rates?.bytesOut)),
                Piece(Self.time(broker.latency?.p99Milliseconds)), disk(broker),
                broker.isUp || !broker.remarks.isEmpty
                    ? Piece(remarks.joined(separator: ", "), .doubtful) : Piece("away", .bad),
            ])
        }
        let controllers = overview.controllers.flatMap { one -> TextLine in
            let role =
                !one.isUp ? "away" : one.isLeader ? "leads" : one.isVoter ? "follows" : "learns"
            return ["  ", Piece("\(one.id) \(role)", one.isUp ? .plain : .bad)]
        }
        return grid.lines(columns: columns)
            + (controllers.isEmpty ? [] : [[Piece("controllers", .faint)] + controllers])
    }

    private func disk(_ broker: BrokerSummary) -> Piece {
        guard let free = broker.diskFreeBytes, let total = broker.diskTotalBytes, total > 0 else {
            return "-"
        }
        let used = 1 - Double(free) / Double(total)
        let text = "\(look.bar(used, width: 5)) \(Words.fixed(used * 100, 0))%"
        return Piece(text, used > 0.9 ? .doubtful : .plain)
    }

    private func topics(_ topics: Listing<TopicSummary>, room: Int) -> [TextLine] {
        guard topics.total > 0 else { return [[Piece("no topics", .faint)]] }
        let heads: [TopicOrder: String] = [
            .name: "topic", .rate: "in/s", .size: "size", .partitions: "parts",
        ]
        var grid = Grid(heads: ["topic", ">parts", ">size", ">rec/s", ">in/s", ">out/s", "", ""])
        grid.sortedBy = heads[state.topicOrder]
        grid.rows = topics.rows.enumerated().map { place, topic in
            let remark =
                topic.withoutLeader > 0
                ? Piece("\(topic.withoutLeader) without leader", .bad)
                : topic.underReplicated > 0
                    ? Piece("\(topic.underReplicated) lack a copy", .doubtful) : ""
            return [
                name(topic.name, row: topics.offset + place),
                Piece(Words.grouped(topic.partitions)),
                Piece(Self.rate(topic.bytes.map(Double.init))),
                Piece(Self.number(topic.rates?.recordsIn)), Piece(Self.rate(topic.rates?.bytesIn)),
                Piece(Self.rate(topic.rates?.bytesOut)), chart(topic.recentBytesIn), remark,
            ]
        }
        return fit(grid, topics.total - topics.offset, room)
    }

    private func groups(_ groups: Listing<GroupSummary>, room: Int) -> [TextLine] {
        let gap: [TextLine] = groups.gap.map { [[Piece($0, .doubtful)]] } ?? []
        guard groups.total > 0 else { return gap.isEmpty ? [[Piece("no groups", .faint)]] : gap }
        var grid = Grid(heads: ["group", "kind", "state", ">members", ">lag", "", "reads"])
        grid.sortedBy = state.groupOrder == .name ? "group" : state.groupOrder.rawValue
        grid.rows = groups.rows.enumerated().map { place, group in
            [
                name(group.name, row: groups.offset + place), Piece(group.kind), Piece(group.state),
                Piece(group.members.map(Words.grouped) ?? "-"),
                Piece(
                    Self.count(group.lag),
                    group.warning == nil ? .plain : .bad
                ),
                chart(state.lags[group.name] ?? []),
                group.warning.map { Piece($0, .bad) } ?? Piece(group.topics.joined(separator: " ")),
            ]
        }
        return gap + fit(grid, groups.total - groups.offset, room - gap.count)
    }

    private func chart(_ values: [Double?]) -> Piece {
        Piece(look.sparkline(values, width: min(30, max(6, (columns - 60) / 2))), .chart)
    }

    /// As many rows as there is room for, and how many are left out.
    func fit(_ grid: Grid, _ total: Int, _ room: Int) -> [TextLine] {
        guard total > min(grid.rows.count, room - 1) else { return grid.lines(columns: columns) }
        var grid = grid
        grid.rows = Array(grid.rows.prefix(max(0, room - 2)))
        let more = Piece("and \(Words.grouped(total - grid.rows.count)) more", .faint)
        return grid.lines(columns: columns) + [[more]]
    }

    private func events(_ timeline: Timeline, room: Int) -> [TextLine] {
        var lines = timeline.gaps.map { [Piece($0, .doubtful)] }
        for event in timeline.events.dropFirst(state.scroll).prefix(room) {
            let style: Piece.Style =
                event.severity == .error ? .bad : event.severity == .warning ? .doubtful : .plain
            let isElection = event.kind == "leaderElected"
            let times =
                event.count > 1 && !isElection ? " (\(Words.grouped(event.count)) times)" : ""
            let time = JournalClock.full(event.time * 1_000).dropFirst(5)
            lines.append([Piece("\(time)  ", .faint), Piece(event.title + times, style)])
            guard let more = event.cause.map({ "why: \($0)" }) ?? (isElection ? nil : event.text),
                more != event.title
            else { continue }
            lines += Self.wrap(more, columns - 16).prefix(2).map {
                [.blanks(16), Piece($0, .faint)]
            }
        }
        return lines.isEmpty ? [[Piece("no events", .faint)]] : lines
    }

    // MARK: Words

    static func count(_ count: Int64?) -> String { count.map { Words.grouped(Int($0)) } ?? "-" }

    static func rate(_ bytes: Double?) -> String {
        bytes.flatMap { Int(exactly: $0.rounded()) }.map(Words.bytes) ?? "-"
    }

    private static func number(_ count: Double?) -> String {
        if let count, count > 0, count < 10 { return Words.fixed(count, 1) }
        return count.flatMap { Int(exactly: $0.rounded()) }.map(Words.grouped) ?? "-"
    }

    private static func time(_ milliseconds: Double?) -> String {
        milliseconds.map { "\(Words.fixed($0, $0 < 10 ? 1 : 0)) ms" } ?? "-"
    }

    static func wrap(_ text: String, _ columns: Int) -> [String] {
        var lines: [String] = []
        for word in text.split(separator: " ") {
            if let last = lines.last, last.count + 1 + word.count <= columns {
                lines[lines.count - 1] += " " + word
            } else {
                lines.append(String(word))
            }
        }
        return lines
    }
}
