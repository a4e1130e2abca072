import ArgumentParser
import KafkaClient
import KafkaProtocol
import Model
public import ToolSupport

/// `martlet group`, as an executable runs it.
public let groupVerb = Verb("group") { await Group.start() }

struct Group: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "martlet group",
        abstract: "Shows groups and their lag, changes their offsets and settings.",
        subcommands: [List.self, Describe.self, Reset.self, Delete.self, Config.self]
    )

    func perform() async throws { throw CleanExit.helpRequest(Self.self) }
}

struct List: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "list",
        abstract: "Prints the groups' names, one a line.",
        usage: "martlet group list [<option> ...]",
        discussion: """
            While not all coordinators answer, it warns that groups may be missing; with --json \
            it then also ends with 1.

            Settings alone make no group: martlet group config lists the names that have some.
            """
    )

    @Option(
        help: ArgumentHelp(
            "Only groups in this state, such as Stable or Empty; may be repeated.",
            valueName: "state"
        ),
        transform: List.knownState
    )
    var state: [String] = []

    @Option(
        help: ArgumentHelp(
            "Only groups of this kind: classic, consumer or share; may be repeated.",
            valueName: "kind"
        ),
        transform: GroupKind.parse
    )
    var kind: [GroupKind] = []

    @OptionGroup var output: OutputOptions

    @OptionGroup var cluster: ClusterOptions

    /// A state as Kafka writes it, from a word in any letter case.
    private static func knownState(_ word: String) throws -> String {
        let states = [
            "Empty", "PreparingRebalance", "CompletingRebalance", "Assigning", "Reconciling",
            "Stable", "Dead",
        ]
        guard let state = states.first(where: { $0.lowercased() == word.lowercased() }) else {
            throw ValidationError("the states are \(states.joined(separator: ", "))")
        }
        return state
    }

    func perform() async throws {
        let (known, mayLackSome) = try await cluster.withGroupClient("martlet-group") { client in
            try await client.listedGroups()
        }
        let wanted = Set(state.map { $0.lowercased() })
        let groups = known.filter { wanted.isEmpty || wanted.contains($0.state.lowercased()) }
            .filter { kind.isEmpty || kind.contains($0.kind) }
        if output.isJSON(cluster) {
            return try Terminal.put(json: groups.map(GroupInList.init), isWhole: !mayLackSome)
        }
        for group in groups { print(printable(group.name)) }
    }
}

struct Delete: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "delete",
        abstract: "Deletes groups without members, with all that they have committed.",
        usage: "martlet group delete <name> ... [<option> ...]",
        discussion: """
            Consumers that come back as such a group begin where `auto.offset.reset` says. Groups \
            that nobody uses go by themselves after offsets_retention_minutes; share groups stay.

            A share group is deleted in each partition by itself. If one has no leader, the \
            command fails, but the others have forgotten the group: run it again later.

            A client can fetch for a share group without joining it. Such a group is in no list, \
            but with --topic it is deleted in that topic.
            """
    )

    @Argument(help: "The groups' names.")
    var names: [String]

    @Option(
        help: ArgumentHelp(
            "Keep the group, delete only what it has committed for this topic; may be repeated.",
            valueName: "topic[/n]"
        ),
        transform: TopicPlace.parse
    )
    var topic: [TopicPlace] = []

    @Flag(help: "A group that does not exist is not an error.")
    var ifExists = false

    @OptionGroup var cluster: ClusterOptions

    func perform() async throws {
        try await cluster.withGroupClient("martlet-group") { client in
            var failures: [(name: String, error: KafkaClientError)] = []
            for name in names {
                do throws(KafkaClientError) {
                    if topic.isEmpty {
                        try await client.delete(group: name)
                        print("deleted group '\(printable(name))'")
                    } else {
                        failures += try await deleteOffsets(of: name, client)
                    }
                } catch {
                    if case .refused(.groupIDNotFound, _) = error, ifExists {
                        print("group '\(printable(name))' does not exist")
                    } else {
                        failures.append((name, await cause(of: error, name, client)))
                    }
                }
            }
            for (name, error) in failures.dropFirst() {
                Terminal.say("martlet group: cannot delete '\(name)': \(error)")
            }
            if let (name, error) = failures.first { throw error.ofGroup(name) }
        }
    }

    /// The same error, or one that names the partition in which a share group cannot be deleted.
    ///
    /// The coordinator waits some seconds for a leader, which may be longer than `--timeout`.
    /// Then it calls itself unavailable, so that clients ask again.
    private func cause(
        of error: KafkaClientError,
        _ name: String,
        _ client: ClusterClient
    ) async -> KafkaClientError {
        switch error {
        case .timedOut, .refused(.coordinatorNotAvailable, _): break
        default: return error
        }
        let named = topic.isEmpty ? nil : Array(Set(topic.map(\.topic)))
        let topics = (try? await client.describe(topics: named).topics) ?? []
        let leaderless = topics.flatMap { topic in
            topic.partitions.filter { $0.leader < 0 }.map { PartitionName(topic.name, $0.id) }
        }
        guard !leaderless.isEmpty,
            let silent = try? await client.shareOffsetsAndGaps(ofGroup: name).silent,
            let first = leaderless.first(where: silent.contains)
        else { return error }
        return .refused(.leaderNotAvailable, message: "not finished: \(first) has no leader")
    }

    /// Deletes what one group has committed for the topics; gives what was refused.
    private func deleteOffsets(
        of name: String,
        _ client: ClusterClient
    ) async throws(KafkaClientError) -> [(name: String, error: KafkaClientError)] {
        let group = try await client.describe(group: name)
        if group.isAbsent { return try await deleteUnlistedOffsets(of: name, client) }
        if group.kind == .share { return try await deleteShareOffsets(of: name, client) }
        try await client.requireVisible(topics: topic.map(\.topic))
        let committed = try await client.offsets(ofGroup: name).keys.filter { partition in
            topic.contains { place in
                place.topic == partition.topic
                    && [nil, partition.partition].contains(place.partition)
            }
        }
        guard !committed.isEmpty else {
            print("group '\(printable(name))' has committed nothing there")
            return []
        }
        let refused = try await client.deleteOffsets(of: Array(committed), inGroup: name)
        let count = Words.count(committed.count - refused.count, "offset")
        if refused.count < committed.count {
            print("deleted \(count) of group '\(printable(name))'")
        }
        for topic in Set(refused.keys.map(\.topic)).sorted() {
            Terminal.say("martlet group: the offsets of topic '\(topic)' stay")
        }
        return refused.first.map { [(name, $0.value)] } ?? []
    }

    /// Deletes what the partitions know of a share group that its coordinator does not know.
    private func deleteUnlistedOffsets(
        of name: String,
        _ client: ClusterClient
    ) async throws(KafkaClientError) -> [(name: String, error: KafkaClientError)] {
        let absent = KafkaClientError.refused(.groupIDNotFound, message: nil)
        guard topic.allSatisfy({ $0.partition == nil }) else { throw absent }
        do throws(KafkaClientError) {
            return try await deleteShareOffsets(of: name, client)
        } catch {
            switch error {
            // There can be no share group of this name, or none in this cluster.
            case .unsupported, .refused(.unsupportedVersion, _), .refused(.invalidGroupID, _):
                throw absent
            default: throw error
            }
        }
    }

    private func deleteShareOffsets(
        of name: String,
        _ client: ClusterClient
    ) async throws(KafkaClientError) -> [(name: String, error: KafkaClientError)] {
        guard topic.allSatisfy({ $0.partition == nil }) else {
            throw .refused(.invalidRequest, message: "a share group forgets only whole topics")
        }
        let topics = Set(topic.map(\.topic)).sorted()
        let refused = try await client.deleteShareOffsets(of: topics, inGroup: name)
        for topic in topics where refused[topic] == nil {
            print("deleted the offsets of group '\(printable(name))' in topic '\(topic)'")
        }
        return topics.compactMap { refused[$0] }.map { (name, $0) }
    }
}

extension ClusterClient {
    /// All groups; says so if some may be missing.
    func listedGroups() async throws -> (groups: [ListedGroup], mayLackSome: Bool) {
        let (groups, mayLackSome) = try await groupsAndGap()
        if mayLackSome {
            Terminal.say(
                "martlet group: warning: groups may be missing, since not all coordinators "
                    + "answer; `martlet cluster doctor` says why"
            )
        }
        return (groups, mayLackSome)
    }
}

extension GroupKind {
    /// Reads the value of `--kind`.
    static func parse(_ text: String) throws -> GroupKind {
        guard let kind = GroupKind(rawValue: text.lowercased()) else {
            throw ValidationError("it takes classic, consumer or share")
        }
        return kind
    }
}

extension KafkaClientError {
    /// The same error, or one that says what it means for this group and what to do.
    func ofGroup(_ name: String) -> any Error {
        switch self {
        case .refused(.groupIDNotFound, _):
            ToolFailure(
                .refused,
                "group '\(name)' does not exist",
                advice: "`martlet group list` shows what there is."
            )
        case .refused(.nonEmptyGroup, _), .refused(.unknownMemberID, _):
            ToolFailure(
                .refused,
                "group '\(name)' has members",
                advice: "Stop them first; `martlet group describe \(ShellWord.last(name))` "
                    + "shows where they are."
            )
        case .refused(.groupSubscribedToTopic, _):
            ToolFailure(
                .refused,
                "members of group '\(name)' read this topic",
                advice: "Stop them first; `martlet group describe` shows where they are."
            )
        default: self
        }
    }
}
