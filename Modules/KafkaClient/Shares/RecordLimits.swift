import RecordBatch

/// The largest record whose content a member of a share group wants; by default any.
///
/// A small compressed batch can hold a value of many megabytes, or millions of headers, which take
/// gigabytes and many seconds when they are read. So a record is measured first.
public struct RecordLimits: Sendable {
    /// What is too large in a record.
    public enum Excess: Equatable, Sendable {
        /// Its value, which has this many bytes.
        case value(bytes: Int)
        /// Its key and its headers.
        case keyAndHeaders
    }

    /// The most bytes of the value.
    public var valueBytesMax = Int.max
    /// The most bytes that the key and the headers take in a batch that is not compressed.
    public var keyAndHeadersBytesMax = Int.max
    /// The most headers.
    public var headersMax = Int.max

    /// No limits.
    public init() {}

    /// Measures a record that a walk over `bytes` has found sound; nil if it keeps the limits.
    func excess(of record: RecordWalk.Step, in bytes: UnsafeRawBufferPointer) -> Excess? {
        var position = record.rest.lowerBound
        // A null has the length -1.
        func number() -> Int { max(0, Int(Varint.read(bytes, at: &position) ?? 0)) }
        _ = number()  // the offset
        let keyBytes = number()
        position += keyBytes
        let valueBytes = number()
        position += valueBytes
        guard valueBytes <= valueBytesMax else { return .value(bytes: valueBytes) }
        let headers = number()
        let size = keyBytes + record.rest.upperBound - position
        return headers <= headersMax && size <= keyAndHeadersBytesMax ? nil : .keyAndHeaders
    }
}
