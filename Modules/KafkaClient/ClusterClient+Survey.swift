import KafkaProtocol
public import Model
import NIOCore

/// What shows that a broker runs, though it seems to be away.
public enum SignOfLife: Equatable, Sendable {
    /// It answers here, and hears no controller leader.
    case cutOff
    /// It takes the connection, but TLS with it fails.
    case failingTLS(reason: String)
}

/// What one broker says of the cluster.
public struct BrokerView: Sendable {
    /// The broker that says it.
    public var broker: Int32
    /// What it says.
    public var cluster: ClusterDescription
    /// What it says of itself; nil if it does not.
    public var condition: BrokerCondition?

    /// Joins a broker and its words.
    public init(broker: Int32, cluster: ClusterDescription, condition: BrokerCondition? = nil) {
        self.broker = broker
        self.cluster = cluster
        self.condition = condition
    }

    /// The same, but a broker of another cluster has no say, and needs attention.
    func seen(from clusterID: String?) -> BrokerView {
        guard let clusterID, let other = cluster.clusterID, other != clusterID else { return self }
        var view = self
        view.cluster.brokers = []
        view.cluster.topics = []
        view.condition?.troubles = [
            DaemonTrouble(
                what: "it belongs to another cluster, \(other)",
                advice: """
                    Stop it before all else: clients and tools that reach it work with that \
                    cluster and its controllers. If its machine has a new disk, see "second \
                    cluster" in martlet-operations(7).
                    """
            )
        ]
        return view
    }
}

extension ClusterClient {
    /// Asks every broker for topics, and believes each about the partitions that it leads.
    ///
    /// What one broker knows of the others may be old, so each one is asked. Brokers that do not
    /// answer are left out; if none does, the result is what the first one has heard of them.
    ///
    /// - Parameter topics: their names; nil for all.
    public func survey(
        topics: [String]? = nil
    ) async throws(KafkaClientError) -> ClusterDescription {
        let first = try await describe(topics: topics)
        return await survey(checking: first, topics: topics) ?? first
    }

    /// Asks the brokers that a description names; nil if none of them answers here.
    public func survey(
        checking first: ClusterDescription,
        topics: [String]?
    ) async -> ClusterDescription? {
        guard var cluster = await survey(beginningWith: first, topics) else { return nil }
        // During a handover the new leader may have answered too early, and the old one too late.
        // Brokers that are asked for a topic by name wait a moment for the end of its election.
        let names = cluster.topicsThatMayChangeLeaders
        guard !names.isEmpty else { return cluster }
        if let later = ClusterDescription(joining: await views(of: cluster.brokers, names)) {
            cluster.takeMissingLeaders(from: later)
        }
        return cluster
    }

    /// For each topic that any broker knows, the most partitions that one of them counts.
    ///
    /// A broker that hears no controllers lacks new topics, and still has deleted ones. Brokers
    /// that do not answer are left out.
    public func partitionCountsOfAllBrokers() async throws(KafkaClientError) -> [String: Int] {
        let brokers = try await describe(topics: []).brokers
        return await withTaskGroup(of: [TopicDescription].self) { group in
            for broker in brokers {
                group.addTask { (try? await self.describe(nil, by: broker.address))?.topics ?? [] }
            }
            var counts: [String: Int] = [:]
            for await topics in group {
                for topic in topics where !topic.isInternal {
                    counts[topic.name] = max(counts[topic.name] ?? 0, topic.partitions.count)
                }
            }
            return counts
        }
    }

    /// For each broker, the partitions whose leader it does not name to its clients.
    ///
    /// News of an election take a moment. So if there are any, a second look has to find the same.
    public func unknownLeaders(at brokers: [BrokerDescription]) async -> [Int32: [PartitionName]] {
        let first = UnknownLeader.all(in: await views(of: brokers, nil))
        guard !first.isEmpty else { return [:] }
        try? await Task.sleep(for: .seconds(4))
        let second = UnknownLeader.all(in: await views(of: brokers, nil))
        var found: [Int32: [PartitionName]] = [:]
        for one in first.intersection(second) {
            found[one.broker, default: []].append(one.partition)
        }
        return found
    }

    /// Joins what the named brokers say, and those of whom they know; nil if none answers here.
    private func survey(
        beginningWith first: ClusterDescription,
        _ topics: [String]?
    ) async -> ClusterDescription? {
        var asked: Set<Int32> = []
        var views: [BrokerView] = []
        var new = first.brokers
        while !new.isEmpty {
            asked.formUnion(new.map(\.id))
            views += await self.views(of: new, topics).map { $0.seen(from: first.clusterID) }
            // Somebody may know of brokers that the first one has not heard of.
            new = []
            for broker in views.flatMap(\.cluster.brokers)
            where !asked.contains(broker.id) && !new.contains(where: { $0.id == broker.id }) {
                new.append(broker)
            }
        }
        return ClusterDescription(joining: views, namedBy: first)
    }

    /// Describes topics as the leaders of their partitions see them; nil asks for all.
    ///
    /// While no controller lives, other brokers do not hear of a copy that falls behind or dies. A
    /// partition whose leader does not answer here has none in sync: nobody else knows them.
    ///
    /// - Throws: also when a topic does not exist.
    public func describeByLeaders(
        topics names: [String]?
    ) async throws(KafkaClientError) -> [TopicDescription] {
        let cluster = try await describe(topics: names)
        var heard = cluster.topics
        if let names {
            heard = []
            for name in names { heard.append(try await describe(topic: name)) }
        }
        let seen = Dictionary(
            (await survey(beginningWith: cluster, names)?.topics ?? []).map {
                ($0.name, $0)
            },
            uniquingKeysWith: { first, _ in first }
        )
        return heard.map { topic in
            seen[topic.name]?.naming(leadersOf: topic) ?? topic.vouchingForNobody
        }
    }

    private func views(
        of brokers: [BrokerDescription],
        _ topics: [String]?
    ) async -> [BrokerView] {
        await withTaskGroup(of: BrokerView?.self) { group in
            for broker in brokers {
                group.addTask {
                    guard let cluster = try? await self.describe(topics, by: broker.address)
                    else { return nil }
                    let condition = await self.conditionOrSilence(of: broker.address)
                    return BrokerView(broker: broker.id, cluster: cluster, condition: condition)
                }
            }
            var views: [BrokerView] = []
            for await view in group {
                if let view { views.append(view) }
            }
            return views.sorted { $0.broker < $1.broker }
        }
    }

    /// What the broker at an address says; asked once.
    private func describe(
        _ topics: [String]?,
        by address: Address
    ) async throws(KafkaClientError) -> ClusterDescription {
        let request = MetadataRequest(describing: topics)
        let response: MetadataResponse = try await ask(address, .metadata, request)
        var cluster = ClusterDescription(response)
        cluster.topics.removeAll(where: \.isUnknown)
        return cluster
    }

    /// What a broker says of itself; nil if its release cannot tell.
    ///
    /// One whose answer does not come is not known to be well, so that is a trouble.
    private func conditionOrSilence(of address: Address) async -> BrokerCondition? {
        do throws(KafkaClientError) {
            return try await condition(of: address)
        } catch {
            guard error.isUnreachable else { return nil }
            var unknown = BrokerCondition()
            unknown.isSilent = true
            unknown.troubles = [
                DaemonTrouble(
                    what: "it has not said how it is (\(error))",
                    advice: "Ask again. If it stays so, look at its load, its journal and the "
                        + "network."
                )
            ]
            return unknown
        }
    }

    /// What the broker at an address says beside what Kafka's brokers say.
    private func condition(
        of address: Address
    ) async throws(KafkaClientError) -> BrokerCondition {
        let response: DescribeClusterResponse = try await ask(
            address,
            .describeCluster,
            DescribeClusterRequest()
        )
        var condition = BrokerCondition(
            diskState: response.diskState,
            damagedCopies: max(0, Int(response.damagedCopies)),
            releasedBrokers: response.releasedBrokers
        )
        condition.crowdedDirectories = response.crowdedDirectories
        condition.missingDirectories = response.missingDirectories
        condition.hangingTransactions = response.hangingTransactions.map {
            HangingTransaction(
                partition: PartitionName($0.topic, $0.partition),
                producerID: $0.producerId,
                offset: $0.startOffset,
                transactionalID: $0.transactionalId.isEmpty ? nil : $0.transactionalId
            )
        }
        condition.waitingDeadLetters = response.waitingDeadLetters.map {
            WaitingDeadLetters(
                topic: $0.topic,
                deadLetterTopic: $0.deadLetterTopic.isEmpty ? nil : $0.deadLetterTopic,
                // So that no sum of such numbers can overflow.
                count: Int(UInt32(clamping: $0.letterCount))
            )
        }
        condition.troubles = response.troubles.map {
            DaemonTrouble(what: $0.what, advice: $0.advice)
        }
        condition.lacksControllers = response.lacksControllers
        condition.hasHangingWrites = response.hasHangingWrites
        if response.authorization != 0 { condition.checksRights = response.authorization == 2 }
        condition.release = response.release.isEmpty ? nil : response.release
        condition.isPartial = response.isPartial
        condition.brokersWithoutListener = response.brokersWithoutListener
        return condition
    }

    /// Where clients reach the cluster's brokers, also those that are away.
    ///
    /// Those are missing where a broker is too old to tell, and all are where none answers.
    public func brokerAddresses() async -> [Int32: Address] {
        var request = DescribeClusterRequest()
        request.includeFencedBrokers = true
        let answer: DescribeClusterResponse? = try? await askBroker(
            .describeCluster,
            request,
            patiently: false
        ) { ($0.errorCode, $0.errorMessage) }
        var addresses: [Int32: Address] = [:]
        for broker in answer?.brokers ?? [] {
            let port = Int(UInt16(exactly: broker.port) ?? 0)
            addresses[broker.brokerId] = Address(host: broker.host, port: port)
        }
        return addresses
    }

    /// Tries the addresses of brokers that seem to be away; a survey may not have asked them.
    public func signsOfLife(of brokers: [Int32: Address]) async -> [Int32: SignOfLife] {
        await withTaskGroup(of: (Int32, SignOfLife?).self) { group in
            for (id, address) in brokers {
                group.addTask {
                    let sign = await self.signOfLife(at: address)
                    return (id, sign)
                }
            }
            return await group.reduce(into: [:]) { $0[$1.0] = $1.1 }
        }
    }

    private func signOfLife(at address: Address) async -> SignOfLife? {
        do {
            return try await condition(of: address).lacksControllers ? .cutOff : nil
        } catch {
            guard options.tls != nil, case .encryption(_, let reason) = error else { return nil }
            return .failingTLS(reason: reason)
        }
    }

    /// Asks the broker at an address, once and without much patience.
    func ask<Request: KafkaMessage, Response: KafkaMessage>(
        _ address: Address,
        _ api: ApiKey,
        _ request: Request
    ) async throws(KafkaClientError) -> Response {
        try await once { core, done in
            core.connection(to: address) { result in
                switch result {
                case .failure(let error): done(.failure(error))
                case .success(let connection):
                    let timeout = min(.seconds(5), core.options.requestTimeout)
                    core.call(api, request, over: connection, timeout: timeout, done)
                }
            }
        }
    }
}

extension ClusterDescription {
    /// Joins what brokers say; nil if none says anything.
    ///
    /// A partition has a leader if a broker says so of itself, and its copies are in sync as that
    /// one says. A topic exists if half of the brokers know it. One that hears no controllers
    /// knows neither what was created nor what was deleted since: it counts only if none does.
    public init?(joining views: [BrokerView]) {
        // A broker that has lost its data knows no cluster until it hears a controller, and names
        // no broker. It has no say in which topics exist.
        let informed = views.filter { !$0.cluster.brokers.isEmpty }
        guard let first = informed.first ?? views.first else { return nil }
        self = first.cluster
        let answering = views.map(\.broker)
        for broker in views.flatMap(\.cluster.brokers)
        where !brokers.contains(where: { $0.id == broker.id }) { brokers.append(broker) }
        brokers = brokers.filter { answering.contains($0.id) }.sorted { $0.id < $1.id }
        for place in brokers.indices {
            let own = views.first { $0.broker == brokers[place].id }
            brokers[place].condition = own?.condition
        }
        // A broker that hears no controllers goes on naming those that have died since.
        let heard = views.filter { $0.condition?.lacksControllers == false }
            .filter { $0.condition?.isSilent == false }.flatMap(\.cluster.brokers)
        unreachedBrokers = Set(heard.map(\.id)).subtracting(answering).sorted()

        var known: [String: [(broker: Int32, topic: TopicDescription)]] = [:]
        for view in views {
            for topic in view.cluster.topics {
                known[topic.name, default: []].append((view.broker, topic))
            }
        }
        let led = informed.filter { $0.condition?.lacksControllers != true }
        let isAnyLed = led.contains { $0.condition?.isSilent == false }
        let voters = Set((isAnyLed ? led : informed).map(\.broker))
        topics = known.values
            .filter { all in all.count { voters.contains($0.broker) } * 2 >= voters.count }
            .map { Self.join($0, answering) }
            .sorted { $0.name < $1.name }
    }

    /// The same, but what was heard `first` counts if all who answer have lost their data.
    ///
    /// The one broker that knows the cluster may not answer at the address that it advertises.
    init?(joining views: [BrokerView], namedBy first: ClusterDescription) {
        var views = views
        if !views.isEmpty, views.allSatisfy(\.cluster.brokers.isEmpty) {
            // Under a number that no broker has, it vouches for no leader.
            var heard = BrokerView(broker: .min, cluster: first)
            heard.cluster.topics.removeAll(where: \.isUnknown)
            views.append(heard)
        }
        self.init(joining: views)
    }

    /// The topics with a partition that has no leader, although most of its copies answer.
    var topicsThatMayChangeLeaders: [String] {
        topics.filter { topic in
            topic.partitions.contains { $0.leader < 0 && $0.offline.count * 2 < $0.replicas.count }
        }.map(\.name)
    }

    /// Takes the partitions that have a leader in a later survey, and none in this one.
    mutating func takeMissingLeaders(from later: ClusterDescription) {
        let byName = Dictionary(later.topics.map { ($0.name, $0) }) { first, _ in first }
        for place in topics.indices {
            guard let topic = byName[topics[place].name] else { continue }
            topics[place].partitions = topics[place].partitions.map { known in
                guard known.leader < 0, let new = topic.partition(known.id), new.leader >= 0
                else { return known }
                return new
            }
        }
    }

    private static func join(
        _ views: [(broker: Int32, topic: TopicDescription)],
        _ answering: [Int32]
    ) -> TopicDescription {
        var topic = views[0].topic
        for (_, other) in views where other.partitions.count > topic.partitions.count {
            topic = other
        }
        topic.partitions = topic.partitions.map { partition in
            let leaders = views.compactMap { broker, topic in
                topic.partition(partition.id).flatMap { $0.leader == broker ? $0 : nil }
            }
            var joined = leaders.max { $0.leaderEpoch < $1.leaderEpoch } ?? partition
            if leaders.isEmpty {
                joined.leader = -1
                joined.inSync = []
            }
            joined.offline = joined.replicas.filter { !answering.contains($0) }
            return joined
        }
        return topic
    }
}

extension ClusterDescription {
    /// Whether the client may not see all of the cluster, so that what is wrong may be hidden.
    public var isPartial: Bool { brokers.contains { $0.condition?.isPartial == true } }

    /// The brokers that are online and look as if they were away: they lack the listener that was
    /// asked.
    public var brokersWithoutListener: [Int32] {
        let named = brokers.flatMap { $0.condition?.brokersWithoutListener ?? [] }
        return Set(named).subtracting(brokers.map(\.id)).sorted()
    }

    /// The brokers whose numbers another machine may take, by number.
    ///
    /// Half of the brokers have to say so: one that hears no controllers does not know when a
    /// number was taken.
    public var releasedBrokers: [Int32] {
        let views = brokers.compactMap { $0.condition?.releasedBrokers }
        return Set(views.joined()).filter { id in
            views.count { $0.contains(id) } * 2 >= views.count
        }.sorted()
    }

    /// Whether clients' records for a partition are refused because disks are full.
    ///
    /// Its leader needs room, and so does a majority of its copies; those that are away have none.
    /// - Parameter coming: the brokers whose copies are still being filled, and have no vote.
    /// - Parameter onFullDisk: the brokers with room on other disks, but not on that of their copy.
    public func lacksRoom(
        for partition: PartitionDescription,
        coming: [Int32] = [],
        onFullDisk: [Int32] = []
    ) -> Bool {
        let full = brokers.filter { $0.condition?.isFull == true }.map(\.id) + onFullDisk
        guard partition.replicas.contains(where: full.contains) else { return false }
        let voters = partition.replicas.filter { !coming.contains($0) }
        // Without a leader, those that are away are a trouble of their own.
        let away = partition.leader < 0 ? [] : partition.offline
        let roomy = voters.count { !full.contains($0) && !away.contains($0) }
        return full.contains(partition.leader) || roomy <= voters.count / 2
    }
}

extension TopicDescription {
    /// The same without copies in sync, since no leader has spoken for itself.
    var vouchingForNobody: TopicDescription {
        var topic = self
        for place in topic.partitions.indices { topic.partitions[place].inSync = [] }
        return topic
    }

    /// The same, with the leaders that somebody has heard of where none has spoken for itself.
    func naming(leadersOf heard: TopicDescription) -> TopicDescription {
        var topic = self
        for place in topic.partitions.indices where topic.partitions[place].leader < 0 {
            topic.partitions[place].leader =
                heard.partition(topic.partitions[place].id)?.leader ?? -1
        }
        return topic
    }

    /// The partition with this number; they stand in order, mostly without a gap.
    func partition(_ id: Int32) -> PartitionDescription? {
        let place = Int(id)
        if partitions.indices.contains(place), partitions[place].id == id {
            return partitions[place]
        }
        return partitions.first { $0.id == id }
    }
}
