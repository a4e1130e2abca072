import KafkaProtocol
import Metadata
import Model
import NIOCore
import RecordBatch
import Testing

@testable import BrokerServer

/// A member of the share group `g` with a connection of its own, for the topic `t`.
final class ShareMember {
    let client: TestClient
    var requests: ShareRequests

    init(_ name: String, _ broker: TestBroker) async throws {
        client = try await broker.client()
        let topic = try await broker.reference.run { $0.metadata.topic(named: "t")?.topicID.id }
        requests = ShareRequests(member: name, topic: try #require(topic))
    }

    func call(_ request: ShareFetchRequest) async throws -> ShareFetchResponse {
        try await client.call(.shareFetch, 2, request, ShareFetchResponse.self)
    }

    /// What it gets, as `value x deliveries`.
    func fetch(_ partitions: [Int32] = [0], records: Int32 = 500, wait: Int32 = 0) async throws
        -> [String]
    {
        Self.got(
            try await call(requests.fetch(partitions, records: records, wait: wait, isExact: true))
        )
    }

    static func got(_ response: ShareFetchResponse) -> [String] {
        #expect(response.errorCode == 0)
        return response.responses.flatMap(\.partitions).flatMap { partition in
            #expect(partition.errorCode == 0 && partition.acknowledgeErrorCode == 0)
            return records(partition.records).compactMap { offset, record in
                partition.acquiredRecords.first {
                    ($0.firstOffset...$0.lastOffset).contains(offset)
                }
                .map {
                    String(decoding: record.value ?? [], as: UTF8.self) + "x\($0.deliveryCount)"
                }
            }
        }
    }

    static func records(_ bytes: ByteBuffer?) -> [(Int64, Record)] {
        (bytes?.recordBatches ?? []).flatMap { header, batch in
            let plain = Array(batch.readableBytesView.dropFirst(RecordBatchHeader.size))
            return IteratorSequence(RecordIterator(plain, count: header.recordCount)).map {
                (header.baseOffset.rawValue + Int64($0.offsetDelta), $0)
            }
        }
    }

    func say(_ said: ShareAcknowledgement...) async throws -> KafkaError? {
        let request = requests.acknowledge(said)
        let response = try await client.call(
            .shareAcknowledge,
            2,
            request,
            ShareAcknowledgeResponse.self
        )
        return KafkaError(
            rawValue: response.responses.first?.partitions.first?.errorCode ?? response.errorCode
        )
    }
}
