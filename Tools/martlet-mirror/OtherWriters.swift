import KafkaClient
import ToolSupport

/// Finds copies to which somebody else writes while the mirror does.
struct OtherWriters {
    private var toldTopics: Set<String> = []
    private var refusalCount = 0
    /// When it was last said that records were refused, and that there is a second mirror.
    private var lastRefusalWord: ContinuousClock.Instant?
    private var lastMirrorWord: ContinuousClock.Instant?
    /// The partitions with refusals, for which notes of another mirror are looked for.
    private var suspects: Set<PartitionName> = []
    /// How many such looks are left, and where the next one begins in the topic of positions.
    private var looksLeft = 0
    private var lookStart: Int64 = 0

    /// A mirror that is to end gives up when it is refused so often: it might never get its turn.
    private static let refusalsMax = 3
    /// The other mirror notes its records only after a while.
    private static let looksMax = 5

    /// Notes that a leader has refused a batch because of its claim; gives a line once a minute.
    ///
    /// This mirror goes on, since the other one may be the one that is about to be stopped. It may
    /// also be none: a late batch of a killed mirror, or a new leader, can cause the same refusal.
    ///
    /// - Parameter readEnd: how far this mirror has taken the notes of others into account.
    mutating func noteRefusal(
        at partition: PartitionName,
        readEnd: Int64,
        endsWhenCopied: Bool
    ) throws(ToolFailure) -> String? {
        refusalCount += 1
        if endsWhenCopied, refusalCount >= Self.refusalsMax {
            throw ToolFailure(
                .refused,
                "records for '\(printable(partition.topic))' are refused, since others write to it",
                advice: "Stop a second mirror, or the producers here. Then run this again."
            )
        }
        if looksLeft == 0 { (suspects, lookStart) = ([], readEnd) }
        suspects.insert(partition)
        looksLeft = Self.isDue(after: lastMirrorWord) ? Self.looksMax : 0
        guard Self.isDue(after: lastRefusalWord) else { return nil }
        lastRefusalWord = .now
        return """
            martlet mirror: \(partition) has records here that this mirror has not seen: it \
            compares them with those there, and goes on
            """
    }

    private static func isDue(after last: ContinuousClock.Instant?) -> Bool {
        last.map { $0.duration(to: .now) >= .seconds(60) } ?? true
    }

    /// A warning if another mirror has noted a position for a partition that had a refusal.
    mutating func secondMirror(in notes: PositionTopic) async -> String? {
        guard looksLeft > 0 else { return nil }
        looksLeft -= 1
        guard let news = try? await notes.load(from: lookStart) else { return nil }
        lookStart = news.end
        guard let name = suspects.first(where: { news.positions[$0] != nil }) else { return nil }
        (looksLeft, lastMirrorWord) = (0, .now)
        return """
            martlet mirror: warning: a second mirror copies \(name), too. This one goes on behind \
            what is here already. Two mirrors hold each other up: stop one of them
            """
    }

    /// The warnings that are new; each topic gets one in a run.
    mutating func warnings(_ progress: [PartitionName: CopyProgress]) -> [String] {
        let topics = Set(progress.filter { !$1.foreign.isEmpty }.keys.map(\.topic))
        defer { toldTopics.formUnion(topics) }
        return topics.subtracting(toldTopics).sorted().map { topic in
            """
            martlet mirror: warning: somebody else writes to '\(topic)' here. If that is a second \
            mirror of the same topic, records may be copied twice: stop one of the two
            """
        }
    }

    /// Fails at the end of a run in which there were any: scripts do not read warnings.
    func requireNone() throws(ToolFailure) {
        guard !toldTopics.isEmpty else { return }
        throw ToolFailure(
            .refused,
            "somebody else has written to \(toldTopics.sorted().joined(separator: ", ")) meanwhile",
            advice: "All records are copied. If that was a second mirror, they may be there twice: "
                + "delete the copy, and run one mirror."
        )
    }
}

extension PositionTopic {
    /// The positions that another mirror has noted lately, where it is further than this one.
    ///
    /// To compare the copy with the source is not enough after a long stop: compaction or retention
    /// may have removed records from the copy, and all behind these would be copied again.
    ///
    /// - Parameter plan: where this mirror would go on after its `own` positions.
    mutating func positions(
        beyond own: [PartitionName: CopyPosition],
        _ plan: [PartitionName: CopyStart],
        _ found: MirroredTopics.Found
    ) async throws -> [PartitionName: CopyPosition] {
        let grown = own.filter { name, position in
            guard let start = plan[name] else { return false }
            return start.tail.upperBound > position.target || start.remark == .startedOver
        }
        guard !grown.isEmpty else { return [:] }
        let news = try await load(from: readEnd)
        readEnd = news.end
        return news.positions.filter { name, other in
            let ids = found.ids(of: name.topic)
            guard let position = own[name], other.topics == ids else { return false }
            // The other one has begun with a topic that was made anew.
            if position.topics != ids { return true }
            // If the copy has lost records, notes from before that would hide the loss.
            guard position.target >= 0 else { return false }
            // With a newer epoch it may have dealt with offsets that the source uses again.
            return (other.target, other.epoch ?? -1) > (position.target, position.epoch ?? -1)
        }
    }

    /// The positions of partitions that another mirror has begun, and this one has not.
    ///
    /// There are none unless the brokers keep the two mirrors apart. Else both would go on to write
    /// each record, and it is better that this one ends.
    func positions(
        besides own: [PartitionName: CopyPosition],
        _ plan: [PartitionName: CopyStart],
        _ found: MirroredTopics.Found
    ) async throws -> [PartitionName: CopyPosition] {
        let written = plan.filter { own[$0.key] == nil && $0.value.tail.upperBound > 0 }
        guard !written.isEmpty else { return [:] }
        let begun = try await load(needsWriter: true).positions.filter { name, other in
            written[name] != nil && other.topics == found.ids(of: name.topic) && other.target >= 0
        }
        guard !begun.isEmpty, try await client.checksCopyClaims() else { return [:] }
        return begun
    }

    /// Fails if the records that copies have already are those of a mirror that has just begun.
    ///
    /// A mirror notes a position before it writes. So whoever sees its records sees that note, too.
    ///
    /// - Parameter partitions: copies with records, for which this mirror knows no position.
    func requireNoOtherMirror(at partitions: [PartitionName]) async throws {
        guard !partitions.isEmpty else { return }
        let present = try await load().positions
        guard let topic = partitions.filter({ present[$0] != nil }).map(\.topic).min() else {
            return
        }
        throw ToolFailure(
            .refused,
            "another mirror has begun to copy '\(printable(topic))' meanwhile",
            advice: "Run one mirror for each topic. This one ends."
        )
    }
}
