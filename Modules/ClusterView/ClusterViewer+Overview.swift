import ActivityLog
import JournalHistory
public import KafkaClient
import Metadata
import Model
import Wording

extension ClusterViewer {
    /// How the cluster is, at one look.
    public func overview() async throws(KafkaClientError) -> Overview {
        try await within(Self.timeLimit, on: executor) { [self] () throws(KafkaClientError) in
            var overview = try await judged.value { () throws(KafkaClientError) in
                let survey = try await self.currentSurvey()
                let overview = try await self.judge(survey)
                // It must not outlive the survey that it judges.
                return (overview, min(Self.life(survey.partitionCount) / 2, survey.end - .now))
            }
            overview.add(try await currentActivity())
            overview.time = Self.now
            return overview
        }
    }

    private func judge(_ survey: Survey) async throws(KafkaClientError) -> Overview {
        let cluster = survey.cluster
        guard !cluster.isPartial, cluster.brokersWithoutListener.isEmpty else {
            return Overview(partial: cluster)
        }
        // A broker without a controller leader would let the question wait.
        let unled = try await currentActivity().unled
        let earlier = fullReport.flatMap {
            survey.partitionCount > 1_000 && .now < $0.time + .seconds(60) ? $0.report : nil
        }
        let report = try await ClusterReport.read(
            client,
            of: cluster,
            through: cluster.brokers.filter { !unled.contains($0.id) },
            reusing: earlier
        )
        if earlier == nil { fullReport = (report, .now) }
        var overview = Overview(report)
        if overview.judgement.findings.contains(where: { $0.problem != nil }),
            let events = try? await currentEvents()
        {
            let history = ProblemHistory(events.entries)
            for (place, finding) in overview.judgement.findings.enumerated() {
                overview.judgement.findings[place].sinceTime =
                    finding.problem.flatMap(history.beginning).map { $0.time / 1_000 }
            }
        }
        return overview
    }
}

extension Overview {
    private static let (findingsMax, movesMax) = (50, 100)

    /// What can be said to a client that does not see all of the cluster.
    init(partial cluster: ClusterDescription) {
        let unseen = cluster.brokersWithoutListener
        let reason =
            unseen.isEmpty
            ? "this user may not see all of the cluster"
            : "the listener that is asked is missing on broker \(Words.list(unseen))"
        self.init(
            time: 0,
            clusterID: cluster.clusterID,
            judgement: Judgement(state: "unknown", verdict: "unknown: \(reason)")
        )
        topicCount = cluster.topics.count { !$0.isInternal }
        var found: [Int32: BrokerSummary] = [:]
        for broker in cluster.brokers {
            found[broker.id] = BrokerSummary(
                id: broker.id,
                address: broker.address.description,
                rack: broker.rack,
                isUp: true
            )
        }
        for topic in cluster.topics {
            partitionCount += topic.partitions.count
            for partition in topic.partitions {
                for id in partition.replicas {
                    found[id, default: BrokerSummary(id: id, isUp: false)].replicas += 1
                }
                found[partition.leader]?.leaders += 1
            }
        }
        // They are online, though they cannot be asked.
        for id in unseen { found[id]?.isUp = true }
        brokers = found.values.sorted { $0.id < $1.id }
    }

    /// All but what the brokers do now.
    init(_ report: ClusterReport) {
        self.init(partial: report.cluster)
        let findings = Finding.all(report)
        judgement = Judgement(
            state: report.health.word,
            verdict: report.verdict,
            findings: Array(findings.prefix(Self.findingsMax)),
            findingCount: findings.count
        )
        moveCount = report.moves.count
        moves = report.moves.prefix(Self.movesMax).map {
            Move(
                topic: $0.partition.topic,
                partition: $0.partition.partition,
                adding: $0.adding,
                removing: $0.removing
            )
        }
        addBrokers(report)
        guard case .success(let quorum) = report.controllers else { return }
        let end = quorum.controllers.map(\.end).max() ?? 0
        controllers = quorum.controllers.map {
            ControllerSummary(
                id: $0.id,
                address: $0.address?.description,
                isLeader: $0.id == quorum.leader,
                isVoter: $0.isVoter,
                isUp: $0.isActive,
                entriesBehind: max(0, end &- max(0, $0.end))
            )
        }
    }

    private mutating func addBrokers(_ report: ClusterReport) {
        var found = Dictionary(brokers.map { ($0.id, $0) }) { $1 }
        for (id, address) in report.addresses where found[id]?.address == nil {
            found[id, default: BrokerSummary(id: id, isUp: false)].address = address.description
        }
        for topic in report.cluster.topics {
            for partition in topic.partitions where partition.leader >= 0 {
                for id in report.missing(topic.name, partition) { found[id]?.replicasBehind += 1 }
            }
        }
        for move in report.moves {
            for id in move.adding { found[id]?.replicasComing += 1 }
            for id in move.removing { found[id]?.replicasGoing += 1 }
        }
        for id in report.leavingBrokers { found[id]?.isLeaving = true }
        for (id, remarks) in report.remarks { found[id]?.remarks = remarks }
        for id in report.cluster.unreachedBrokers { found[id]?.remarks = ["no answer here"] }
        brokers = found.values.sorted { $0.id < $1.id }
    }

    /// Adds what the brokers do now.
    mutating func add(_ activity: Activity) {
        for place in brokers.indices where brokers[place].isUp {
            guard let levels = activity.levels[brokers[place].id] else { continue }
            func count(_ measure: Measure) -> Int64? {
                levels[measure].flatMap { Int64(exactly: $0.rounded()) }
            }
            // A disk without a limit has 8 EiB, which is one byte too many for the number.
            func room(_ measure: Measure) -> Int64? {
                levels[measure] == Double(Int64.max) ? Int64.max : count(measure)
            }
            let own = Rates(
                recordsIn: levels[.recordsIn] ?? 0,
                bytesIn: levels[.bytesIn] ?? 0,
                bytesOut: levels[.bytesOut] ?? 0
            )
            rates = rates ?? Rates()
            rates?.add(own)
            brokers[place].rates = own
            brokers[place].connections = count(.connections)
            brokers[place].logBytes = count(.logBytes)
            brokers[place].diskFreeBytes = room(.diskFree)
            brokers[place].diskTotalBytes = room(.diskTotal)
            guard let median = levels[.latencyMedian], let p99 = levels[.latencyP99] else {
                continue
            }
            brokers[place].latency = Latency(medianMilliseconds: median, p99Milliseconds: p99)
        }
        latency = brokers.compactMap(\.latency).max { $0.p99Milliseconds < $1.p99Milliseconds }
    }
}
