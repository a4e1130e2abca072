import KafkaProtocol
import Model
import NIOCore
import Testing

@testable import BrokerServer

/// How the answer to a share fetch is encoded.
@Suite struct ShareAnswerTests {
    private typealias Topic = ShareFetchResponse.ShareFetchableTopicResponse

    private static func partition(_ number: Int32, bytes: Int) -> Topic.PartitionData {
        var acquired = Topic.PartitionData.AcquiredRecords()
        (acquired.firstOffset, acquired.lastOffset, acquired.deliveryCount) = (3, 4, 2)
        var partition = Topic.PartitionData()
        partition.partitionIndex = number
        partition.records = ByteBuffer(repeating: 7, count: bytes)
        partition.acquiredRecords = [acquired]
        return partition
    }

    private static func address(of bytes: ByteBuffer?) -> Int? {
        bytes?.withUnsafeReadableBytes { Int(bitPattern: $0.baseAddress) }
    }

    @Test(arguments: ShareFetchResponse.versions)
    func `large records are not copied, and the bytes are those of the codec`(version: Int16) {
        var failed = Self.partition(0, bytes: 0)
        failed.errorCode = KafkaError.notLeaderOrFollower.rawValue
        failed.errorMessage = "elsewhere"
        failed.acknowledgeErrorCode = KafkaError.invalidRecordState.rawValue
        failed.currentLeader.leaderId = 2
        let large = Self.partition(1, bytes: 100_000)
        var topic = Topic()
        topic.partitions = [failed, large, Self.partition(2, bytes: 100)]
        var node = ShareFetchResponse.NodeEndpoint()
        node.host = "second"
        var response = ShareFetchResponse()
        response.acquisitionLockTimeoutMs = 30_000
        response.responses = [topic, Topic()]
        response.nodeEndpoints = [node]

        var expected = KafkaWriter()
        expected.writeInteger(Int32(0))
        var writer = FetchResponseWriter(writer: expected, version: version)
        response.write(to: &expected, version: version)
        writer.write(shareFetch: response)
        let answer = writer.finish()
        var bytes = answer.head
        for part in answer.tail { bytes.writeImmutableBuffer(part) }
        let place = Self.address(of: expected.buffer)
        KafkaRequest.setSize(in: &expected, tailBytes: 0)
        #expect(Self.address(of: expected.buffer) == place)
        let isSame = bytes == expected.buffer
        #expect(isSame)
        #expect(answer.hasError)
        #expect(Self.address(of: answer.tail.first) == Self.address(of: large.records))
    }
}
