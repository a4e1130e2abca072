import ActivityLog
import FoundationEssentials
public import KafkaClient
import KafkaProtocol
import Model
import NIOCore

/// Finds out how a cluster is, as the user of a client may see it.
///
/// Keep it as long as its client: what costs the brokers much is asked for less often, the larger
/// the cluster is. Every function ends within ten seconds. It throws if no broker answers, or if
/// what is asked for does not exist or is forbidden; what single brokers cannot tell is nil.
public actor ClusterViewer {
    static let timeLimit = Duration.seconds(10)

    let client: ClusterClient
    let executor: (any TaskExecutor)?
    private let survey: SharedAnswer<Survey>
    private var surveyLife = SurveyLife()
    private let activity: SharedAnswer<Activity>
    private let moving: SharedAnswer<[PartitionName: ReassignmentDescription]>
    let judged: SharedAnswer<Overview>
    let groupList: SharedAnswer<GroupList>
    let events: SharedAnswer<ClusterEvents>
    /// The last report for which everything was asked, and when.
    var fullReport: (report: ClusterReport, time: ContinuousClock.Instant)?
    /// What retention is about to delete, by topic.
    var risks: [String: RetentionRisk] = [:]
    /// Who changed what, as far as it was read.
    var changes = ChangeLines()

    /// Looks through a client, which should have been made with ``options(_:)``.
    ///
    /// - Parameter executor: where its work runs; nil for Swift's task pool. A daemon needs that
    ///   pool for its heartbeats.
    public init(_ client: ClusterClient, on executor: (any TaskExecutor)? = nil) {
        self.client = client
        self.executor = executor
        survey = SharedAnswer(on: executor)
        activity = SharedAnswer(on: executor)
        moving = SharedAnswer(on: executor)
        judged = SharedAnswer(on: executor)
        groupList = SharedAnswer(on: executor)
        events = SharedAnswer(on: executor)
    }

    /// Options with which a broker that does not answer holds a client up for 3 s at most.
    public static func options(_ base: ClientOptions = ClientOptions()) -> ClientOptions {
        var options = base
        options.connectTimeout = min(base.connectTimeout, .seconds(2))
        options.requestTimeout = min(base.requestTimeout, .seconds(3))
        options.deadline = min(base.deadline, .seconds(4))
        options.retryPause = max(base.retryPause, .milliseconds(250))
        return options
    }

    /// Milliseconds since 1970.
    static var now: Int64 { Int64(Date().timeIntervalSince1970 * 1_000) }

    /// How long an answer about so many things is kept: a millisecond for each, from 1 s to 10 s.
    static func life(_ count: Int) -> Duration { .milliseconds(min(max(1_000, count), 10_000)) }

    /// The brokers that answer, and all topics.
    func currentSurvey() async throws(KafkaClientError) -> Survey {
        try await survey.value { [self] () throws(KafkaClientError) in
            let start = ContinuousClock.now
            var survey = Survey(try await client.survey())
            let life = await life(of: survey, took: .now - start)
            survey.end = .now + life
            return (survey, life)
        }
    }

    private func life(of survey: Survey, took: Duration) -> Duration {
        surveyLife.next(survey, took: took, at: .now)
    }

    /// What the brokers do now.
    func currentActivity() async throws(KafkaClientError) -> Activity {
        try await activity.value { [self] () throws(KafkaClientError) in
            var request = DescribeActivityRequest()
            request.includeTopics = true
            let activity = Activity(await ask(try await currentSurvey().cluster.brokers, request))
            return (activity, Self.life(activity.topics.count))
        }
    }

    /// The moves that are under way; none if no broker tells of them soon.
    ///
    /// It is asked only while some copy is not in sync, as a new one is at first.
    func moves(in topics: [TopicDescription]) async -> [PartitionName: ReassignmentDescription] {
        let partitions = topics.lazy.flatMap(\.partitions)
        guard partitions.contains(where: { $0.inSync.count < $0.replicas.count }) else {
            return [:]
        }
        let known = try? await moving.value { [client, executor] () throws(KafkaClientError) in
            let answer = try? await within(.seconds(1), on: executor) {
                () throws(KafkaClientError) in
                try await client.knownReassignments(patiently: false)
            }
            let moves = answer ?? []
            let byName = Dictionary(moves.map { ($0.partition, $0) }) { $1 }
            return (byName, answer == nil ? .seconds(10) : Self.life(moves.count))
        }
        return known ?? [:]
    }

    /// The answers of those brokers that give one.
    nonisolated func ask(
        _ brokers: [BrokerDescription],
        _ request: DescribeActivityRequest
    ) async -> [Int32: DescribeActivityResponse] {
        let answers = await brokers.mapTogether { [client] in
            try? await client.activity(request, at: $0.address)
        }
        return Dictionary(zip(brokers.map(\.id), answers)) { $1 }.compactMapValues { $0 }
    }

    /// An offset of each partition whose leader answers.
    nonisolated func offsets(
        of partitions: some Sequence<PartitionName>,
        at position: OffsetPosition,
        readsCommitted: Bool = false,
        _ survey: Survey
    ) async -> [PartitionName: Int64] {
        let byLeader = Dictionary(grouping: partitions) { survey.leader(of: $0) }
        let answers = await Array(byLeader).mapTogether { [client] address, led in
            guard let address else { return [PartitionName: Int64]() }
            let found = try? await client.offsets(
                of: led,
                at: position,
                readsCommitted: readsCommitted,
                ledBy: address
            )
            return found ?? [:]
        }
        return answers.reduce(into: [:]) { $0.merge($1) { $1 } }
    }
}

/// What the brokers say of topics, ready for looking up.
struct Survey: Sendable {
    let cluster: ClusterDescription
    let partitionCount: Int
    /// Until when it is kept.
    var end = ContinuousClock.now
    private let places: [String: Int]
    private let addresses: [Int32: Address]

    init(_ cluster: ClusterDescription) {
        self.cluster = cluster
        partitionCount = cluster.topics.reduce(0) { $0 + $1.partitions.count }
        places = Dictionary(cluster.topics.enumerated().map { ($1.name, $0) }) { $1 }
        addresses = Dictionary(cluster.brokers.map { ($0.id, $0.address) }) { $1 }
    }

    func topic(_ name: String) -> TopicDescription? { places[name].map { cluster.topics[$0] } }

    /// Whether groups may be missing in what these brokers have listed.
    func mayLackGroups(listedBy brokers: Set<Int32>) -> Bool {
        cluster.mayLackGroups(listedBy: brokers)
    }

    func leader(of name: PartitionName) -> Address? {
        guard let partitions = topic(name.topic)?.partitions,
            partitions.indices.contains(Int(name.partition))
        else { return nil }
        return addresses[partitions[Int(name.partition)].leader]
    }
}

/// What the brokers do now.
struct Activity: Sendable {
    /// What each broker counts of itself; empty for a user who may not describe the cluster.
    private(set) var levels: [Int32: [Measure: Double]] = [:]
    /// The sums over all brokers.
    private(set) var topics: [String: (rates: Rates, bytes: Int64)] = [:]
    /// The brokers that hear no controller leader.
    private(set) var unled: Set<Int32> = []

    init(_ answers: [Int32: DescribeActivityResponse]) {
        for (broker, answer) in answers {
            if !answer.hasControllerLeader { unled.insert(broker) }
            for level in answer.levels where level.value.isFinite {
                guard let measure = Measure(rawValue: level.measure) else { continue }
                levels[broker, default: [:]][measure] = level.value
            }
            for topic in answer.topics
            where (topic.recordsIn + topic.bytesIn + topic.bytesOut).isFinite {
                var sum = topics[topic.name] ?? (Rates(), 0)
                sum.rates.add(
                    Rates(
                        recordsIn: topic.recordsIn,
                        bytesIn: topic.bytesIn,
                        bytesOut: topic.bytesOut
                    )
                )
                sum.bytes &+= topic.logBytes
                topics[topic.name] = sum
            }
        }
    }
}

extension Rates {
    mutating func add(_ other: Rates) {
        recordsIn += other.recordsIn
        bytesIn += other.bytesIn
        bytesOut += other.bytesOut
    }
}
