import Model
import NIOCore
import Testing

@testable import BrokerServer

@Suite("What a consumer group refuses")
struct ClassicGroupRefusalTests {
    @Test(arguments: [TimeAmount.seconds(5), .minutes(31)])
    func `a session timeout out of bounds is refused`(session: TimeAmount) {
        var driver = ClassicGroupDriver()
        let ticket = driver.join(driver.request(session: session))
        #expect(driver.joins[ticket]?.error == .invalidSessionTimeout)
    }

    @Test(arguments: [(255, KafkaError.memberIDRequired), (256, .invalidRequest)])
    func `a long protocol type is refused`(length: Int, error: KafkaError) {
        var driver = ClassicGroupDriver()
        let ticket = driver.join(driver.request(type: String(repeating: "p", count: length)))
        #expect(driver.joins[ticket]?.error == error)
    }

    @Test func `a member with no protocol in common is refused`() {
        var (driver, _, _) = ClassicGroupDriver.twoStable()
        let other = driver.join(driver.request(protocols: [("sticky", "topics")]))
        #expect(driver.joins[other]?.error == .inconsistentGroupProtocol)
        let type = driver.join(driver.request(type: "connect"))
        #expect(driver.joins[type]?.error == .inconsistentGroupProtocol)
        let none = driver.join(driver.request(protocols: []))
        #expect(driver.joins[none]?.error == .inconsistentGroupProtocol)
    }

    @Test(arguments: [("sticky", KafkaError.memberIDRequired), ("odd", .inconsistentGroupProtocol)])
    func `a new coordinator asks the members what they offer`(name: String, error: KafkaError) {
        var (driver, leader, follower) = ClassicGroupDriver.twoStable()
        let stored = driver.group.image
        driver.group = ClassicGroup(id: "g", image: stored, settings: .quick, now: driver.now)
        let request = driver.request(protocols: [(name, "")])
        // One member that lacks a protocol is enough to know; that all have it takes both.
        for id in name == "odd" ? [leader] : [leader, follower] {
            let early = driver.join(request)
            #expect(driver.joins[early]?.error == .coordinatorLoadInProgress)
            #expect(driver.group.state == .preparingRebalance)
            driver.join(driver.request(id, protocols: [("range", ""), ("sticky", "")]))
        }
        let late = driver.join(request)
        #expect(driver.joins[late]?.error == error)
    }

    @Test func `the protocol that most members prefer among the common ones is chosen`() {
        var driver = ClassicGroupDriver()
        let first = driver.joinNew(protocols: [("range", "a"), ("sticky", "b")])
        driver.sync(first.id, [first.id: ""])
        let second = driver.joinNew(protocols: [("sticky", "c"), ("range", "d")])
        let third = driver.joinNew(protocols: [("odd", ""), ("sticky", "e"), ("range", "f")])
        driver.join(driver.request(first.id, protocols: [("range", "a"), ("sticky", "b")]))
        #expect(driver.joins[second.ticket]?.protocolName == "sticky")
        #expect(driver.joins[third.ticket]?.protocolName == "sticky")
        #expect(driver.group.members.map { $0.metadata(for: "sticky") }.count == 3)
    }

    @Test func `a full group refuses newcomers and keeps its members`() {
        var settings = ConsumerGroupSettings.quick
        settings.membersMax = 1
        var driver = ClassicGroupDriver(settings)
        let first = driver.joinNew()
        let ticket = driver.join(driver.request())
        #expect(driver.joins[ticket]?.error == .groupMaxSizeReached)
        driver.sync(first.id, [first.id: "all"])
        driver.join(driver.request(first.id))
        #expect(driver.group.generation == 2)
    }

    @Test func `a group keeps its members when the limit is lowered`() {
        var (driver, leader, follower) = ClassicGroupDriver.twoStable()
        var settings = ConsumerGroupSettings.quick
        settings.membersMax = 1
        let stored = driver.group.image
        driver.group = ClassicGroup(id: "g", image: stored, settings: settings, now: driver.now)
        let first = driver.join(driver.request(leader))
        driver.join(driver.request(follower))
        #expect(driver.joins[first]?.members.count == 2)
        let newcomer = driver.join(driver.request())
        #expect(driver.joins[newcomer]?.error == .groupMaxSizeReached)
    }

    @Test(arguments: [false, true])
    func `a rebalance does not wait for a client that has found no room`(isLast: Bool) {
        var settings = ConsumerGroupSettings.quick
        settings.membersMax = 2
        var driver = ClassicGroupDriver(settings)
        let first = driver.joinNew()
        driver.sync(first.id, [first.id: "all"])
        let asked = driver.join(driver.request())
        let id = driver.joins[asked]?.memberID ?? ""
        let second = driver.joinNew()
        if isLast { driver.join(driver.request(first.id)) }
        let refused = driver.join(driver.request(id))
        #expect(driver.joins[refused]?.error == .groupMaxSizeReached)
        if !isLast { driver.join(driver.request(first.id)) }
        #expect(driver.joins[second.ticket]?.generation == 2)
    }

    @Test func `a group's bytes are bounded`() {
        var settings = ConsumerGroupSettings.quick
        settings.groupBytesMax = 1_000
        var driver = ClassicGroupDriver(settings)
        let big = String(repeating: "x", count: 1_001)
        let ticket = driver.join(driver.request(protocols: [("range", big)]))
        #expect(driver.joins[ticket]?.error == .groupMaxSizeReached)
        let first = driver.joinNew()
        let sync = driver.sync(first.id, [first.id: big])
        #expect(driver.syncs[sync]?.error == .unknownServerError)
        #expect(driver.stores.isEmpty)
        #expect(driver.tooLarge == [0, 1])
    }

    /// The Java client offers two protocols by default, each with all names of its topics.
    @Test func `only the largest protocol of a member counts against a group's bytes`() {
        var settings = ConsumerGroupSettings.quick
        settings.groupBytesMax = 1_000
        var driver = ClassicGroupDriver(settings)
        let topics = String(repeating: "x", count: 400)
        let both = [("range", topics), ("cooperative-sticky", topics)]
        let first = driver.joinNew(protocols: both)
        let sync = driver.sync(first.id, [first.id: topics])
        #expect(driver.syncs[sync]?.assignment.count == 400)
        let small = String(topics.prefix(80))
        // `joinNew` expects that the group has room for it.
        _ = driver.joinNew(protocols: [("range", small), ("cooperative-sticky", small)])
        #expect(driver.group.members.count == 2)
        let late = driver.join(driver.request(protocols: [("range", ""), ("other", topics)]))
        #expect(driver.joins[late]?.error == .groupMaxSizeReached)
    }

    @Test func `a request of another generation is refused`() {
        var (driver, leader, _) = ClassicGroupDriver.twoStable()
        #expect(driver.heartbeat(leader, generation: 1) == .illegalGeneration)
        let ticket = driver.sync(leader, generation: 1)
        #expect(driver.syncs[ticket]?.error == .illegalGeneration)
        #expect(driver.commit(leader, generation: 1) == .illegalGeneration)
        #expect(driver.commit(leader, generation: 2) == nil)
    }

    @Test func `a stranger is refused`() {
        var (driver, _, _) = ClassicGroupDriver.twoStable()
        #expect(driver.heartbeat("nobody") == .unknownMemberID)
        #expect(driver.leave("nobody") == .unknownMemberID)
        #expect(driver.commit("nobody", generation: 2) == .unknownMemberID)
        let join = driver.join(driver.request("nobody"))
        #expect(driver.joins[join]?.error == .unknownMemberID)
        let sync = driver.sync("nobody")
        #expect(driver.syncs[sync]?.error == .unknownMemberID)
    }

    @Test func `a sync with another protocol than the group's is refused`() {
        var (driver, leader, _) = ClassicGroupDriver.twoStable()
        let request = SyncRequest(
            memberID: leader,
            instanceID: nil,
            generation: 2,
            protocolType: "consumer",
            protocolName: "sticky",
            assignments: []
        )
        let ticket = WaitingRequestID(rawValue: 1_000)
        driver.perform(driver.group.sync(request, ticket: ticket, now: driver.now))
        #expect(driver.syncs[ticket]?.error == .inconsistentGroupProtocol)
    }

    @Test func `an empty group takes commits without a member, and a group in use does not`() {
        var driver = ClassicGroupDriver()
        #expect(driver.commit("", generation: -1) == nil)
        let (busy, _, _) = ClassicGroupDriver.twoStable()
        driver = busy
        #expect(driver.commit("", generation: -1) == .unknownMemberID)
    }

    @Test func `commits wait for the end of a rebalance once the members are gathered`() {
        var driver = ClassicGroupDriver()
        let first = driver.joinNew()
        #expect(driver.group.state == .completingRebalance)
        #expect(driver.commit(first.id, generation: 1) == .rebalanceInProgress)
        driver.sync(first.id, [first.id: "all"])
        _ = driver.joinNew()
        #expect(driver.group.state == .preparingRebalance)
        #expect(driver.commit(first.id, generation: 1) == nil)
    }

    @Test func `an ended group answers everybody who waits`() {
        var driver = ClassicGroupDriver()
        let first = driver.joinNew()
        driver.sync(first.id, [first.id: "all"])
        let second = driver.joinNew()
        driver.perform(driver.group.die(.notCoordinator))
        #expect(driver.joins[second.ticket]?.error == .notCoordinator)
        #expect(driver.heartbeat(first.id) == .coordinatorNotAvailable)
        #expect(driver.leave(first.id) == .coordinatorNotAvailable)
    }

    @Test func `giving back an unused id disturbs nobody`() {
        var (driver, _, _) = ClassicGroupDriver.twoStable()
        let ticket = driver.join(driver.request())
        let id = driver.joins[ticket]?.memberID ?? ""
        #expect(driver.leave(id) == nil)
        #expect(driver.group.state == .stable)
    }
}
