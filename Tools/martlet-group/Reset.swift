import ArgumentParser
import Glibc
import KafkaClient
import KafkaProtocol
import Model
import ToolSupport

struct Reset: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "reset",
        abstract: "Sets where a group without members goes on reading.",
        usage: """
            martlet group reset <name> [<topic>[/<n>] ...] --to <place> [<option>]
            martlet group reset <name> [<topic>[/<n>] ...] --shift <n> [<option>]
            martlet group reset <name> --file <path> [<option>]
            """,
        discussion: """
            Shows the plan first, and asks unless --yes is given; a y that is piped in counts, \
            too. Offsets that a partition does not have become the nearest that it has. Lines of \
            a file are topic,partition,offset, as `describe --export` prints them.

            A share group gets every record from the new offset on again, also those that were done.
            If no topic is named, --to sets all partitions of its topics.
            """
    )

    @Argument(help: "The group's name.")
    var name: String

    @Argument(
        help: "Topics or partitions; all that the group has committed for if none is given.",
        transform: TopicPlace.parse
    )
    var places: [TopicPlace] = []

    @Option(
        parsing: .unconditional,
        help: ArgumentHelp(
            "earliest, latest, an offset, or a time: @2026-12-17T10:00, -5min.",
            valueName: "place"
        )
    )
    var to: String?

    @Option(
        parsing: .unconditional,
        help: ArgumentHelp("Go N records further, or back with -N.", valueName: "n")
    )
    var shift: Int64?

    @Option(help: ArgumentHelp("A file with an offset for each partition.", valueName: "path"))
    var file: String?

    @Flag(help: "If there is no such group, make a share group.")
    var share = false

    @Flag(name: [.customLong("yes"), .customLong("execute")], help: "Do not ask.")
    var yes = false

    @OptionGroup var cluster: ClusterOptions

    func validate() throws {
        guard [to != nil, shift != nil, file != nil].count(where: { $0 }) == 1 else {
            throw ValidationError("give one of --to, --shift and --file")
        }
        guard file == nil || places.isEmpty else {
            throw ValidationError("a file names the partitions itself")
        }
        if let to, Self.position(to) == nil {
            throw ValidationError(
                "--to takes earliest, latest, an offset, or a time such as \(TimeText.examples)"
            )
        }
        if let to, TimeText.isFarAhead(to, now: Terminal.wallClockMilliseconds) {
            throw ValidationError("'\(to)' lies in the future; --to latest skips all records")
        }
    }

    private static func position(_ text: String) -> OffsetPosition? {
        switch text {
        case "earliest", "beginning": return .earliest
        case "latest", "end": return .latest
        default:
            if let time = TimeText.milliseconds(text, now: Terminal.wallClockMilliseconds) {
                return .timestamp(time)
            }
            return Int64(text).flatMap { $0 < 0 ? nil : .offset($0) }
        }
    }

    private func target() throws -> OffsetTarget {
        if let shift { return .shift(shift) }
        if let file { return .offsets(try OffsetFile.read(file)) }
        return .position(to.flatMap(Self.position) ?? .earliest)
    }

    func perform() async throws {
        let target = try target()
        try await cluster.withGroupClient("martlet-group") { client in
            let group = try await client.describe(group: name)
            guard group.state == "Empty" || group.isAbsent else {
                throw KafkaClientError.refused(.nonEmptyGroup, message: nil).ofGroup(name)
            }
            guard !share || group.isAbsent || group.kind == .share else {
                throw ToolFailure(.refused, "group '\(name)' is no share group")
            }
            let kind = share ? .share : group.kind
            let partitions = try await wanted(target, kind, client)
            guard !partitions.isEmpty else {
                throw ToolFailure(
                    .refused,
                    "group '\(name)' has committed nothing in the topics that this user sees",
                    advice: "Name the topics: martlet group reset --to earliest "
                        + "\(ShellWord.last(name)) TOPIC"
                )
            }
            let topics = Set(partitions.map(\.topic)).sorted()
            let shown = yes ? [] : try await client.describe(topics: topics).topics
            let plan = try await client.planReset(ofGroup: name, kind: kind, partitions, to: target)
            try await Self.show(plan, client)
            try refuseTimeAsOffset(plan)
            // Behind a share group's start, records may be done that are to come again.
            let changes = plan.changes.filter {
                $0.committed != $0.target || (kind == .share && $0.target < $0.end)
            }
            guard !changes.isEmpty else { return print("nothing is to be changed") }
            let count = Words.count(changes.count, "offset")
            guard yes || Terminal.confirm("Set \(count) of group '\(name)'?") else {
                throw ToolFailure(.refused, "nothing was changed")
            }
            if !yes { try await client.refuseNewTopics(among: topics, shown: shown) }
            try await commit(changes, kind, client)
            print("set \(count) of group '\(printable(name))'")
        }
    }

    /// Refuses a time without its `@`: as an offset it would become the end of every partition.
    private func refuseTimeAsOffset(_ plan: OffsetResetPlan) throws {
        guard let to, let number = Int64(to), plan.changes.allSatisfy({ $0.end < number }),
            let time = TimeText.withDashes(to) ?? Self.recentTime(number)
        else { return }
        throw ToolFailure(
            .refused,
            "no partition has offset \(number), and it looks like a time: nothing was changed",
            advice: "Write --to \(time) for that time, or --to latest to skip all records."
        )
    }

    /// The time of the last ten years that a number stands for, in whatever unit; else nil.
    private static func recentTime(_ number: Int64) -> String? {
        var time: Int64 = number < 10_000_000_000 ? number * 1_000 : number
        // Microseconds and nanoseconds.
        while time >= 1_000_000_000_000_000 { time /= 1_000 }
        let now = Terminal.wallClockMilliseconds
        let day: Int64 = 86_400_000
        return time > now - 3_650 * day && time < now + day ? "@\(time)" : nil
    }

    /// The partitions that are meant, each of which exists.
    private func wanted(
        _ target: OffsetTarget,
        _ kind: GroupKind,
        _ client: ClusterClient
    ) async throws -> [PartitionName] {
        var names: Set<PartitionName> = []
        if case .offsets(let offsets) = target {
            names = Set(offsets.keys)
        } else if places.isEmpty, kind == .share {
            // Only its leader knows whether the group has begun to read a partition.
            let (offsets, silent) = try await client.shareOffsetsAndGaps(ofGroup: name)
            names = silent.union(offsets.keys)
        } else if places.isEmpty {
            names = Set(try await client.positions(ofGroup: name, kind: kind).keys)
        }
        // By topic, so that each is looked for once.
        var topics = Dictionary(grouping: names, by: \.topic).mapValues {
            Set($0.map { Int32?.some($0.partition) })
        }
        if kind == .share, case .position = target {
            // Else it would begin where its settings say in partitions that it has not read yet.
            topics = topics.mapValues { _ in [nil] }
        }
        for place in places { topics[place.topic, default: []].insert(place.partition) }
        var found: [PartitionName] = []
        for (topic, numbers) in topics.sorted(by: { $0.key < $1.key }) {
            let known = try await client.describe(topic: topic).partitions.map(\.id)
            for case let number? in numbers where !known.contains(number) {
                throw KafkaClientError.unknownPartition(topic: topic, partition: number)
            }
            found += known.filter { numbers.contains(nil) || numbers.contains($0) }.map {
                PartitionName(topic, $0)
            }
        }
        return found
    }

    /// Shows what would become of each partition, and refuses what cannot be planned.
    private static func show(_ plan: OffsetResetPlan, _ client: ClusterClient) async throws {
        if let first = plan.unknown.first {
            throw ToolFailure(
                await client.status(ofSilent: [first]),
                "the leader of \(first) does not say which offsets it has",
                advice: "`martlet cluster status` shows which partitions have no leader."
            )
        }
        if let first = plan.uncommitted.first {
            throw ToolFailure(
                .refused,
                "nothing is committed for \(first): there is nothing to shift",
                advice: "Give a place with --to."
            )
        }
        var table = TextTable(
            ["topic", "partition", "committed", "new", "lag", ""],
            rightAligned: [1, 2, 3, 4]
        )
        for change in plan.changes {
            table.add([
                change.partition.topic, String(change.partition.partition),
                change.committed.map(String.init) ?? "-", String(change.target),
                String(change.end - change.target),
                plan.adjusted.contains(change.partition) ? "the nearest offset that it has" : "",
            ])
        }
        print(table.text, terminator: "")
    }

    private func commit(
        _ changes: [PlannedOffset],
        _ kind: GroupKind,
        _ client: ClusterClient
    ) async throws {
        var offsets: [PartitionName: GroupOffset] = [:]
        for change in changes { offsets[change.partition] = GroupOffset(offset: change.target) }
        let refused: [PartitionName: KafkaClientError]
        do throws(KafkaClientError) {
            refused =
                kind == .share
                ? try await client.setShareOffsets(offsets.mapValues(\.offset), ofGroup: name)
                : try await client.commit(offsets, toGroup: name)
        } catch {
            // A consumer may have come while the plan was looked at.
            throw error.ofGroup(name)
        }
        for (partition, error) in refused {
            Terminal.say("martlet group: cannot set \(partition): \(error)")
        }
        guard let error = refused.first?.value else { return }
        if refused.count < offsets.count {
            Terminal.say("martlet group: the other partitions have their new offsets")
        }
        throw error
    }
}

/// Lines with an offset for each partition: `topic,partition,offset`.
enum OffsetFile {
    private static let bytesMax = 64 << 20

    static func read(_ path: String) throws -> [PartitionName: Int64] {
        guard let file = fopen(path, "r") else {
            let reason = String(cString: strerror(errno))
            throw ToolFailure(.refused, "cannot read \(path): \(reason)")
        }
        defer { fclose(file) }
        var bytes: [UInt8] = []
        var piece = [UInt8](repeating: 0, count: 1 << 16)
        while case let count = fread(&piece, 1, piece.count, file), count > 0 {
            bytes += piece[..<count]
            guard bytes.count <= bytesMax else {
                throw ToolFailure(.refused, "\(path) is too long for a list of offsets")
            }
        }
        return try parse(String(fileText: bytes), path)
    }

    static func parse(_ text: String, _ path: String) throws -> [PartitionName: Int64] {
        var offsets: [PartitionName: Int64] = [:]
        let lines = text.split(omittingEmptySubsequences: false) { $0.isNewline }
        for (number, line) in lines.enumerated() where !line.allSatisfy(\.isWhitespace) {
            let parts = line.split(separator: ",", omittingEmptySubsequences: false).map(unquoted)
            guard parts.count == 3, TopicName(String(parts[0])) != nil,
                let partition = Int32(parts[1]), partition >= 0,
                let offset = Int64(parts[2]), offset >= 0
            else {
                let place = "\(path), line \(number + 1)"
                throw ToolFailure(
                    .refused,
                    "\(place): '\(line.prefix(80))' is not topic,partition,offset"
                )
            }
            let name = PartitionName(String(parts[0]), partition)
            guard offsets.updateValue(offset, forKey: name) == nil else {
                throw ToolFailure(.refused, "\(path), line \(number + 1): \(name) comes twice")
            }
        }
        guard !offsets.isEmpty else { throw ToolFailure(.refused, "\(path) names no partition") }
        return offsets
    }

    /// A field without the quotes that spreadsheets and Kafka's own export may put around it.
    private static func unquoted(_ field: Substring) -> Substring {
        let isQuoted = field.count >= 2 && field.hasPrefix("\"") && field.hasSuffix("\"")
        return isQuoted ? field.dropFirst().dropLast() : field
    }
}
