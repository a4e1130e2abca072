import Metadata
import NIOCore
import Testing

@testable import BrokerServer

@Suite struct ProducerIDsTests {
    @Test func `ids come from blocks and never twice`() {
        var blocks = [Int64(0)..<2, 10..<12]
        let ids = ProducerIDs { completion in
            completion(blocks.isEmpty ? nil : blocks.removeFirst())
        }
        var given: [Int64?] = []
        for _ in 0..<5 { ids.next { given.append($0) } }
        #expect(given == [0, 1, 10, 11, nil])
    }

    @Test func `spare ids are fetched early, and stay if that fails`() throws {
        var answers: [(Range<Int64>?) -> Void] = []
        let ids = ProducerIDs { answers.append($0) }
        func look(second: Int64) {
            ids.keep(atLeast: 3, at: NIODeadline.uptimeNanoseconds(0) + .seconds(second))
        }
        var given: [Int64?] = []
        look(second: 0)
        answers.popLast()?(0..<3)
        look(second: 20)
        #expect(answers.isEmpty, "there are enough")
        ids.next { given.append($0) }
        look(second: 21)
        try #require(answers.count == 1)
        answers.popLast()?(nil)
        look(second: 22)
        #expect(answers.isEmpty, "the controllers have just refused")
        ids.next { given.append($0) }
        look(second: 31)
        answers.popLast()?(10..<13)
        ids.next { given.append($0) }
        #expect(given == [0, 1, 10])
    }

    @Test func `no ids are taken from older controllers`() {
        var blocks: [Range<Int64>] = [8..<10, 10..<12, 20..<22]
        let ids = ProducerIDs { completion in
            completion(blocks.isEmpty ? nil : blocks.removeFirst())
        }
        ids.reservedEnd = { 10 }
        var given: [Int64?] = []
        for _ in 0..<2 { ids.next { given.append($0) } }
        ids.controllersAreOlder = true
        for _ in 0..<2 { ids.next { given.append($0) } }
        ids.controllersAreOlder = false
        ids.next { given.append($0) }
        #expect(given == [nil, 10, 11, nil, 20])
    }

    @Test func `a broker reserves ids before the first producer comes`() async throws {
        let broker = try await TestBroker.start { $0.spareProducerIDs = 1 }
        try await broker.reference.run { $0.controllersAnswered(areOlder: false) }
        try await eventually {
            try await broker.reference.run { $0.played.cluster.nextProducerID > 0 }
        }
        try await broker.stop()
    }

    @Test func `requests that wait for a block share it in their order`() {
        var answers: [(Range<Int64>?) -> Void] = []
        let ids = ProducerIDs { answers.append($0) }
        var given: [Int64?] = []
        for _ in 0..<3 { ids.next { given.append($0) } }
        #expect(answers.count == 1)
        answers[0](5..<7)
        #expect(given == [5, 6])
        // One is still waiting: the next block is asked for.
        #expect(answers.count == 2)
        answers[1](nil)
        #expect(given == [5, 6, nil])
    }
}
