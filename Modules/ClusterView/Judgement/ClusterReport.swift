public import KafkaClient
public import Metadata
public import Model
import NIOCore
import Wording

/// What the brokers say of their cluster, for all who judge it.
public struct ClusterReport: Sendable {
    /// What is wrong with partitions of one topic.
    public struct Shortage {
        /// The topic.
        public let topic: String
        /// Their numbers, in order.
        public let partitions: [Int32]
        /// The brokers whose copies are missed, or all that hold copies.
        public let brokers: [Int32]

        /// `orders: partitions 0-4,7`.
        public var name: String {
            "\(topic): \(partitions.count == 1 ? "partition" : "partitions") "
                + Words.ranges(partitions)
        }
    }

    /// The brokers that answer, and the topics as their leaders see them.
    public let cluster: ClusterDescription
    /// The moves that are under way.
    public let moves: [ReassignmentDescription]
    /// The controllers, or why nobody can tell.
    public let controllers: Result<QuorumDescription, KafkaClientError>
    /// How many copies of each topic `acks=all` waits for.
    public let copiesMin: [String: Int]
    /// The brokers that are decommissioned, by number.
    public let leavingBrokers: [Int32]
    /// Where brokers are, as far as known also those that are away.
    public let addresses: [Int32: Address]
    /// What lies on which disk; nil if nobody wants to know.
    public var directories: [DirectoryDescription]?
    /// For each broker, the partitions whose leaders it does not know; only the doctor asks.
    public var unknownLeaders: [Int32: [PartitionName]] = [:]
    /// The ids of other clusters that answer at brokers' addresses; only the doctor asks.
    public var otherClusters: [Address: String] = [:]
    /// The brokers whose release is too old, with the level that they lack; only the doctor asks.
    public var outdatedBrokers: [Int32: Int] = [:]

    /// Those of the outdated brokers that have no metadata, and so may not be this cluster's.
    var outdatedWithoutMetadata: Set<Int32> = []
    /// The dead letter topic of each topic that names one.
    var deadLetterTopics: [String: String] = [:]
    /// The topics with few copies that get more by themselves.
    var growingTopics: Set<String> = []
    /// The decommissioned brokers whose copies move, or all have a place to move to.
    var emptyingBrokers: Set<Int32> = []

    /// The moves that are under way, by partition.
    private let moving: [PartitionName: ReassignmentDescription]

    /// The brokers whose copy of each partition lies on a full disk, though they have others.
    private var onFullDisk: [PartitionName: [Int32]] = [:]
    /// For brokers that hear no controllers, the copies that they have; asked if a disk is full.
    private var heldWhileCutOff: [Int32: Set<PartitionName>] = [:]

    init(
        cluster: ClusterDescription,
        moves: [ReassignmentDescription],
        controllers: Result<QuorumDescription, KafkaClientError>,
        copiesMin: [String: Int],
        leavingBrokers: [Int32],
        addresses: [Int32: Address]
    ) {
        (self.cluster, self.moves, self.controllers) = (cluster, moves, controllers)
        (self.copiesMin, self.leavingBrokers) = (copiesMin, leavingBrokers)
        self.addresses = addresses
        moving = Dictionary(moves.map { ($0.partition, $0) }) { first, _ in first }
    }

    /// Asks the brokers for what a survey does not tell.
    ///
    /// - Parameters:
    ///   - cluster: a survey that hides nothing from this user.
    ///   - gates: the brokers through which the controllers are asked; nil for all.
    ///   - earlier: a report whose settings and decommissioned brokers are taken over, since they
    ///     cost a large cluster the most.
    public static func read(
        _ client: ClusterClient,
        of cluster: ClusterDescription,
        through gates: [BrokerDescription]? = nil,
        reusing earlier: ClusterReport? = nil
    ) async throws(KafkaClientError) -> ClusterReport {
        let moves = try await moves(client)
        var (copiesMin, leaving) = (earlier?.copiesMin ?? [:], earlier?.leavingBrokers ?? [])
        var deadLetterTopics = earlier?.deadLetterTopics ?? [:]
        if earlier == nil {
            let ofClients = cluster.topics.filter { !$0.isInternal }
            copiesMin = try await values(of: minInsyncReplicas, client, ofClients)
                .compactMapValues { Int($0) }
            let key = TopicConfig.martletDeadLetterTopic.name
            deadLetterTopics = try await values(of: key, client, cluster.topics)
                .filter { !$1.isEmpty }
        }
        var growingTopics: Set<String> = earlier?.growingTopics ?? []
        if earlier == nil { growingTopics = try await growing(in: cluster, client) }
        let addresses = await client.brokerAddresses()
        // Asked late: if it times out, the next connection may be tried at brokers that are gone.
        let controllers = await controllers(client, gates ?? cluster.brokers)
        // Only the controllers know, and to wait for them twice would take too long.
        if earlier == nil, case .success = controllers { leaving = await client.leavingBrokers() }
        var report = ClusterReport(
            cluster: cluster,
            moves: moves,
            controllers: controllers,
            copiesMin: copiesMin,
            leavingBrokers: leaving,
            addresses: addresses
        )
        report.deadLetterTopics = deadLetterTopics
        report.growingTopics = growingTopics
        report.emptyingBrokers = earlier?.emptyingBrokers ?? []
        if earlier == nil { report.emptyingBrokers = await emptying(leaving, moves, client) }
        let partlyFull = cluster.brokers.filter { $0.condition?.fullDirectories.isEmpty == false }
        report.noteFullDisks(among: await client.directories(on: partlyFull))
        if cluster.brokers.contains(where: { ($0.condition?.diskState ?? 0) >= 2 }) {
            let cutOff = cluster.brokers.filter { $0.condition?.lacksControllers == true }
            report.noteCopiesOfCutOffBrokers(await client.directories(on: cutOff))
        }
        return report
    }

    /// Learns which copies the brokers have that hear no controllers, and so make no new ones.
    mutating func noteCopiesOfCutOffBrokers(_ directories: [DirectoryDescription]) {
        for directory in directories {
            heldWhileCutOff[directory.broker, default: []].formUnion(directory.copies.keys)
        }
    }

    /// Learns which copies lie on the full disks of brokers that have room on others.
    mutating func noteFullDisks(among directories: [DirectoryDescription]) {
        for directory in directories {
            let condition = cluster.brokers.first { $0.id == directory.broker }?.condition
            guard condition?.fullDirectories.contains(directory.path) == true else { continue }
            for name in directory.copies.keys {
                onFullDisk[name, default: []].append(directory.broker)
            }
        }
    }

    /// Who the controllers are, from the first broker that reaches them.
    public static func controllers(
        _ client: ClusterClient,
        _ brokers: [BrokerDescription]
    ) async -> Result<QuorumDescription, KafkaClientError> {
        await controllers(brokers) { address, timeout throws(KafkaClientError) in
            try await client.describeControllers(
                patiently: false,
                through: address,
                timeout: timeout
            )
        }
    }

    /// The same; `ask` gets a broker, and its time if it has less than usual.
    static func controllers(
        _ brokers: [BrokerDescription],
        ask: (Address, TimeAmount?) async throws(KafkaClientError) -> QuorumDescription
    ) async -> Result<QuorumDescription, KafkaClientError> {
        let unheard = KafkaClientError.timedOut("no broker hears a controller leader")
        var failure = unheard
        // A broker that hears no leader would search for long. It still gets a short time, since
        // an election may just be ending.
        let led = brokers.filter { $0.condition?.lacksControllers != true }
        let unled = brokers.filter { $0.condition?.lacksControllers == true }
        for (place, broker) in (led + unled).enumerated() {
            do throws(KafkaClientError) {
                return .success(
                    try await ask(broker.address, place < led.count ? nil : .seconds(3))
                )
            } catch {
                // It has just answered the survey: the silence is that of the controllers.
                if case .timedOut = error { failure = unheard } else { failure = error }
            }
        }
        return .failure(failure)
    }

    /// The state of the cluster, as its brokers describe it.
    public var health: ClusterHealth {
        var health = ClusterHealth()
        for topic in cluster.topics {
            for partition in topic.partitions {
                health.add(
                    ClusterHealth.Partition(
                        hasLeader: partition.leader >= 0,
                        lacksCopies: !missing(topic.name, partition).isEmpty,
                        lacksRoom: !topic.isInternal && lacksRoom(topic.name, partition),
                        refusesAcksAll: copiesMin[topic.name] ?? 1 > partition.replicas.count
                    )
                )
            }
        }
        health.brokersInNeed = remarks.count
        switch controllers {
        case .failure: health.controllers = .leaderless
        case .success(let quorum):
            health.controllersAway = quorum.controllers.count { $0.isVoter && !$0.isActive }
            health.troubles = quorum.troubles.map(\.what)
        }
        let short = cluster.topics.count { topic in
            let needed = copiesMin[topic.name] ?? 1
            return topic.refusalOfAcksAll(copiesMin: needed) == nil
                && Finding.fewInSync(topic, needed: needed) != nil
        }
        if short > 0 {
            let count = Words.count(short, "topic")
            health.troubles.append("too few copies in sync for acks=all in \(count)")
        }
        if !unknownLeaders.isEmpty {
            let count = Words.count(unknownLeaders.count, "broker")
            health.troubles.append("the clients of \(count) do not find all leaders")
        }
        if !outdatedBrokers.isEmpty {
            let count = Words.count(outdatedBrokers.count, "broker")
            health.troubles.append("the release of \(count) is too old")
        }
        if !otherClusters.isEmpty { health.troubles.append("more than one cluster answers") }
        return health
    }

    /// The health in one line.
    public var verdict: String {
        let (health, topics) = (health, cluster.topics.count { !$0.isInternal })
        let line =
            "\(health.word): \(Words.count(topics, "topic")), "
            + "\(Words.count(health.partitions, "partition")), "
            + "\(health.underReplicated) under-replicated, \(health.withoutLeader) without leader"
        return ([line] + health.remarks).joined(separator: "; ")
    }

    /// What the brokers say of their disks and data, where that is not as it should be; in the
    /// words of their own status lines.
    public var remarks: [(broker: Int32, remarks: [String])] {
        cluster.brokers.compactMap { broker in
            var remarks = broker.condition.map(Self.health)?.remarks ?? []
            if let count = broker.condition?.hangingTransactions.count, count > 0 {
                remarks.append("nobody ends \(Words.count(count, "open transaction"))")
            }
            let letters = broker.condition?.waitingDeadLetters.reduce(0) { $0 + $1.count } ?? 0
            if letters > 0 {
                let count = Words.count(letters, "dead letter")
                remarks.append("\(count) without a dead letter topic: see `martlet cluster doctor`")
            }
            remarks += troubles(of: broker).map(\.what)
            return remarks.isEmpty ? nil : (broker.id, remarks)
        }
    }

    /// What a broker says of its troubles; to lack the controllers is one if others reach them.
    func troubles(of broker: BrokerDescription) -> [(what: String, advice: String)] {
        guard let condition = broker.condition else { return [] }
        let told =
            sharedAddress(of: broker) + loopbackAddress(of: broker)
            + condition.troubles.map { (what: $0.what, advice: $0.advice) }
        guard condition.lacksControllers, outdatedBrokers[broker.id] == nil,
            case .success(let quorum) = controllers
        else { return told }
        // A leader that cannot store a broker's registration does not answer it.
        let first =
            quorum.troubles.isEmpty
            ? "" : "Mend first what the controllers report: they may be the cause. If it stays: "
        let cutOff = (
            what: "it hears no controller leader, and so of no new topics, users and rules",
            advice: "\(first)journalctl -u brokerd there says why. Look at the network and the "
                + "certificates between it and the controllers."
        )
        return [cutOff] + told
    }

    /// One broker answers for all that advertise its address, so each of them looks well.
    private func sharedAddress(of broker: BrokerDescription) -> [(what: String, advice: String)] {
        let others = cluster.brokers.filter { $0.address == broker.address && $0.id != broker.id }
        guard !others.isEmpty else { return [] }
        let trouble = (
            what: "it advertises the same address as broker \(Words.list(others.map(\.id))), "
                + "\(broker.address)",
            advice: "Clients reach only one of them, and miss the leaders on the others: recover "
                + "nothing. Correct the advertised address in the settings of the broker that is "
                + "not there, and restart it."
        )
        return [trouble]
    }

    /// On the machine of another broker, that one may answer in its place, so it looks well.
    private func loopbackAddress(of broker: BrokerDescription) -> [(what: String, advice: String)] {
        guard broker.address.isLoopback, cluster.brokers.contains(where: { !$0.address.isLoopback })
        else { return [] }
        let trouble = (
            what: "it advertises \(broker.address), which other machines cannot reach",
            advice: "Other brokers advertise addresses in the network. Clients there miss the "
                + "leaders on this one: recover nothing. Correct the advertised address in its "
                + "settings, and restart it."
        )
        return [trouble]
    }

    /// A broker's own health, as it describes it.
    static func health(_ condition: BrokerCondition) -> ClusterHealth {
        var health = ClusterHealth()
        health.disk = ClusterHealth.Disk(rawValue: condition.diskState) ?? .full
        health.crowdedDirectories = condition.crowdedDirectories
        health.missingDirectories = condition.missingDirectories
        health.damaged = condition.damagedCopies
        return health
    }

    /// Partitions without a leader, by topic, with all brokers that hold copies.
    public var leaderless: [Shortage] {
        shortages { $1.leader < 0 ? $1.replicas : [] }
    }

    /// Partitions with a leader and too few copies, by topic, with the brokers that are missed.
    public var underReplicated: [Shortage] {
        shortages { $1.leader >= 0 ? missing($0, $1) : [] }
    }

    /// Partitions whose leaders refuse records, by topic, with the brokers that are full or away.
    var withoutRoom: [Shortage] {
        let roomy = cluster.brokers.filter { $0.condition?.isFull != true }.map(\.id)
        let own = cluster.topics.filter(\.isInternal).map(\.name)
        return shortages { topic, partition in
            guard partition.leader >= 0, !own.contains(topic), lacksRoom(topic, partition) else {
                return []
            }
            let full = fullDisks(topic, partition)
            return partition.replicas.filter { !roomy.contains($0) || full.contains($0) }
        }
    }

    private func lacksRoom(_ topic: String, _ partition: PartitionDescription) -> Bool {
        // A copy that cannot be made is as good as away, unlike one that catches up.
        var judged = partition
        for (broker, held) in heldWhileCutOff where !partition.inSync.contains(broker) {
            if !held.contains(PartitionName(topic, partition.id)) { judged.offline.append(broker) }
        }
        return cluster.lacksRoom(
            for: judged,
            coming: move(topic, partition)?.adding ?? [],
            onFullDisk: fullDisks(topic, partition)
        )
    }

    /// The brokers whose copy of a partition lies on a full disk, though they have others.
    func fullDisks(_ topic: String, _ partition: PartitionDescription) -> [Int32] {
        onFullDisk.isEmpty ? [] : onFullDisk[PartitionName(topic, partition.id)] ?? []
    }

    private func move(_ topic: String, _ partition: PartitionDescription)
        -> ReassignmentDescription?
    {
        moving.isEmpty ? nil : moving[PartitionName(topic, partition.id)]
    }

    /// The partitions for which `brokers` names any, by topic.
    func shortages(
        _ brokers: (String, PartitionDescription) -> [Int32]
    ) -> [Shortage] {
        cluster.topics.compactMap { topic in
            var missed: Set<Int32> = []
            let partitions = topic.partitions.filter { partition in
                let brokers = brokers(topic.name, partition)
                missed.formUnion(brokers)
                return !brokers.isEmpty
            }
            guard !partitions.isEmpty else { return nil }
            return Shortage(
                topic: topic.name,
                partitions: partitions.map(\.id),
                brokers: missed.sorted()
            )
        }
    }

    /// The brokers that hold copies and do not answer, by number.
    public var brokersAway: [Int32] {
        let holders = Set(cluster.topics.flatMap(\.partitions).flatMap(\.replicas))
        return holders.subtracting(cluster.brokers.map(\.id)).sorted()
    }

    /// The brokers whose copies are behind or away; those that are only coming are not missed.
    ///
    /// A leader calls a dead broker's copy in sync for some seconds more.
    func missing(_ topic: String, _ partition: PartitionDescription) -> [Int32] {
        let spare = move(topic, partition)?.spareCopies(of: partition) ?? []
        return partition.replicas.filter {
            (!partition.inSync.contains($0) || partition.offline.contains($0))
                && !spare.contains($0)
        }
    }

    /// How many copies keep a partition going while one broker is away.
    public static let usualCopies = 3

    /// The topics with fewer copies than the brokers could hold.
    public var thinTopics: [TopicDescription] {
        guard cluster.brokers.count >= Self.usualCopies else { return [] }
        return cluster.topics.filter { !$0.partitions.isEmpty && copies(of: $0) < Self.usualCopies }
    }

    /// The fewest copies that a partition of a topic has, without those that a move takes away.
    public func copies(of topic: TopicDescription) -> Int { copiesOfEach(topic).min() ?? 0 }

    /// The fewest copies of a topic in words; says in how many partitions, if others have more.
    public func fewestCopies(of topic: TopicDescription) -> String {
        let (counts, least) = (copiesOfEach(topic), copies(of: topic))
        let words = Words.count(least, "copy", plural: "copies")
        let thinnest = counts.count { $0 == least }
        guard thinnest < counts.count else { return words }
        return "\(words) in \(Words.grouped(thinnest)) of \(Words.count(counts.count, "partition"))"
    }

    private func copiesOfEach(_ topic: TopicDescription) -> [Int] {
        topic.partitions.map { partition -> Int in
            let leaving = move(topic.name, partition)?.removing ?? []
            return partition.replicas.count { !leaving.contains($0) }
        }
    }

    /// The moves that are under way; none where a broker does not tell.
    private static func moves(_ client: ClusterClient) async throws(KafkaClientError)
        -> [ReassignmentDescription]
    {
        do throws(KafkaClientError) {
            return try await client.reassignments()
        } catch {
            if case .unsupported = error { return [] }
            throw error
        }
    }

    /// Those of the decommissioned brokers that nothing holds up.
    ///
    /// That none of its copies moves says little: the moves may have ended since the survey, or the
    /// next ones may be about to begin.
    private static func emptying(
        _ leaving: [Int32],
        _ moves: [ReassignmentDescription],
        _ client: ClusterClient
    ) async -> Set<Int32> {
        var found = Set(leaving)
        for broker in leaving where !moves.contains(where: { $0.replicas.contains(broker) }) {
            if await !client.canEmpty(broker: broker) { found.remove(broker) }
        }
        return found
    }

    private static func growing(
        in cluster: ClusterDescription,
        _ client: ClusterClient
    ) async throws(KafkaClientError) -> Set<String> {
        guard cluster.brokers.count >= usualCopies else { return [] }
        let thin = cluster.topics.filter { topic in
            topic.partitions.contains { $0.replicas.count < usualCopies }
        }
        let found = try await values(of: TopicConfig.martletReplicationFactor.name, client, thin)
        return Set(found.keys.filter { found[$0] == "auto" })
    }

    /// One setting of each topic; none where a broker does not tell.
    private static func values(
        of key: String,
        _ client: ClusterClient,
        _ topics: [TopicDescription]
    ) async throws(KafkaClientError) -> [String: String] {
        guard !topics.isEmpty else { return [:] }
        let names = topics.map(\.name)
        do throws(KafkaClientError) {
            return try await client.values(of: key, ofTopics: names)
        } catch {
            if case .unsupported = error { return [:] }
            throw error
        }
    }
}
