/// The headers of a record as they stand in its batch; each is unpacked when it is asked for.
///
/// An unpacked header takes about 100 bytes however short it is, and a record may have millions.
public struct PackedHeaders: Sequence, Equatable, Sendable {
    /// Of each header its name and its value, each behind its length.
    private let bytes: [UInt8]
    /// How many headers there are.
    public let count: Int

    /// How many bytes they take while they are packed.
    public var size: Int { bytes.count }
    /// The same as `count`.
    public var underestimatedCount: Int { count }

    /// Packs some headers.
    public init(_ headers: [Record.Header] = []) {
        var bytes: [UInt8] = []
        for header in headers {
            for part in [header.key, header.value] {
                Varint.append(Int64(part?.count ?? -1), to: &bytes)
                bytes += part ?? []
            }
        }
        self.init(bytes: bytes, count: headers.count)
    }

    /// Takes bytes that are known to hold so many headers.
    init(bytes: [UInt8], count: Int) {
        self.bytes = bytes
        self.count = count
    }

    /// Unpacks one header after the other.
    public struct Iterator: IteratorProtocol {
        let bytes: [UInt8]
        var position = 0

        /// The next header, or nil at the end.
        public mutating func next() -> Record.Header? {
            guard position < bytes.count else { return nil }
            var end = position
            let header = bytes.withUnsafeBytes { bytes -> Record.Header? in
                guard let name = RecordIterator.readBytes(bytes, at: &end), let name,
                    let value = RecordIterator.readBytes(bytes, at: &end)
                else { return nil }
                return Record.Header(key: name, value: value)
            }
            position = end
            return header
        }
    }

    /// Begins before the first header.
    public func makeIterator() -> Iterator { Iterator(bytes: bytes) }

    /// Compares names and values, since a length can be written in several ways.
    public static func == (one: Self, other: Self) -> Bool { one.elementsEqual(other) }
}
