import NIOCore

/// The values of all series at one time.
struct Sample: Equatable, Sendable {
    struct Row: Equatable, Sendable {
        /// See `SeriesName.id`.
        let id: UInt64
        let value: Double
    }

    /// The most rows; with them a sample fills its slot of 16 KiB on disk.
    static let rowsMax = 1_020

    /// The time in steps of its resolution since 1970.
    let number: Int64
    /// In the order of their ids.
    private let rows: [Row]

    init(number: Int64, rows: [Row]) {
        self.number = number
        self.rows = rows.prefix(Self.rowsMax).sorted { $0.id < $1.id }
    }

    func value(of id: UInt64) -> Double? {
        var (low, high) = (0, rows.count)
        while low < high {
            let middle = (low + high) / 2
            if rows[middle].id < id { low = middle + 1 } else { high = middle }
        }
        return low < rows.count && rows[low].id == id ? rows[low].value : nil
    }

    var bytes: [UInt8] {
        var buffer = ByteBuffer()
        buffer.writeInteger(number)
        for row in rows { buffer.writeMultipleIntegers(row.id, row.value.bitPattern) }
        return Array(buffer.readableBytesView)
    }

    /// Reads what `bytes` gave; nil if it is something else.
    init?(_ bytes: [UInt8]) {
        var buffer = ByteBuffer(bytes: bytes)
        guard let number = buffer.readInteger(as: Int64.self), number >= 0 else { return nil }
        var rows: [Row] = []
        while let (id, bits) = buffer.readMultipleIntegers(as: (UInt64, UInt64).self) {
            rows.append(Row(id: id, value: Double(bitPattern: bits)))
        }
        guard buffer.readableBytes == 0, rows.allSatisfy(\.value.isFinite) else { return nil }
        self.init(number: number, rows: rows)
    }
}

/// The last samples of one resolution.
///
/// A sample's time alone says where it lies, so a clock that jumps cannot bring them out of order.
struct SampleRing: Sendable {
    private var samples: [Sample?]

    init(_ resolution: Resolution) { samples = Array(repeating: nil, count: resolution.count) }

    func place(of number: Int64) -> Int { Int(number % Int64(samples.count)) }

    mutating func put(_ sample: Sample) { samples[place(of: sample.number)] = sample }

    /// Puts a sample in, unless its place is taken.
    mutating func restore(_ sample: Sample) {
        if samples[place(of: sample.number)] == nil { put(sample) }
    }

    func value(of id: UInt64, at number: Int64) -> Double? {
        guard number >= 0, let sample = samples[place(of: number)], sample.number == number
        else { return nil }
        return sample.value(of: id)
    }
}
