import ClusterView
import KafkaClient

/// What fills the screen below the judgement.
enum TopView: String, CaseIterable, Sendable {
    case overview, topics, groups, events
}

/// What a picture needs of the cluster.
struct TopQuestion: Equatable, Sendable {
    var view: TopView
    var topicOrder: TopicOrder
    var groupOrder: GroupOrder
    var rows: RowRange
}

/// What a picture shows, and what `--json` prints; the names of the fields are an interface.
struct TopData: Encodable, Sendable {
    var overview: Overview
    /// Left out for a user who may not describe the cluster.
    var history: History?
    var topics: Listing<TopicSummary>?
    var groups: Listing<GroupSummary>?
    var timeline: Timeline?
    /// Why the list of the view is missing.
    var failure: String?

    /// Asks for what a view shows; fails only if not even the overview is to be had.
    static func read(
        _ viewer: ClusterViewer,
        for question: TopQuestion
    ) async throws(KafkaClientError) -> TopData {
        var data = TopData(overview: try await viewer.overview())
        data.history = try? await viewer.history(of: .cluster)
        let (view, rows) = (question.view, question.rows)
        do {
            if view == .overview || view == .topics {
                data.topics = try await viewer.topics(order: question.topicOrder, rows: rows)
            }
            if view == .overview || view == .groups {
                data.groups = try await viewer.groups(order: question.groupOrder, rows: rows)
            }
            if view == .events { data.timeline = try await viewer.timeline() }
        } catch {
            data.failure = error.description
        }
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
    case quit, next, sort, up, down, pageUp, pageDown
    case show(TopView)

    private static let known: [(bytes: [UInt8], key: TopKey)] = [
        ("q", TopKey.quit), ("\u{4}", .quit), ("\t", .next), ("s", .sort), ("k", .up), ("j", .down),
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
    /// How many rows are scrolled away.
    var scroll = 0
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
            guard let groups = new.groups?.rows else { break }
            lags = groups.reduce(into: [:]) { all, group in
                all[group.name] = (lags[group.name] ?? []).suffix(29) + [group.lag.map(Double.init)]
            }
        }
    }

    mutating func press(_ key: TopKey) {
        let page = max(1, (size.rows ?? 0) - 12)
        switch key {
        case .quit: break
        case .show(let other): (view, scroll) = (other, 0)
        case .next: (view, scroll) = (view.next, 0)
        case .sort:
            if view == .groups { groupOrder = groupOrder.next }
            if view == .topics || view == .overview { topicOrder = topicOrder.next }
            scroll = 0
        case .up: scroll -= 1
        case .down: scroll += 1
        case .pageUp: scroll -= page
        case .pageDown: scroll += page
        }
        scroll = max(0, min(scroll, rowCount - 1))
    }

    private var rowCount: Int {
        switch view {
        case .overview: 0
        case .topics: data?.topics?.total ?? 0
        case .groups: data?.groups?.total ?? 0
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
