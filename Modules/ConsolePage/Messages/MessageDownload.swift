import Console
import KafkaClient
import NIOCore

/// The whole key or value of one message.
struct MessageDownload {
    enum Part: String, CaseIterable {
        case value, key
    }

    static let parameters = ["topic", "partition", "offset", "part"]

    private let name: PartitionName
    private let offset: Int64
    private let part: Part

    init(_ request: PageRequest) throws(PageFailure) {
        guard let partition: Int32 = try request.number("partition"),
            let offset: Int64 = try request.number("offset")
        else { throw PageFailure(400, "partition or offset is missing") }
        name = PartitionName(try request.topic("topic"), partition)
        self.offset = offset
        part = try request.choice("part", default: .value)
    }

    func answer(from client: ClusterClient) async throws -> ConsoleResponse {
        guard try await client.describe(topic: name.topic).partitions.count > name.partition else {
            throw KafkaClientError.unknownPartition(topic: name.topic, partition: name.partition)
        }
        var bytes: [UInt8]?
        if let batch = try await client.peek([(name, offset)], bytesMax: 1)[name]?.get().first {
            let limit = max(MessageReader.batchBytesMax, batch.bytes.readableBytes)
            let fits = try batch.forEachRecord(bytesMax: limit, headersMax: 0) {
                if $0.offset == offset { bytes = part == .value ? $0.value : $0.key }
            }
            guard fits else { throw PageFailure(422, MessageReader.tooLarge(batch)) }
        }
        guard let bytes else {
            throw PageFailure(404, "\(name) has no \(part.rawValue) at offset \(offset)")
        }
        // Never a type that a browser would show: anybody may have written these bytes.
        var response = ConsoleResponse(
            type: "application/octet-stream",
            body: ByteBuffer(bytes: bytes)
        )
        response.headers["content-disposition"] = "attachment"
        return response
    }
}
