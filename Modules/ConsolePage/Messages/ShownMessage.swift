import ClusterView
import Cryptography
import KafkaClient
import RecordBatch

/// The beginning of a key or a value: as text if it is one, else in Base64.
struct ShownBytes: Encodable, Equatable {
    /// Of the whole, in bytes.
    let size: Int
    let isCut: Bool
    private(set) var text: String?
    private(set) var base64: String?

    init(_ bytes: [UInt8], limit: Int) {
        size = bytes.count
        isCut = bytes.count > limit
        var end = min(limit, bytes.count)
        // Not in the middle of a letter.
        while isCut, end > max(0, limit - 3), bytes[end] & 0xC0 == 0x80 { end -= 1 }
        let hasControls = bytes[..<end].contains { $0 < 0x20 && $0 != 9 && $0 != 10 && $0 != 13 }
        text = hasControls ? nil : String(validating: bytes[..<end], as: UTF8.self)
        if text == nil { base64 = Base64.standard.encode(Array(bytes.prefix(limit))) }
    }
}

/// A record in a list; all of its parts have limits.
struct ShownMessage: Encodable, Equatable {
    struct Header: Encodable, Equatable {
        let name: String
        let value: ShownBytes?
    }

    let partition: Int32
    let offset: Int64
    let time: Int64
    let key: ShownBytes?
    let value: ShownBytes?
    let headers: [Header]
    let headerCount: Int
    /// Whether it was written in a transaction.
    let isTransactional: Bool
    /// How that stands; nil also if the leader has not told.
    let transaction: TransactionOutcome?

    init(_ record: FetchedRecord, in batch: FetchedBatch) {
        partition = batch.partition.partition
        offset = record.offset
        time = record.timestamp
        key = record.key.map { ShownBytes($0, limit: 512) }
        value = record.value.map { ShownBytes($0, limit: 2_048) }
        headers = record.packedHeaders.prefix(20).map { header in
            Header(
                name: String(decoding: header.key.prefix(128), as: UTF8.self),
                value: header.value.map { ShownBytes($0, limit: 256) }
            )
        }
        headerCount = record.packedHeaders.count
        isTransactional = batch.header.attributes.contains(.transactional)
        transaction = batch.transaction
    }
}

extension TextSearch {
    func isIn(_ record: FetchedRecord) -> Bool {
        isIn(record.key) || isIn(record.value)
            || record.packedHeaders.contains { isIn($0.key) || isIn($0.value) }
    }
}
