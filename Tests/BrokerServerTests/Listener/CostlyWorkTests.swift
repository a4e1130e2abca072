import KafkaProtocol
import NIOCore
import NIOEmbedded
import Testing

@testable import BrokerServer

/// Short requests that cost much.
@Suite struct CostlyWorkTests {
    @Test func `addresses take turns, and what is too much or too late is refused`() {
        let loop = EmbeddedEventLoop()
        let turns = WorkTurns(eventLoop: loop, underWayMax: 1, waitingPerAddressMax: 3)
        var (begun, refused, ends): ([Int], [Int], [() -> Void]) = ([], [], [])
        for (number, address) in ["a", "a", "a", "a", "a", "b"].enumerated() {
            turns.run(for: address) { done in
                begun.append(number)
                ends.append(done)
            } refused: {
                refused.append(number)
            }
        }
        #expect(begun == [0] && refused == [4])
        for place in 0..<2 {
            let end = ends[place]
            end()
        }
        #expect(begun == [0, 1, 5])
        loop.advanceTime(by: WorkTurns.waitMax)
        let end = ends[2]
        end()
        #expect(begun == [0, 1, 5] && refused == [4, 2, 3])
    }

    @Test func `one address leaves places for others`() {
        let loop = EmbeddedEventLoop()
        let turns = WorkTurns(eventLoop: loop, underWayMax: 3, underWayPerAddressMax: 2)
        var (begun, ends): ([Int], [() -> Void]) = ([], [])
        for (number, address) in ["a", "a", "a", "b", "c"].enumerated() {
            turns.run(for: address) { done in
                begun.append(number)
                ends.append(done)
            } refused: {
            }
        }
        #expect(begun == [0, 1, 3])
        for place in [2, 0] {
            let end = ends[place]
            end()
        }
        #expect(begun == [0, 1, 3, 4, 2])
    }

    @Test func `groups are described a few at a time`() throws {
        let manual = try ManualBroker()
        var ends: [() -> Void] = []
        for _ in 0..<4 {
            manual.broker.longRequests.turns.run(for: "other", { ends.append($0) }, refused: {})
        }
        let clients = try (0..<3).map { _ in try manual.connect() }
        let frame = TestClient.frame(.describeGroups, 5, DescribeGroupsRequest())
        for client in clients { manual.receive(frame, on: client) }
        #expect(manual.broker.longRequests.turns.waitingCount == 3)
        clients[0].pipeline.syncOperations.fireChannelInactive()
        let end = ends[0]
        end()
        manual.settle()
        let areAnswered = try clients.map { try manual.answers(on: $0).readableBytes > 0 }
        #expect(areAnswered == [false, true, true])
        #expect(manual.broker.memory.held == 0)
    }

    @Test func `searches by time wait for their turns, and other offsets do not`() throws {
        let manual = try ManualBroker()
        manual.createTopic("t")
        var ends: [() -> Void] = []
        for _ in 0..<4 {
            manual.broker.shard.searches.run(for: "other", { ends.append($0) }, refused: {})
        }
        func ask(_ timestamp: Int64) throws -> EmbeddedChannel {
            var request = ListOffsetsRequest()
            request.topics = [.init()]
            request.topics[0].name = "t"
            request.topics[0].partitions = [.init()]
            request.topics[0].partitions[0].timestamp = timestamp
            let client = try manual.connect()
            manual.receive(TestClient.frame(.listOffsets, 7, request), on: client)
            manual.settle()
            return client
        }
        let clients = try [-1, -3, 1_000].map(ask)
        let areAnswered = try clients.map { try manual.answers(on: $0).readableBytes > 0 }
        #expect(areAnswered == [true, false, false])
        let end = ends[0]
        end()
        manual.settle()
        for client in clients[1...] { #expect(try manual.answers(on: client).readableBytes > 0) }
    }
}
