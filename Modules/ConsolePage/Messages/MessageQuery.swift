import ClusterView
import KafkaClient
import Model

/// A page of messages.
struct MessagePage: Encodable {
    var messages: [ShownMessage]
    /// The cursor for the next page; nil at the end.
    var next: String?
    /// The ends of the partitions, as a cursor for `after`.
    var ends: String
    /// How many offsets are left for further pages.
    var offsetsLeft: Int64
    /// How many records were looked at.
    var recordsRead: Int
    /// How many partitions were read.
    var partitionsRead: Int
    /// For how many no leader answers.
    var partitionsSilent: Int
    /// `Page/messages.js` knows those that may pass by their first words.
    var gaps: [String]
    /// Tells the topic from an earlier one of its name, whose cursors mean nothing here.
    var topicID: String
}

/// Which messages are wanted.
struct MessageQuery {
    enum Order: String, CaseIterable {
        case newest, oldest
    }

    static let parameters = [
        "topic", "partition", "order", "offset", "time", "cursor", "after", "search", "limit",
    ]
    /// The most partitions that are read together.
    static let partitionsMax = 100

    private let topic: String
    private let partition: Int32?
    private let order: Order
    private let offset: Int64?
    private let time: Int64?
    /// Where the reading begins, by partition.
    private let cursor: [Int32: Int64]?
    /// The first offsets that are wanted.
    private let after: [Int32: Int64]?
    private let search: TextSearch?
    private let limit: Int

    init(_ request: PageRequest) throws(PageFailure) {
        topic = try request.topic("topic")
        partition = try request.number("partition")
        order = try request.choice("order", default: .newest)
        offset = try request.number("offset")
        time = try request.number("time")
        cursor = try request.text("cursor").map(Self.cursor)
        after = try request.text("after").map(Self.cursor)
        limit = min(max(1, try request.number("limit") ?? 50), 200)
        let text = request.text("search") ?? ""
        guard text.utf8.count <= 1_000 else { throw PageFailure(400, "search is too long") }
        search = TextSearch(text)
        guard [offset != nil, time != nil, cursor != nil].count(where: { $0 }) <= 1 else {
            throw PageFailure(400, "only one of offset, time and cursor says where to begin")
        }
    }

    /// Reads `0:17,1:4`: offsets by partition.
    private static func cursor(_ text: String) throws(PageFailure) -> [Int32: Int64] {
        var found: [Int32: Int64] = [:]
        for item in text.split(separator: ",") {
            let parts = item.split(separator: ":")
            guard parts.count == 2, let partition = Int32(parts[0]), let offset = Int64(parts[1]),
                partition >= 0, offset >= 0, found.count < partitionsMax
            else { throw PageFailure(400, "this is no cursor of an earlier answer") }
            found[partition] = offset
        }
        return found
    }

    private static func text(_ cursor: [(PartitionName, Int64)]) -> String {
        cursor.map { "\($0.partition):\($1)" }.joined(separator: ",")
    }

    func answer(from client: ClusterClient) async throws -> MessagePage {
        let described = try await client.describe(topic: topic)
        let all = try partitions(of: described)
        let ends = try await client.offsets(of: all, at: .latest)
        // This says why, if the topic is gone or forbidden.
        if ends.isEmpty { _ = try await client.describe(topic: topic) }
        let ranges = try await ranges(of: all.filter { ends[$0] != nil }, upTo: ends, client)
        // Of very many partitions, those that have records.
        let chosen = (ranges.filter { !$0.1.isEmpty } + ranges.filter(\.1.isEmpty))
            .prefix(Self.partitionsMax)
        var reader = MessageReader(
            chosen.map(MessageReader.Lane.init),
            isBackwards: order == .newest,
            limit: limit,
            search: search
        )
        let messages = await reader.read { await client.peek($0, bytesMax: 4 << 20) }
        if let error = reader.failure, [401, 403].contains(PageFailure(error).status) {
            throw error
        }
        let open = reader.lanes.filter { !$0.rest.isEmpty }
        let next = open.map {
            ($0.name, order == .newest ? $0.rest.upperBound : $0.rest.lowerBound)
        }
        let silent = all.filter { ends[$0] == nil }
        // A partition that has no leader for a moment keeps its place in both cursors.
        func kept(_ cursor: [Int32: Int64]?) -> [(PartitionName, Int64)] {
            silent.compactMap { name in cursor?[name.partition].map { (name, $0) } }
        }
        let rest = next + kept(cursor)
        return MessagePage(
            messages: messages,
            next: rest.isEmpty ? nil : Self.text(rest),
            ends: Self.text(chosen.map { ($0.0, ends[$0.0] ?? 0) } + kept(after)),
            offsetsLeft: open.reduce(0) { $0 &+ ($1.rest.upperBound - $1.rest.lowerBound) },
            recordsRead: reader.recordCount,
            partitionsRead: chosen.count,
            partitionsSilent: silent.count,
            gaps: reader.gaps + Self.gaps(ofSilent: silent.map(\.partition)),
            topicID: described.id.description
        )
    }

    /// Names the first partitions without a leader, and counts the rest.
    ///
    /// The page knows these texts by their first two words.
    static func gaps(ofSilent partitions: [Int32]) -> [String] {
        let named = partitions.prefix(4).map { "No leader answers for partition \($0)" }
        guard partitions.count > 4 else { return named }
        return named.prefix(3) + ["No leader answers for \(partitions.count - 3) more partitions"]
    }

    private func partitions(of described: TopicDescription) throws -> [PartitionName] {
        if let cursor { return cursor.keys.sorted().map { PartitionName(topic, $0) } }
        let all = described.partitions.map(\.id)
        // Of so many, `after` cannot name all, and the old messages of others would seem new.
        if let after, partition == nil, all.count > Self.partitionsMax {
            return after.keys.sorted().map { PartitionName(topic, $0) }
        }
        guard let partition else { return all.map { PartitionName(topic, $0) } }
        guard all.contains(partition) else {
            throw KafkaClientError.unknownPartition(topic: topic, partition: partition)
        }
        return [PartitionName(topic, partition)]
    }

    /// The offsets that are wanted of each partition.
    private func ranges(
        of names: [PartitionName],
        upTo ends: [PartitionName: Int64],
        _ client: ClusterClient
    ) async throws -> [(PartitionName, Range<Int64>)] {
        // A page that follows new messages mostly finds none, and should cost little.
        let filled = names.filter { ends[$0] ?? 0 > after?[$0.partition] ?? 0 }
        let starts = try await client.offsets(of: filled, at: .earliest)
        var timed: [PartitionName: Int64] = [:]
        if let time {
            // The newest record that is wanted may be of that very millisecond.
            let first = order == .newest ? min(time, .max - 1) + 1 : time
            timed = try await client.offsets(of: filled, at: .timestamp(first))
        }
        return names.map { name in
            let end = max(0, ends[name] ?? 0)
            let start = min(max(0, starts[name] ?? end, after?[name.partition] ?? 0), end)
            let given = offset.map { order == .newest ? min($0, .max - 1) + 1 : $0 }
            guard let mark = cursor?[name.partition] ?? given ?? timed[name] else {
                return (name, start..<end)
            }
            let inside = min(max(mark, start), end)
            return (name, order == .newest ? start..<inside : inside..<end)
        }
    }
}
