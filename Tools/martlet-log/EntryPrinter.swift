import Compression
import Model
import Raft
import RaftLog
import RecordBatch
import ToolSupport

/// A record as it lies in a log.
struct ReadRecord {
    let offset: Int64
    /// Milliseconds since 1970.
    let timestamp: Int64
    /// Whether it is a marker, not a client's record.
    let isControl: Bool
    let key: [UInt8]?
    var value: [UInt8]?

    /// The same without what the passwords of users are checked with; for the controllers' log.
    var withoutSecrets: ReadRecord {
        var shown = self
        shown.value = value.map {
            Array(SecretBytes.hidden(in: String(decoding: $0, as: UTF8.self)).utf8)
        }
        return shown
    }
}

/// Why a batch is printed without an index; the word stands in its place.
enum UnindexedBatch: String {
    /// Cleaning has left it.
    case cleaned
    /// Its row cannot be read.
    case found
}

/// Prints the entries of a group: a line for each, as text or as JSON.
struct EntryPrinter {
    private let group: InspectedGroup
    private let isJSON: Bool

    init(_ group: InspectedGroup, isJSON: Bool) {
        self.group = group
        self.isJSON = isJSON
    }

    /// Says which group it is.
    func begin() throws {
        if isJSON { return try Terminal.put(jsonLine: GroupJSON(group)) }
        print("# \(title(group.identity)): \(extent(group))")
        if let suspicion = group.suspicion { print("# not to be trusted: \(suspicion)") }
    }

    /// Says that an entry cannot be read; nil for one that cleaning has left.
    func unreadable(_ index: LogIndex?, _ error: RaftLogError) throws {
        guard isJSON else {
            return print("\(index.map { "\($0) " } ?? "")unreadable: \(error)")
        }
        try Terminal.put(
            jsonLine: ProblemJSON(
                group: group.identity.group.rawValue,
                index: index?.rawValue,
                problem: "\(error)"
            )
        )
    }

    /// Prints an entry; false if its records cannot be read.
    ///
    /// - Parameter batch: with the records of the entry; nil if they are not wanted.
    func put(
        _ row: EntryRow,
        _ batch: Result<[UInt8], RaftLogError>?,
        as unindexed: UnindexedBatch? = nil
    ) throws -> Bool {
        var (records, problem): ([ReadRecord], String?) = ([], nil)
        switch batch {
        case nil: break
        case .success(let bytes): (records, problem) = Self.records(bytes)
        case .failure(let error): problem = "unreadable: \(error)"
        }
        if group.identity.group == .metadata { records = records.map(\.withoutSecrets) }
        if isJSON {
            var line = EntryJSON(row, of: group, as: unindexed)
            if batch != nil { line.records = records.map(EntryJSON.Record.init) }
            line.problem = problem
            try Terminal.put(jsonLine: line)
            return problem == nil
        }
        let index = unindexed?.rawValue ?? "\(row.index)"
        print(
            "\(index) \(row.term) \(row.type) \(row.baseOffset) "
                + "\(row.offsetCount) \(row.length) \(hex(row.chain))"
        )
        for record in records {
            let kind = record.isControl ? " control" : ""
            print(
                "    \(record.offset) \(record.timestamp)\(kind) \(Self.word(record.key)) "
                    + Self.word(record.value)
            )
        }
        if let problem { print("    \(problem)") }
        return problem == nil
    }

    /// Records take at most this much memory when decompressed; 256 MiB.
    private static let recordsBytesMax = 256 << 20

    /// The records of a batch, as far as they can be read, and why the rest cannot.
    private static func records(_ batch: [UInt8]) -> ([ReadRecord], problem: String?) {
        guard let header = RecordBatchHeader(batch) else { return ([], "no batch") }
        guard let codec = CompressionCodec(rawValue: header.attributes.codec) else {
            return ([], "codec \(header.attributes.codec) is unknown")
        }
        let packed = Array(batch[RecordBatchHeader.size...])
        guard let plain = try? codec.decompress(packed, limit: recordsBytesMax) else {
            return ([], "its \(codec.name) cannot be decompressed")
        }
        var iterator = RecordIterator(plain, count: header.recordCount, headersMax: 0)
        var records: [ReadRecord] = []
        while let record = iterator.next() {
            records.append(
                ReadRecord(
                    offset: header.baseOffset.rawValue &+ Int64(record.offsetDelta),
                    timestamp: header.appendTime ?? header.baseTimestamp &+ record.timestampDelta,
                    isControl: header.attributes.contains(.control),
                    key: record.key,
                    value: record.value
                )
            )
        }
        return (records, iterator.isDamaged ? "its records end early" : nil)
    }

    /// Bytes on one line: text in quotes, anything else in hexadecimal, nothing as null.
    private static func word(_ bytes: [UInt8]?) -> String {
        guard let bytes else { return "null" }
        if let text = String(validating: bytes, as: UTF8.self) {
            // Any producer can choose it. A quote with a combining mark is another character.
            if printable(text).utf8.elementsEqual(text.utf8) {
                var quoted = "\""
                for scalar in text.unicodeScalars {
                    if scalar == "\"" || scalar == "\\" { quoted.append("\\") }
                    quoted.unicodeScalars.append(scalar)
                }
                return quoted + "\""
            }
        }
        return "0x"
            + bytes.map { byte in
                let digits = String(byte, radix: 16)
                return digits.count == 1 ? "0" + digits : digits
            }.joined()
    }
}
