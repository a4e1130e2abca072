import Metadata
import Model
import Testing

@testable import ClusterView
@testable import KafkaClient

@Suite struct ViewerTests {
    private let name = PartitionName("t", 0)

    private func configs(_ policy: String, _ age: String, _ bytes: String) -> [ConfigDescription] {
        [("cleanup.policy", policy), ("retention.ms", age), ("retention.bytes", bytes)].map {
            ConfigDescription(name: $0, value: $1, isDefault: false)
        }
    }

    @Test func `a broker without controllers is asked last, briefly, and is not blamed`() async {
        var brokers = [1, 2].map {
            BrokerDescription(id: Int32($0), address: Address(host: "h", port: $0))
        }
        brokers[0].condition = BrokerCondition()
        brokers[0].condition?.lacksControllers = true
        var asked: [String] = []
        let result = await ClusterReport.controllers(brokers) {
            address,
            timeout throws(KafkaClientError) in
            asked.append("\(address.port) \(timeout == nil ? "long" : "short")")
            throw .timedOut("\(address) has not answered")
        }
        #expect(asked == ["2 long", "1 short"])
        #expect(throws: KafkaClientError.timedOut("no broker hears a controller leader")) {
            try result.get()
        }
    }

    @Test func `retention is told in words`() {
        #expect(
            TopicSetting.retention(configs("delete", "604800000", "1073741824"))
                == "Records are deleted after 7 days, or when a partition has more than 1.0 GiB."
        )
        #expect(
            TopicSetting.retention(configs("delete", "-1", "-1")) == "Records are kept for ever."
        )
        #expect(
            TopicSetting.retention(configs("compact", "5", "5"))
                == "The last record of each key is kept."
        )
        #expect(TopicSetting(configs("delete", "60000", "-1")[1]).readableValue == "1 minute")
        #expect(TopicSetting(configs("delete", "60000", "-1")[1]).meaning?.isEmpty == false)
        var inherited = configs("delete", "60000", "-1")[1]
        inherited.isFromBrokers = true
        #expect(TopicSetting(inherited).isDefault)
    }

    @Test func `a group beyond the end is warned of, although it has no lag`() {
        var state = GroupState(
            listed: ListedGroup(name: "g", state: "Empty", protocolType: "", coordinator: 1)
        )
        (state.positions, state.starts, state.ends) = ([name: 100], [name: 0], [name: 100])
        #expect(state.summary.warning == nil)
        state.ends = [name: 5]
        #expect(state.summary.lag == 0)
        #expect(state.summary.warning?.hasPrefix("It is beyond the end of t,") == true)
        state.ends = [:]
        #expect(state.summary.warning == nil)
    }

    @Test func `a group behind the start of the log is warned of`() {
        var state = GroupState(
            listed: ListedGroup(name: "g", state: "Empty", protocolType: "", coordinator: 1)
        )
        (state.positions, state.starts, state.ends) = ([name: 10], [name: 10], [name: 100])
        #expect(state.summary.lag == 90 && state.summary.warning == nil)
        state.starts = [name: 40]
        #expect(state.summary.lag == 60)
        #expect(state.summary.warning?.contains("30 records") == true)
        #expect(state.reading("other") == nil)
        state.positions[PartitionName("leaderless", 0)] = 3
        #expect(state.summary.lag == nil && state.reading("t")?.summary.lag == 60)
        (state.positions, state.silent) = ([name: 10], [PartitionName("leaderless", 0)])
        #expect(state.summary.lag == nil && state.reading("t")?.summary.lag == 60)
        #expect(state.names.count == 2)
    }

    @Test func `records near their end threaten only who has not read them`() {
        var risk = RetentionRisk(rules: RetentionRules(configs("delete", "9", "-1")), end: .now)
        risk.young[name] = 50
        #expect(
            [49, 50].map { risk.threatens(name, position: $0, log: 45..<900) } == [true, false]
        )
        risk.young[name] = -1
        #expect(
            [99, 100].map { risk.threatens(name, position: $0, log: 0..<100) } == [true, false]
        )
        let sized = RetentionRisk(rules: RetentionRules(configs("delete", "-1", "9")), end: .now)
        #expect(sized.threatens(name, position: 105, log: 100..<200))
        #expect(!sized.threatens(name, position: 5, log: 0..<100))
    }

    @Test(arguments: [(899, false), (900, true)] as [(Int64, Bool)])
    func `a log that was trimmed is a threat only near its limit`(size: Int64, isOne: Bool) {
        var risk = RetentionRisk(rules: RetentionRules(configs("delete", "-1", "1000")), end: .now)
        risk.sizes[name] = size
        #expect(risk.threatens(name, position: 105, log: 100..<200) == isOne)
    }

    @Test func `ten thousand partitions without a broker are a short overview`() {
        let partition = PartitionDescription(
            id: 0,
            leader: 1,
            leaderEpoch: 1,
            replicas: [1, 2],
            inSync: [1],
            offline: [2]
        )
        let topics = (0..<10_000).map {
            TopicDescription(name: "t\($0)", id: .zero, isInternal: false, partitions: [partition])
        }
        let broker = BrokerDescription(id: 1, address: Address(host: "h", port: 1))
        let overview = Overview(
            ClusterReport(
                cluster: ClusterDescription(controllerID: 1, brokers: [broker], topics: topics),
                moves: [],
                controllers: .failure(.closed),
                copiesMin: Dictionary(uniqueKeysWithValues: topics.map { ($0.name, 3) }),
                leavingBrokers: [],
                addresses: [2: Address(host: "h", port: 2)]
            )
        )
        #expect(
            overview.judgement.findings.count == 50 && overview.judgement.findingCount == 10_002
        )
        #expect(overview.judgement.findings[1].what.hasPrefix("Broker 2 (h:2) is away"))
        #expect(overview.brokers.map(\.isUp) == [true, false])
        #expect(overview.brokers.map(\.leaders) == [10_000, 0])
        #expect(overview.brokers.map(\.replicasBehind) == [0, 10_000])
    }

    /// Broker 1 with one topic, of whose partitions the first ones have a leader.
    private func cluster(partitions: Int32, led: Int32) -> ClusterDescription {
        let partitions = (0..<partitions).map {
            PartitionDescription(
                id: $0,
                leader: $0 < led ? 1 : -1,
                leaderEpoch: 1,
                replicas: [1, 2],
                inSync: $0 < led ? [1] : [],
                offline: []
            )
        }
        return ClusterDescription(
            controllerID: 1,
            brokers: [BrokerDescription(id: 1, address: Address(host: "h", port: 1))],
            topics: [
                TopicDescription(name: "t", id: .zero, isInternal: false, partitions: partitions)
            ]
        )
    }

    @Test func `a broker that the cluster hears is not given up`() {
        var cluster = cluster(partitions: 1, led: 0)
        cluster.unreachedBrokers = [2]
        let report = ClusterReport(of: cluster)
        let advice = Finding.all(report).map(\.advice).joined()
        #expect(!advice.contains("replace-broker") && !advice.contains("topic recover"))
        #expect(Overview(report).brokers[1].remarks == ["no answer here"])
    }

    @Test func `brokers with the same address need attention`() {
        var cluster = cluster(partitions: 1, led: 1)
        cluster.brokers[0].condition = BrokerCondition()
        cluster.brokers.append(cluster.brokers[0])
        cluster.brokers[1].id = 2
        let report = ClusterReport(of: cluster)
        #expect(report.verdict.contains("2 brokers need attention"))
        let said = Finding.all(report).map(\.what)
        #expect(said.contains("Broker 2: it advertises the same address as broker 1, h:1."))
    }

    @Test func `no repair is promised where no other copy is in sync`() {
        func advice(inSync: [Int32]) -> String? {
            var cluster = cluster(partitions: 1, led: inSync.isEmpty ? 0 : 1)
            cluster.topics[0].partitions[0].inSync = inSync
            cluster.brokers[0].condition = BrokerCondition(diskState: 0, damagedCopies: 1)
            let report = ClusterReport(of: cluster)
            return Finding.all(report).first { $0.what.contains("damaged data") }?.advice
        }
        #expect(advice(inSync: [])?.contains("damaged as a whole") == true)
        #expect(advice(inSync: [])?.contains("names a .state file, put that back") == true)
        #expect(advice(inSync: [1])?.contains("damaged as a whole") == false)
        #expect(advice(inSync: [1])?.contains("No other copy can repair") == true)
        #expect(advice(inSync: [1, 2])?.contains("Other copies repair") == true)
        #expect(advice(inSync: [1])?.contains("may be whole: delete nothing") == true)
        #expect(advice(inSync: [1])?.contains("keeps all that is still known") == true)
    }

    @Test func `no repair is promised while a partition has no leader`() {
        var cluster = cluster(partitions: 2, led: 1)
        cluster.brokers.append(BrokerDescription(id: 2, address: Address(host: "h", port: 2)))
        cluster.topics[0].partitions[0].inSync = [1, 2]
        cluster.brokers[0].condition = BrokerCondition(diskState: 0, damagedCopies: 1)
        let advice = Finding.all(ClusterReport(of: cluster)).map(\.advice).joined()
        #expect(advice.contains("Other copies may repair"))
        #expect(advice.contains("That needs a leader"))
        #expect(advice.contains("look again first"))
    }

    @Test func `no repair is promised to two damaged copies`() {
        var cluster = cluster(partitions: 1, led: 1)
        cluster.brokers.append(BrokerDescription(id: 2, address: Address(host: "h", port: 2)))
        cluster.topics[0].partitions[0].inSync = [1, 2]
        for place in 0...1 {
            cluster.brokers[place].condition = BrokerCondition(diskState: 0, damagedCopies: 1)
        }
        let advice = Finding.all(ClusterReport(of: cluster)).map(\.advice).joined()
        #expect(advice.contains("one at a time") && !advice.contains("by themselves"))
    }

    @Test func `new copies that wait for a broker are not said to catch up by themselves`() {
        var cluster = cluster(partitions: 1, led: 1)
        cluster.brokers.append(BrokerDescription(id: 2, address: Address(host: "h", port: 2)))
        cluster.topics[0].partitions[0].replicas = [1, 2, 3]
        cluster.topics[0].partitions[0].offline = [3]
        func finding(removing: [Int32]) -> Finding? {
            let move = ReassignmentDescription(
                partition: name,
                replicas: [1, 2, 3],
                adding: [],
                removing: removing
            )
            let report = ClusterReport(of: cluster, moves: [move])
            #expect(report.copies(of: cluster.topics[0]) == 3 - removing.count)
            return Finding.all(report).last
        }
        #expect(Finding.fewInSync(cluster.topics[0], needed: 2) != nil)
        let waiting = finding(removing: [])
        #expect(waiting?.what.contains("broker 2 are behind, or wait for broker 3") == true)
        #expect(waiting?.advice.contains("Bring back broker 3") == true)
        #expect(finding(removing: [3])?.advice.hasPrefix("They catch up") == true)
        #expect(finding(removing: [3])?.advice.contains("move that copy away and back") == true)
        cluster.brokers[1].condition = BrokerCondition(diskState: 2)
        #expect(finding(removing: [3])?.advice.contains("broker 2; then they catch up") == true)
    }

    @Test func `a controller that takes no part may run without its data`() {
        let silent = ControllerDescription(id: 2, isVoter: true, isActive: false, end: 0)
        let quorum = QuorumDescription(leader: 1, epoch: 1, committed: 9, controllers: [silent])
        let report = ClusterReport(
            cluster: ClusterDescription(controllerID: 1, brokers: [], topics: []),
            moves: [],
            controllers: .success(quorum),
            copiesMin: [:],
            leavingBrokers: [],
            addresses: [:]
        )
        let findings = Finding.all(report)
        #expect(findings.map(\.what) == ["Controller 2 is away, or runs without its data."])
    }

    @Test func `a cluster is not healthy while a leader has not missed a dead broker yet`() {
        var cluster = cluster(partitions: 1, led: 1)
        cluster.topics[0].partitions[0].inSync = [1, 2]
        #expect(ClusterReport(of: cluster).health.underReplicated == 0)
        var misled = ClusterReport(of: cluster)
        misled.unknownLeaders = [1: [PartitionName("t", 0)]]
        #expect(misled.verdict.contains("the clients of 1 broker do not find all leaders"))
        cluster.topics[0].partitions[0].offline = [2]
        let report = ClusterReport(of: cluster)
        #expect(report.verdict.hasPrefix("degraded: 1 topic, 1 partition, 1 under-replicated"))
        #expect(report.underReplicated.map(\.brokers) == [[2]])
    }

    @Test func `with one broker away and another one full a partition is not served`() {
        var cluster = cluster(partitions: 1, led: 1)
        var full = BrokerDescription(id: 2, address: Address(host: "h", port: 2))
        full.condition = BrokerCondition(diskState: 2)
        cluster.brokers.append(full)
        cluster.topics[0].partitions[0].replicas = [1, 2, 3]
        #expect(ClusterReport(of: cluster).health.isServing)
        cluster.topics[0].partitions[0].offline = [3]
        let report = ClusterReport(of: cluster)
        #expect(!report.health.isServing)
        let finding = Finding.all(report).first { $0.what.contains("not written: t: partition 0") }
        #expect(finding?.advice == "Make room on the disk of broker 2, and bring back broker 3.")
        // A copy that is only coming has no vote.
        cluster.topics[0].partitions[0].replicas = [1, 2, 3, 4]
        #expect(!cluster.lacksRoom(for: cluster.topics[0].partitions[0], coming: [3]))
    }

    @Test func `a full disk among several stops only the partitions that lie on it`() {
        var cluster = cluster(partitions: 2, led: 2)
        cluster.brokers[0].condition = BrokerCondition(diskState: 2)
        cluster.brokers[0].condition?.crowdedDirectories = ["/full"]
        cluster.brokers.append(BrokerDescription(id: 2, address: Address(host: "h", port: 2)))
        let directories = [("/roomy", 0), ("/full", 1)].map { (path: String, number: Int32) in
            let copies: [PartitionName: Int64] = [PartitionName("t", number): 9]
            return DirectoryDescription(broker: 1, path: path, isMissing: false, copies: copies)
        }
        var report = ClusterReport(of: cluster)
        report.noteFullDisks(among: [directories[0]])
        #expect(report.health.isServing)
        report.noteFullDisks(among: directories)
        #expect(!report.health.isServing && report.health.withoutRoom == 1)
        let finding = Finding.all(report).first { $0.what.contains("not written: t: partition 1") }
        #expect(finding?.advice == "Make room on the disk of broker 1.")
    }

    @Test func `the survey of a large cluster is kept for long only while nothing changes`() {
        var life = SurveyLife()
        let start = ContinuousClock.now
        let looks: [(second: Int, led: Int32)] = [
            (0, 3_000), (1, 9_000), (2, 10_000), (6, 10_000), (60, 10_000), (70, 9_999),
        ]
        let lives = looks.map { second, led in
            life.next(
                Survey(cluster(partitions: 10_000, led: led)),
                took: .zero,
                at: start + .seconds(second)
            )
        }
        #expect(lives == [1, 1, 1, 4, 10, 1].map { Duration.seconds($0) })
        let slow = Survey(cluster(partitions: 10_000, led: 5))
        #expect(life.next(slow, took: .seconds(2), at: start + .seconds(80)) == .seconds(8))
    }

    @Test func `the overview tells what moves, and a replica that is coming is not behind`() {
        let move = ReassignmentDescription(
            partition: name,
            replicas: [1, 2],
            adding: [2],
            removing: [1]
        )
        let overview = Overview(
            ClusterReport(of: cluster(partitions: 2, led: 2), moves: [move])
        )
        #expect(overview.moveCount == 1 && overview.moves.map(\.adding) == [[2]])
        #expect(overview.brokers.map(\.replicasGoing) == [1, 0])
        #expect(overview.brokers.map(\.replicasComing) == [0, 1])
        #expect(overview.brokers.map(\.replicasBehind) == [0, 1])
    }

    @Test func `dead letters that have no topic to go to are a finding, with what to do`() {
        let brokers = [Int32(1), 2].map { id in
            var broker = BrokerDescription(id: id, address: Address(host: "h", port: Int(id)))
            broker.condition = BrokerCondition()
            broker.condition?.waitingDeadLetters = [
                id == 1 ? WaitingDeadLetters(topic: "mail", deadLetterTopic: nil, count: 1) : nil,
                WaitingDeadLetters(topic: "jobs", deadLetterTopic: "dead", count: 2),
            ].compactMap { $0 }
            return broker
        }
        let report = ClusterReport(
            of: ClusterDescription(controllerID: 1, brokers: brokers, topics: [])
        )
        #expect(report.verdict.contains("2 brokers need attention"))
        let findings = Array(Finding.all(report).suffix(2))
        #expect(
            findings.map(\.what) == [
                "4 dead letters wait in jobs: its dead letter topic dead does not exist.",
                "1 dead letter waits in mail, which has no dead letter topic.",
            ]
        )
        #expect(findings[0].advice.hasPrefix("martlet topic create dead"))
        #expect(findings[1].advice.hasSuffix("alter mail --config martlet.dead.letter.topic=NAME"))
    }

    @Test func `a dead letter topic that is missing is a finding before letters wait`() {
        let topics = ["jobs", "mail", "there"].map {
            TopicDescription(name: $0, id: .zero, isInternal: false, partitions: [])
        }
        var report = ClusterReport(
            of: ClusterDescription(controllerID: 1, brokers: [], topics: topics)
        )
        report.deadLetterTopics = ["jobs": "-dead", "mail": "there", "deleted": "dead"]
        let findings = Finding.all(report)
        #expect(findings.dropFirst().map(\.advice) == ["martlet topic create -- -dead"])
        #expect(findings[0].advice.contains("recover-controllers"))
    }

    @Test func `a lost broker may be given up where three others are left`() {
        func advice(others: [Int32]) -> String {
            let partition = PartitionDescription(
                id: 0,
                leader: 1,
                leaderEpoch: 1,
                replicas: [1, 2, 4],
                inSync: [1, 2],
                offline: [4]
            )
            let cluster = ClusterDescription(
                controllerID: 1,
                brokers: others.map {
                    BrokerDescription(id: $0, address: Address(host: "h", port: 1))
                },
                topics: [
                    TopicDescription(
                        name: "t",
                        id: .zero,
                        isInternal: false,
                        partitions: [partition]
                    )
                ]
            )
            let report = ClusterReport(of: cluster)
            return Finding.all(report)[1].advice
        }
        #expect(advice(others: [1, 2]).hasSuffix("replace-broker 4"))
        #expect(advice(others: [1, 2, 3]).hasSuffix("decommission 4"))
    }

    @Test func `groups may be missing while a coordinator does not answer`() {
        func survey(_ leaders: [String: Int32]) -> Survey {
            let topics = leaders.map { name, leader in
                let partition = PartitionDescription(
                    id: 0,
                    leader: leader,
                    leaderEpoch: 1,
                    replicas: [1],
                    inSync: [1],
                    offline: []
                )
                return TopicDescription(
                    name: name,
                    id: .zero,
                    isInternal: false,
                    partitions: [partition]
                )
            }
            return Survey(ClusterDescription(controllerID: 1, brokers: [], topics: topics))
        }
        #expect(!survey(["__consumer_offsets": 1, "t": -1]).mayLackGroups(listedBy: [1]))
        #expect(survey(["__consumer_offsets": 2]).mayLackGroups(listedBy: [1]))
        #expect(survey(["__consumer_offsets": -1]).mayLackGroups(listedBy: [1]))
        #expect(survey(["t": -1]).mayLackGroups(listedBy: [1]))
        #expect(!survey(["t": 1]).mayLackGroups(listedBy: [1]))
    }

    @Test func `what daemons say of their troubles makes a cluster degraded`() {
        func report(_ condition: BrokerCondition, _ troubles: [DaemonTrouble]?) -> ClusterReport {
            var broker = BrokerDescription(id: 1, address: Address(host: "h", port: 1))
            broker.condition = condition
            let quorum = troubles.map {
                QuorumDescription(leader: 1, epoch: 1, committed: 1, controllers: [], troubles: $0)
            }
            return ClusterReport(
                cluster: ClusterDescription(controllerID: 1, brokers: [broker], topics: []),
                moves: [],
                controllers: quorum.map { .success($0) } ?? .failure(.closed),
                copiesMin: [:],
                leavingBrokers: [],
                addresses: [:]
            )
        }
        let trouble = DaemonTrouble(what: "it is full", advice: "Empty it.")
        var (full, cutOff) = (BrokerCondition(), BrokerCondition())
        (full.troubles, cutOff.lacksControllers) = ([trouble], true)
        #expect(report(BrokerCondition(), []).verdict.hasPrefix("healthy"))
        for (one, what) in [
            (report(BrokerCondition(), [trouble]), "It is full."),
            (report(full, []), "Broker 1: it is full."),
            (report(cutOff, []), "Broker 1: it hears no controller leader"),
            (report(cutOff, nil), "No controller leads"),
        ] {
            #expect(one.verdict.hasPrefix("degraded"))
            #expect(Finding.all(one).map { $0.what.hasPrefix(what) } == [true])
        }
        let advice = Finding.all(report(cutOff, [trouble])).last?.advice ?? ""
        #expect(advice.hasPrefix("Mend first what the controllers report"))
    }

    @Test func `a transactional id is quoted and cut in a finding`() throws {
        var cluster = cluster(partitions: 1, led: 1)
        let id = "a\nb" + String(repeating: "x", count: 30_000)
        cluster.brokers[0].condition = BrokerCondition()
        cluster.brokers[0].condition?.hangingTransactions = [
            HangingTransaction(partition: name, producerID: 7, offset: 0, transactionalID: id)
        ]
        let all = Finding.all(ClusterReport(of: cluster)).map(\.what)
        let what = try #require(all.first { $0.contains(#"transactional.id "a\nbx"#) })
        #expect(what.utf8.count < 500)
    }
}

extension ClusterReport {
    /// A report that knows nothing but a cluster and its moves.
    init(of cluster: ClusterDescription, moves: [ReassignmentDescription] = []) {
        self.init(
            cluster: cluster,
            moves: moves,
            controllers: .failure(.closed),
            copiesMin: [:],
            leavingBrokers: [],
            addresses: [:]
        )
    }
}
