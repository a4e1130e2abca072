import ArgumentParser
import KafkaClient
import Model
import ToolSupport

struct Delete: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "delete",
        abstract: "Deletes topics with all their records.",
        usage: "martlet topic delete <name> ... [<option> ...]",
        discussion: """
            It says what would go, and asks unless --yes is given; a y that is piped in counts, \
            too. It waits up to a second until the brokers that are online know of it; they free \
            the disk a moment later. \
            One that is slow or away may serve the topic until it hears a controller: see \
            martlet-clients(7). Where auto_create_topics is true, a producer that still runs \
            creates the topic anew, without records. While the quota controller_mutation_rate is \
            used up, each topic waits as long as --timeout says. If --timeout is given, it also \
            waits so long for the controllers. A topic that is created anew during such a wait \
            is not deleted.
            """
    )

    @Argument(help: "The topics' names.")
    var names: [String]

    @Flag(help: "A topic that does not exist is not an error.")
    var ifExists = false

    @Flag(help: "Also the cluster's own topics: all committed offsets go with __consumer_offsets.")
    var force = false

    @Flag(help: "Do not ask.")
    var yes = false

    @OptionGroup var cluster: ClusterOptions

    func validate() throws {
        try checked(names)
        for name in names where TopicName(name)?.isInternal == true && !force {
            throw ValidationError(
                "'\(name)' belongs to the cluster itself: --force deletes it nevertheless"
            )
        }
    }

    func perform() async throws {
        try await cluster.withClient("martlet-topic") { client in
            var isCurrent = try await client.findCurrentMetadata()
            var named = try await client.describe(topics: names).topics
            if isCurrent, !yes, named.contains(where: \.isUnknown) {
                // The controllers will not be asked to delete it, so the broker must be right.
                isCurrent = try await client.waitForCurrentMetadata(patiently: false)
                if !isCurrent { Terminal.say("martlet: warning: what the broker says may be old") }
                named = try await client.describe(topics: names).topics
            }
            let topics = named.filter { !$0.isUnknown }
            // The controllers may come back in time, and know a topic that this broker lacks.
            let shown = isCurrent ? topics : named
            if !yes { try await ask(about: shown, client) }
            // What was not shown is never sent: a broker may lack a topic that exists.
            let agreed = Set(yes ? names : shown.map(\.name))
            var failures = names.filter { !agreed.contains($0) }.compactMap(tell(ofAbsent:))
            var wait = QuotaWait(of: client, tool: "martlet topic")
            var left = names.filter(agreed.contains)
            while !left.isEmpty {
                let all = try await send(left, seen: topics, client)
                failures += tell(all.filter { !QuotaWait.isNeeded(after: $0.error) })
                let waiting = all.filter { QuotaWait.isNeeded(after: $0.error) }
                if waiting.count < all.count { wait.restart() }
                guard await wait.pause(after: waiting.first?.error) else {
                    failures += tell(waiting)
                    break
                }
                left = waiting.map(\.name)
                try await refuseReplaced(among: left, seen: topics, client)
            }
            try end(failures, "delete")
        }
    }

    /// Asks for the deletion, and again after `--timeout` has let it wait for the controllers.
    ///
    /// The client's own repetition is not used: it would hit a new topic of the same name.
    private func send(
        _ left: [String],
        seen: [TopicDescription],
        _ client: ClusterClient
    ) async throws -> [TopicOutcome] {
        let present = Set(seen.map(\.name))
        let limit = ContinuousClock.now + Duration.seconds(cluster.givenTimeout ?? 0)
        var outcomes = try await client.delete(topics: left, force: force, present: present)
        var isTold = false
        while outcomes.allSatisfy({ $0.isRefused(with: .requestTimedOut) }),
            ContinuousClock.now < limit
        {
            if !isTold { Terminal.say("martlet topic: waiting for the controllers (--timeout)") }
            isTold = true
            try await Task.sleep(for: .milliseconds(250))
            guard try await client.waitForCurrentMetadata(until: limit) else { break }
            try await refuseReplaced(among: left, seen: seen, client)
            outcomes = try await client.delete(topics: left, force: force, present: present)
            for place in outcomes.indices where present.contains(outcomes[place].name) {
                // A try that has timed out may have been carried out all the same.
                guard outcomes[place].isRefused(with: .unknownTopicOrPartition) else { continue }
                outcomes[place].error = nil
            }
        }
        return outcomes
    }

    /// Prints what is gone, and returns the failures.
    private func tell(_ outcomes: [TopicOutcome]) -> [(name: String, error: KafkaClientError)] {
        var failures: [(name: String, error: KafkaClientError)] = []
        for outcome in outcomes {
            switch outcome.error {
            case nil: print("deleted topic '\(outcome.name)'")
            case .refused(.unknownTopicOrPartition, _):
                if let failure = tell(ofAbsent: outcome.name) { failures.append(failure) }
            case let error?: failures.append((outcome.name, error))
            }
        }
        return failures
    }

    /// Prints that a topic does not exist if that is no error, or returns the failure.
    private func tell(ofAbsent name: String) -> (name: String, error: KafkaClientError)? {
        guard ifExists else { return (name, .unknownTopic(name)) }
        print("topic '\(name)' does not exist")
        return nil
    }

    /// Spares a topic that somebody has created anew during a wait.
    private func refuseReplaced(
        among left: [String],
        seen: [TopicDescription],
        _ client: ClusterClient
    ) async throws {
        let ids = Set(seen.map(\.id))
        for topic in try await client.describe(topics: left).topics
        where topic.id != .zero && !ids.contains(topic.id) {
            throw ToolFailure(
                .refused,
                "topic '\(topic.name)' was created anew during the wait; not deleted: "
                    + left.joined(separator: ", ")
            )
        }
    }

    /// Shows what would go, and asks; nothing is asked where there is nothing.
    private func ask(about topics: [TopicDescription], _ client: ClusterClient) async throws {
        guard !topics.isEmpty else { return }
        let places = topics.map { topic in topic.partitions.map { PartitionName(topic.name, $0.id) }
        }
        let sizes = await client.sizes(of: places.flatMap(\.self))
        var table = TextTable(["topic", "partitions", "size"], rightAligned: [1, 2])
        for (topic, places) in zip(topics, places) {
            let known = places.compactMap { sizes[$0] }
            let size = known.isEmpty ? "-" : Words.bytes(Int(known.reduce(0, +)))
            // A topic that the user may not describe is not empty for that.
            table.add([topic.name, topic.error == nil ? "\(places.count)" : "?", size])
        }
        print(table.text, terminator: "")
        let count = Words.count(topics.count, "topic")
        guard Terminal.confirm("Delete \(count) with all records?") else {
            throw ToolFailure(.refused, "nothing was deleted")
        }
        try await client.refuseNewTopics(among: names, shown: topics)
    }
}

extension TopicOutcome {
    fileprivate func isRefused(with code: KafkaError) -> Bool {
        guard case .refused(let found, _)? = error else { return false }
        return found == code
    }
}
