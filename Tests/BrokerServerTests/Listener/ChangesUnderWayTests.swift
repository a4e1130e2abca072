import KafkaProtocol
import NIOCore
import Testing

@testable import BrokerServer

@Suite struct ChangesUnderWayTests {
    private func waits(_ later: ApiKey, behind earlier: ApiKey) -> Bool {
        var changes = ChangesUnderWay()
        changes.begin(earlier, slot: 0, ByteBuffer(integer: earlier.rawValue))
        let frame = ByteBuffer(integer: later.rawValue)
        let waits = changes.holdBack(frame)
        changes.end(earlier, slot: 0)
        #expect(!changes.holdBack(frame))
        return waits
    }

    /// A request that changes the settings of one resource, without its size.
    private func change(_ api: ApiKey, _ name: String, type: Int8 = 2) -> ByteBuffer {
        var frame: ByteBuffer
        if api == .alterConfigs {
            var request = AlterConfigsRequest()
            request.resources = [.init()]
            request.resources[0].resourceType = type
            request.resources[0].resourceName = name
            frame = TestClient.frame(api, 1, request)
        } else {
            var request = IncrementalAlterConfigsRequest()
            request.resources = [.init()]
            request.resources[0].resourceType = type
            request.resources[0].resourceName = name
            frame = TestClient.frame(api, 1, request)
        }
        frame.moveReaderIndex(forwardBy: 4)
        return frame
    }

    @Test(arguments: [ApiKey.alterConfigs, .incrementalAlterConfigs])
    func `only the settings of different topics change side by side`(api: ApiKey) {
        var changes = ChangesUnderWay()
        let (a, b, brokers) = (change(api, "a"), change(api, "b"), change(api, "", type: 4))
        changes.begin(api, slot: 0, a)
        #expect([a, b, brokers].map(changes.holdBack) == [true, false, true])
        #expect(changes.holdBack(ByteBuffer(integer: ApiKey.describeConfigs.rawValue)))
        changes.begin(api, slot: 1, b)
        changes.end(api, slot: 0)
        #expect([a, b, brokers].map(changes.holdBack) == [false, true, true])
        changes.end(api, slot: 1)
        changes.begin(api, slot: 2, brokers)
        #expect(changes.holdBack(a))
        changes.end(api, slot: 2)
        for number in 0..<ChangesUnderWay.topicChangesMax {
            #expect(!changes.holdBack(a))
            changes.begin(api, slot: UInt64(3 + number), change(api, "t\(number)"))
        }
        #expect(changes.holdBack(a))
    }

    @Test func `what may build on a change waits for it`() {
        #expect(waits(.createTopics, behind: .deleteTopics))
        #expect(waits(.metadata, behind: .createTopics))
        #expect(waits(.incrementalAlterConfigs, behind: .incrementalAlterConfigs))
        #expect(waits(.deleteGroups, behind: .offsetCommit))
    }

    @Test(arguments: [ApiKey.joinGroup, .syncGroup, .consumerGroupHeartbeat, .shareGroupHeartbeat])
    func `requests for assignments hold back only each other`(earlier: ApiKey) {
        #expect(waits(earlier, behind: earlier))
        #expect(waits(.joinGroup, behind: earlier))
        #expect(waits(.syncGroup, behind: earlier))
        for api: ApiKey in [.heartbeat, .leaveGroup, .offsetFetch, .createTopics] {
            #expect(!waits(api, behind: earlier))
        }
    }

    @Test func `batches, commits and new topics do not wait for their like`() {
        for api: ApiKey in [.produce, .offsetCommit, .createTopics] {
            #expect(!waits(api, behind: api))
        }
        #expect(!waits(.heartbeat, behind: .offsetCommit))
    }
}
