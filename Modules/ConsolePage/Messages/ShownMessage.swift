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

/// Finds a text in records, whatever the case of the letters A to Z.
///
/// - Source: Knuth, Morris and Pratt; so no text and no record makes it slow.
struct TextSearch {
    private let wanted: [UInt8]
    /// For each beginning of `wanted`, the length of the longest shorter one that it ends with.
    private var fallback: [Int]

    /// Nil for an empty text.
    init?(_ text: String) {
        wanted = text.utf8.map(Self.lower)
        guard !wanted.isEmpty else { return nil }
        fallback = Array(repeating: 0, count: wanted.count)
        for place in 1..<wanted.count { fallback[place] = step(fallback[place - 1], wanted[place]) }
    }

    private static func lower(_ byte: UInt8) -> UInt8 { byte &- 65 < 26 ? byte | 0x20 : byte }

    private func step(_ matched: Int, _ byte: UInt8) -> Int {
        var matched = matched
        while matched > 0, wanted[matched] != byte { matched = fallback[matched - 1] }
        return wanted[matched] == byte ? matched + 1 : 0
    }

    func isIn(_ bytes: [UInt8]?) -> Bool {
        var matched = 0
        for byte in bytes ?? [] {
            matched = step(matched, Self.lower(byte))
            if matched == wanted.count { return true }
        }
        return false
    }

    func isIn(_ record: FetchedRecord) -> Bool {
        isIn(record.key) || isIn(record.value)
            || record.packedHeaders.contains { isIn($0.key) || isIn($0.value) }
    }
}
