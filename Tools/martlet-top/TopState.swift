import ClusterView
import KafkaClient

/// What fills the screen below the judgement.
enum TopView: String, CaseIterable, Sendable {
    case overview, topics, groups, events
}

/// How far the charts go back.
enum ChartSpan: String, CaseIterable, Sendable {
    case minutes, hour, day

    var history: HistorySpan { HistorySpan(rawValue: rawValue) ?? .minutes }
}

/// What a picture needs of the cluster.
struct TopQuestion: Equatable, Sendable {
    var view: TopView
    var opened: String?
    var span: ChartSpan
    var topicOrder: TopicOrder
    var groupOrder: GroupOrder
    var rows: RowRange
}

/// What a picture shows, and what `--json` prints; the names of the fields are an interface.
struct TopData: Encodable, Sendable {
    var overview: Overview
    /// Of the topic or group that is open, else of the cluster if the user may describe that.
    var history: History?
    var topics: Listing<TopicSummary>?
    var groups: Listing<GroupSummary>?
    var topic: TopicDetail?
    var group: GroupDetail?
    var timeline: Timeline?
    /// Why a part of the view is missing.
    var error: KafkaClientError?

    enum CodingKeys: CodingKey { case overview, history, topics, groups, topic, group, timeline }

    /// Asks for what a view shows; fails only if not even the overview is to be had.
    static func read(
        _ viewer: ClusterViewer,
        for question: TopQuestion
    ) async throws(KafkaClientError) -> TopData {
        var data = TopData(overview: try await viewer.overview())
        let (view, rows) = (question.view, question.rows)
        var subject = HistorySubject.cluster
        do {
            switch (view, question.opened) {
            case (.topics, let name?):
                (data.topic, subject) = (try await viewer.topic(name, rows: rows), .topic(name))
            case (.groups, let name?):
                (data.group, subject) = (try await viewer.group(name, rows: rows), .group(name))
            case (.events, _): data.timeline = try await viewer.timeline()
            default:
                if view != .groups {
                    data.topics = try await viewer.topics(order: question.topicOrder, rows: rows)
                }
                if view != .topics {
                    data.groups = try await viewer.groups(order: question.groupOrder, rows: rows)
                }
            }
        } catch {
            data.error = error
        }
        data.history = try? await viewer.history(of: subject, span: question.span.history)
        return data
    }

    static func result(
        _ viewer: ClusterViewer,
        for question: TopQuestion
    ) async -> Result<TopData, KafkaClientError> {
        do { return .success(try await read(viewer, for: question)) } catch {
            return .failure(error)
        }
    }
}

/// What a key means.
enum TopKey: Equatable, Sendable {
    case quit, next, sort, span, open, up, down, pageUp, pageDown
    case show(TopView)

    private static let known: [(bytes: [UInt8], key: TopKey)] = [
        ("q", TopKey.quit), ("\u{4}", .quit), ("\t", .next), ("s", .sort), ("k", .up), ("j", .down),
        ("t", .span), ("\n", .open), ("\r", .open),
        ("1", .show(.overview)), ("2", .show(.topics)), ("3", .show(.groups)),
        ("4", .show(.events)), ("\u{1b}[A", .up), ("\u{1b}[B", .down), ("\u{1b}OA", .up),
        ("\u{1b}OB", .down), ("\u{1b}[5~", .pageUp), ("\u{1b}[6~", .pageDown), (" ", .pageDown),
    ].map { (Array($0.0.utf8), $0.1) }

    /// The keys in what a terminal has sent.
    static func keys(in bytes: [UInt8]) -> [TopKey] {
        var (keys, rest) = ([TopKey](), bytes[...])
        while !rest.isEmpty {
            if let found = known.first(where: { rest.starts(with: $0.bytes) }) {
                keys.append(found.key)
                rest = rest.dropFirst(found.bytes.count)
            } else if rest.starts(with: [0x1b, UInt8(ascii: "[")]) {
                // Another key with a sequence: its digits are no keys.
                rest = rest.dropFirst(2).drop { $0 < 0x40 }.dropFirst()
            } else {
                rest = rest.dropFirst()
            }
        }
        return keys
    }
}

/// What was chosen with keys, and what is known.
struct TopState: Sendable {
    var view: TopView
    var topicOrder = TopicOrder.rate
    var groupOrder = GroupOrder.lag
    var span = ChartSpan.minutes
    /// The topic or group that is shown instead of the list.
    var opened: String?
    /// The row that keys have moved to.
    var cursor = 0
    /// How many rows are scrolled away.
    var scroll: Int { opened != nil || view == .events ? cursor : cursor / page * page }
    /// How many rows of a list are surely to be seen.
    private var page: Int { max(1, (size.rows ?? 0) - 11) }
    /// Of the terminal; a printed picture has no limit of rows.
    var size: (columns: Int, rows: Int?) = (80, nil)
    var data: TopData?
    /// Why `data` is old.
    var failure: String?
    /// The lag of the groups that were shown, at each of the last pictures.
    var lags: [String: [Double?]] = [:]

    var question: TopQuestion {
        let limit = size.rows ?? (view == .overview ? 10 : RowRange.limitMax)
        return TopQuestion(
            view: view,
            opened: opened,
            span: span,
            topicOrder: topicOrder,
            groupOrder: groupOrder,
            rows: RowRange(offset: view == .events ? 0 : scroll, limit: limit)
        )
    }

    mutating func take(_ result: Result<TopData, KafkaClientError>) {
        switch result {
        case .failure(let error): failure = error.description
        case .success(let new):
            (data, failure) = (new, nil)
            // The list may have become shorter.
            if rowCount > 0 { cursor = min(cursor, rowCount - 1) }
            guard let groups = new.groups?.rows else { break }
            lags = groups.reduce(into: [:]) { all, group in
                all[group.name] = (lags[group.name] ?? []).suffix(29) + [group.lag.map(Double.init)]
            }
        }
    }

    mutating func press(_ key: TopKey) {
        switch key {
        case .quit: break
        case .show(let other): (view, opened, cursor) = (other, nil, 0)
        case .next: (view, opened, cursor) = (view.next, nil, 0)
        case .open: (opened, cursor) = (opened == nil ? nameAtCursor : nil, 0)
        case .span: span = span.next
        case .sort:
            if view == .groups { groupOrder = groupOrder.next }
            if view == .topics || view == .overview { topicOrder = topicOrder.next }
            cursor = 0
        case .up: cursor -= 1
        case .down: cursor += 1
        case .pageUp: cursor -= page
        case .pageDown: cursor += page
        }
        cursor = max(0, min(cursor, rowCount - 1))
    }

    private var nameAtCursor: String? {
        func row<Row>(_ listing: Listing<Row>?) -> Row? {
            guard let listing, cursor >= listing.offset else { return nil }
            return listing.rows.dropFirst(cursor - listing.offset).first
        }
        return view == .topics
            ? row(data?.topics)?.name : view == .groups ? row(data?.groups)?.name : nil
    }

    private var rowCount: Int {
        switch view {
        case .overview: 0
        case .topics: data?.topic?.partitions.total ?? data?.topics?.total ?? 0
        case .groups: data?.group?.partitions.total ?? data?.groups?.total ?? 0
        case .events: data?.timeline?.events.count ?? 0
        }
    }
}

extension CaseIterable where Self: Equatable {
    /// The case after this one; after the last one the first.
    fileprivate var next: Self {
        let all = Array(Self.allCases)
        return all[((all.firstIndex(of: self) ?? 0) + 1) % all.count]
    }
}
