import KafkaProtocol
import Model
import NIOCore
import TestBuild
import Testing

@testable import BrokerServer

/// A consumer as the simulation plays it.
private final class SimulatedConsumer {
    enum Kind: CaseIterable { case modern, `static`, eager, cooperative }

    let kind: Kind
    let instance: String?
    var memberID: String
    var epoch: Int32 = 0
    var topics = ["t", "u"]
    /// What it reads, and what it was told last that it may read.
    var (owned, told) = (Set<GroupPartition>(), Set<GroupPartition>())
    /// What its last heartbeat has said of `owned`; nil if the next one has to say everything.
    var reported: Set<GroupPartition>?
    var isWaiting = false
    var mustJoin = true
    /// The answer to its JoinGroup, until it has sent SyncGroup.
    var joined: JoinAnswer?

    var isClassic: Bool { kind == .eager || kind == .cooperative }

    init(_ kind: Kind, number: Int) {
        self.kind = kind
        instance = kind == .static ? "instance-\(number % 2)" : nil
        memberID = kind == .eager || kind == .cooperative ? "" : "member-\(number)"
    }

    func loseEverything() { (owned, told, reported, epoch, mustJoin) = ([], [], nil, 0, true) }
}

/// Consumers of all kinds in one group, with everything that can go wrong around them.
private final class GroupSimulation {
    let driver = ModernGroupDriver(partitions: 6) { $0.assignmentInterval = .milliseconds(500) }
    var random: Drawn
    var consumers: [SimulatedConsumer] = []
    var isCalm = false
    var (upgrades, downgrades) = (0, 0)
    private var started = 0

    init(seed: UInt64) {
        // The numbers of two seeds that follow each other would be the same, one step apart.
        random = Drawn(seed: seed)
        driver.world.topics.set("u", partitions: 3)
        driver.log.commitsAtOnce = false
    }

    private func chance(_ percent: Int) -> Bool {
        Int.random(in: 0..<100, using: &random) < percent
    }

    func step() {
        let (wasModern, wasClassic) = (driver.group?.members.isEmpty == false, classicMembers > 0)
        switch Int.random(in: 0..<100, using: &random) {
        case 0..<60: if let one = consumers.randomElement(using: &random) { act(one) }
        case 60..<80: driver.log.commit()
        case 80..<94: driver.wait(milliseconds: UInt64.random(in: 0..<700, using: &random))
        default: if !isCalm { disturb() }
        }
        if wasClassic, driver.group != nil { upgrades += 1 }
        if wasModern, classicMembers > 0 { downgrades += 1 }
        // Who was thrown out notices by its own clock that it must stop.
        for one in consumers where !isMember(one) { (one.owned, one.told) = ([], []) }
    }

    private var classicMembers: Int { driver.table.groups["g"]?.members.count ?? 0 }

    private func isMember(_ one: SimulatedConsumer) -> Bool {
        driver.group?.members[one.memberID] != nil
            || driver.table.groups["g"]?.index(of: one.memberID) != nil
    }

    private func disturb() {
        driver.log.refuses = false
        let place = consumers.indices.randomElement(using: &random)
        switch Int.random(in: 0..<14, using: &random) {
        case 0..<5 where consumers.count < 4:
            started += 1
            let kind = SimulatedConsumer.Kind.allCases.randomElement(using: &random) ?? .modern
            consumers.append(SimulatedConsumer(kind, number: started))
        case 5..<9: if let place { stop(consumers.remove(at: place), isClean: chance(90)) }
        case 9: driver.failOver()
        case 10: driver.log.refuses = true
        case 11:
            let count = driver.topics.groupTopic(named: "t")?.partitionCount ?? 0
            driver.world.topics.set("t", partitions: count + 1)
        case 12:
            guard let place, !consumers[place].isWaiting, consumers[place].joined == nil else {
                break
            }
            consumers[place].topics = chance(50) ? ["t"] : ["t", "u"]
            (consumers[place].reported, consumers[place].mustJoin) = (nil, true)
        default: break
        }
    }

    private func stop(_ one: SimulatedConsumer, isClean: Bool) {
        guard isClean else { return }
        if one.isClassic {
            _ = driver.table.leave("g", [LeavingMember(memberID: one.memberID, instanceID: nil)])
        } else {
            let epoch = one.instance == nil ? MemberHeartbeat.leaving : MemberHeartbeat.away
            driver.send(
                MemberHeartbeat(memberID: one.memberID, epoch: epoch, instanceID: one.instance)
            )
        }
    }

    private var isLost: Bool { !isCalm && chance(5) }

    private func act(_ one: SimulatedConsumer) {
        // Giving partitions up takes its time.
        if chance(50) { one.owned.formIntersection(one.told) }
        guard !one.isWaiting else { return }
        if !one.isClassic { return heartbeat(one) }
        if let joined = one.joined { return sync(one, joined) }
        if one.mustJoin { return join(one) }
        take(
            driver.table.heartbeat(
                "g",
                memberID: one.memberID,
                instanceID: nil,
                generation: one.epoch
            ),
            one
        )
    }

    private func heartbeat(_ one: SimulatedConsumer) {
        var beat = MemberHeartbeat(
            memberID: one.memberID,
            epoch: one.epoch,
            instanceID: one.instance
        )
        if one.reported == nil {
            (beat.topics, beat.rebalanceTimeoutMilliseconds) = (one.topics, 30_000)
            beat.assignor = one.kind == .static ? .range : nil
        }
        if one.reported != one.owned { beat.owned = one.owned }
        (one.reported, one.isWaiting) = (one.owned, true)
        driver.table.heartbeat("g", .consumer, beat) { [unowned self] result in
            one.isWaiting = false
            switch result {
            case _ where isLost: one.reported = nil
            case .failure(let refusal) where refusal.error.isRetriable: one.reported = nil
            case .failure: one.loseEverything()
            case .success(let answer):
                one.epoch = answer.epoch
                one.told = answer.assignment ?? one.told
                one.owned.formUnion(one.told)
            }
        }
    }

    private func take(_ error: KafkaError?, _ one: SimulatedConsumer) {
        if error == .rebalanceInProgress { one.mustJoin = true }
        if error == .illegalGeneration || error == .unknownMemberID { one.loseEverything() }
        if error == .unknownMemberID { one.memberID = "" }
    }

    private func join(_ one: SimulatedConsumer) {
        if one.kind == .eager { one.owned = [] }
        var request = driver.joinRequest(one.memberID, topics: one.topics, owned: one.owned)
        request.mustReturnWithID = true
        one.isWaiting = true
        driver.table.join("g", request) { [unowned self] answer in
            one.isWaiting = false
            guard !isLost else { return }
            one.memberID = answer.memberID
            take(answer.error, one)
            if answer.error == nil { one.joined = answer }
        }
    }

    private func sync(_ one: SimulatedConsumer, _ joined: JoinAnswer) {
        (one.joined, one.epoch, one.isWaiting) = (nil, joined.generation, true)
        let request = SyncRequest(
            memberID: one.memberID,
            generation: joined.generation,
            assignments: assignments(for: joined.members)
        )
        driver.table.sync("g", request) { [unowned self] answer in
            one.isWaiting = false
            take(answer.error, one)
            guard answer.error == nil, !isLost else { return }
            one.told = driver.topics.partitions(inAssignment: answer.assignment)
            one.mustJoin = !one.owned.isSubset(of: one.told)
            one.owned.formUnion(one.told)
        }
    }

    /// What the leader of a classic group gives out: in turn, but nothing that another one reads.
    private func assignments(for members: [JoinedMember]) -> [(
        memberID: String, assignment: [UInt8]
    )] {
        let wishes = members.map { member -> ConsumerProtocolSubscription in
            OffsetsRecordCodec.message(member.metadata) ?? ConsumerProtocolSubscription()
        }
        let owned = wishes.map { wish in
            Set(wish.ownedPartitions.flatMap { driver.topics.partitions($0.topic, $0.partitions) })
        }
        var shares = members.map { _ in Set<GroupPartition>() }
        for topic in driver.topics.all {
            let readers = wishes.indices.filter { wishes[$0].topics.contains(topic.name) }
            for partition in driver.topics.partitions(topic.name) where !readers.isEmpty {
                let next = readers[Int(partition.partition) % readers.count]
                let isHeld = owned.indices.contains { $0 != next && owned[$0].contains(partition) }
                if !isHeld { shares[next].insert(partition) }
            }
        }
        return zip(members, shares).map { ($0.memberID, driver.topics.assignment($1)) }
    }

    /// What is wrong at this moment; nil if nothing is.
    var violation: String? {
        let read = consumers.flatMap(\.owned)
        if Set(read).count < read.count { return "a partition has two readers" }
        guard let group = driver.group else { return nil }
        let held = group.members.values.flatMap {
            Array($0.assignment.assigned.keys) + $0.assignment.revoking.keys
        }
        if Set(held).count < held.count { return "two members hold a partition" }
        guard driver.table.modernWrites["g"] == nil else { return nil }
        let stored = driver.table.store.groups["g"]?.modern
        let isStored =
            stored?.epoch == group.epoch && stored?.stamp == group.stamp
            && stored?.subscriptions == group.members.mapValues(\.subscription)
            && stored?.targets == group.members.mapValues(\.target)
            && stored?.assignments == group.members.mapValues(\.assignment)
        return isStored ? nil : "the records say something else than the live group"
    }

    /// Whether all partitions of the topics that are subscribed to are read.
    var isAllRead: Bool {
        let wanted = Set(consumers.flatMap(\.topics).flatMap { driver.topics.partitions($0) })
        return Set(consumers.flatMap(\.owned)) == wanted
    }

    /// Ends all faults.
    func calmDown() {
        (isCalm, driver.log.refuses) = (true, false)
        // A second process with the same instance id is refused for ever.
        var instances: Set<String> = []
        consumers.sort { isMember($0) && !isMember($1) }
        consumers.removeAll { one in one.instance.map { !instances.insert($0).inserted } ?? false }
        // The leader of a classic group sees for itself that a topic has grown.
        for one in consumers { one.mustJoin = true }
    }
}

@Suite struct ModernGroupSimulationTests {
    @Test func `no partition has two readers, and each has one in the end`() throws {
        let seeds: UInt64 = TestSize.pick(quick: 5, usual: 25, all: 600)
        var (upgrades, downgrades) = (0, 0)
        for seed in 0..<seeds {
            let simulation = GroupSimulation(seed: seed)
            for step in 0..<5_000 {
                if step == 1_200 { simulation.calmDown() }
                simulation.step()
                try #require(simulation.violation == nil, "seed \(seed), step \(step)")
                if step > 1_300, simulation.isAllRead { break }
            }
            #expect(simulation.isAllRead, "seed \(seed)")
            upgrades += simulation.upgrades
            downgrades += simulation.downgrades
        }
        print("\(seeds) schedules with \(upgrades) upgrades and \(downgrades) downgrades")
        #expect(upgrades > 0 && downgrades > 0)
    }
}
