import KafkaProtocol
import Model
import NIOCore
import Testing

@testable import BrokerServer

@Suite struct ResponseOrderTests {
    private func answer(_ number: Int) -> KafkaAnswer { .produce(number, bytes: 0) }

    private func number(_ answer: KafkaAnswer) -> Int {
        if case .produce(let number, _) = answer { number } else { -1 }
    }

    @Test func `answers leave in the order of their requests`() {
        var order = ResponseOrder()
        let first = order.open()
        let second = order.open()
        let third = order.open()
        order.fill(third, answer(3))
        order.fill(second, answer(2))
        #expect(order.release().map(number) == nil)
        order.fill(first, answer(1))
        #expect(order.release().map(number) == 1)
        #expect(order.release().map(number) == 2)
        #expect(order.release().map(number) == 3)
        #expect(order.count == 0)
    }

    @Test func `a request that is owed no answer holds nothing up`() {
        var order = ResponseOrder()
        let first = order.open()
        let second = order.open()
        order.fill(second, answer(2))
        order.fill(first, nil)
        #expect(order.release().map(number) == 2)
        #expect(order.release().map(number) == nil)
        let next = order.open()
        order.fill(next, answer(3))
        #expect(order.release().map(number) == 3)
    }

    @Test func `many slots are given back after the last answer, and numbers go on`() {
        var order = ResponseOrder()
        let slots = (0..<2_000).map { _ in order.open() }
        for slot in slots.dropLast() { order.fill(slot, nil) }
        #expect(order.release().map(number) == nil)
        #expect(order.isLarge && order.count == 1)
        order.fill(slots[1_999], answer(1))
        #expect(order.release().map(number) == 1)
        #expect(order.release().map(number) == nil)
        #expect(!order.isLarge)
        let next = order.open()
        #expect(next == 2_000)
    }

    @Test func `all answers that are ready can be taken out at once`() {
        var order = ResponseOrder()
        let slots = (0..<4).map { _ in order.open() }
        order.fill(slots[1], answer(2))
        order.fill(slots[2], nil)
        order.fill(slots[3], answer(4))
        var removed: [Int] = []
        order.removeAll { removed.append(number($0)) }
        #expect(removed == [2, 4])
        #expect(order.count == 0)
    }
}

@Suite struct ConnectionLimitsTests {
    @Test func `a full queue of connections is accepted in a few turns`() async throws {
        let broker = try await TestBroker.start()
        let queued = try await broker.listener.getOption(.backlog).get()
        let eachTurn = try await broker.listener.getOption(.maxMessagesPerRead).get()
        #expect(Int(queued) / Int(eachTurn) <= 16)
        try await broker.stop()
    }

    @Test func `strangers from a few addresses leave places for others`() {
        var limits = ConnectionLimits(totalMax: 10_000, perAddressMax: 2_000)
        for address in 0..<100 {
            while limits.admit("\(address)", isStranger: true) == nil {}
        }
        #expect(limits.admit("admin", isStranger: true) == nil)
        #expect(limits.admit("99", isStranger: true) == .strangers(count: 8))
        limits.forgetStranger(from: "99")
        #expect(limits.admit("99", isStranger: true) == nil)
    }

    @Test func `connections are limited in total and for each address`() {
        var limits = ConnectionLimits(totalMax: 3, perAddressMax: 2)
        #expect(limits.admit("a") == nil)
        #expect(limits.admit("a") == nil)
        #expect(limits.admit("a") == .perAddress(limit: 2))
        #expect(limits.admit("b") == nil)
        #expect(limits.admit("c") == .total(limit: 3))
        limits.leave("a")
        #expect(limits.admit("c") == nil)
        #expect(limits.total == 3)
    }

    @Test func `the last half of the descriptors is not for clients`() throws {
        var limits = ConnectionLimits(totalMax: 100, perAddressMax: 100, descriptorLimit: 64)
        #expect(limits.admit("a", descriptor: 31) == nil)
        let admitted = limits.admit("a", descriptor: 32)
        let refusal = try #require(admitted)
        #expect(refusal == .descriptors(limit: 64, kept: 32))
        #expect("\(refusal)".contains("may have 64 files open (LimitNOFILE= of the unit)"))
        #expect(limits.total == 1)
        limits.leave("a")
        #expect(limits.admit("a", descriptor: 12) == nil)
    }

    @Test func `clients get only their share, however many descriptors are free`() {
        var limits = ConnectionLimits(
            totalMax: 999,
            perAddressMax: 999,
            descriptorLimit: 1024,
            socketsMax: 80
        )
        for _ in 0..<70 { #expect(limits.admit("a") == nil) }
        #expect(limits.admit("b") == .descriptors(limit: 1024, kept: 954))
        limits.leave("a")
        #expect(limits.admit("b") == nil)
    }

    @Test func `of many descriptors four thousand are kept`() {
        var limits = ConnectionLimits(totalMax: 9, perAddressMax: 9, descriptorLimit: 524_288)
        #expect(limits.admit("a", descriptor: 520_191) == nil)
        #expect(
            limits.admit("a", descriptor: 520_192) == .descriptors(limit: 524_288, kept: 4096)
        )
    }
}

@Suite struct ApiVersionsNameTests {
    @Test(arguments: ["librdkafka", "kafka-python", "a", "2.0.2", "apache-kafka-java", "x.y-z9"])
    func `names of clients are accepted`(name: String) {
        #expect(ApiVersionsHandler.isName(name))
    }

    @Test(arguments: ["", "-a", "a-", ".5", "a b", "ä", "a_b", "a\n"])
    func `other texts are not`(name: String) {
        #expect(!ApiVersionsHandler.isName(name))
    }
}

@Suite struct KafkaRequestTableTests {
    @Test func `every advertised API has a handler, and only those`() {
        let handled = KafkaRequests.all.map(\.api)
        #expect(Set(handled) == Set(ApiKey.allCases))
        #expect(handled.count == Set(handled).count)
        for entry in KafkaRequests.all {
            #expect(KafkaRequests.entry(of: entry.api)?.api == entry.api)
            #expect(entry.advertised.upperBound == entry.served.upperBound)
        }
    }

    @Test func `produce is advertised from version 0 and served from 3`() throws {
        let produce = try #require(KafkaRequests.entry(of: .produce))
        #expect(produce.advertised.lowerBound == 0)
        #expect(produce.served.lowerBound == 3)
    }
}
