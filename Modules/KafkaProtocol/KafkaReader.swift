public import Model
public import NIOCore

/// Reads Kafka's types from a frame, one after the other.
///
/// - Invariant: every length is checked against the bytes that are left before anything is
///   allocated for it; no bytes make it trap.
/// - Source: the Kafka protocol guide, "Protocol Primitive Types"; KIP-482.
public struct KafkaReader {
    @usableFromInline var buffer: ByteBuffer
    /// Elements of arrays and tagged fields that may still be read, in all; no limit at first.
    ///
    /// Who sets it limits the work: beyond it, reading ends with ``KafkaCodecError/tooManyItems``.
    public var itemsLeft = Int.max
    /// The limit for text that is not ASCII, which is slow to hash and compare; bytes.
    ///
    /// All texts of more than 60 bytes count against it.
    public var nonASCIIBytesLeft = Int.max
    /// The limit for texts that may not be in Unicode's Normalization Form C; bytes.
    ///
    /// Because of one character, Swift normalizes all of such a text whenever it is hashed or
    /// compared. So it counts with its whole length, also if it is short.
    public var slowTextBytesLeft = Int.max
    /// The limit for long texts that stand before an array, such as a topic's name; bytes.
    ///
    /// Such a text is sent once, but may be hashed or copied for each element. So what it has
    /// beyond 255 bytes counts once for each of them, and 16 times if the text is not ASCII.
    public var repeatedTextBytesLeft = Int.max
    /// What an element costs of that, for the texts of the structures that it stands in.
    private var textBytesPerElement = 0

    /// Reads from the buffer's readable bytes.
    public init(_ buffer: ByteBuffer) { self.buffer = buffer }

    private mutating func take(items: Int) throws(KafkaCodecError) {
        guard items <= itemsLeft else { throw .tooManyItems }
        itemsLeft -= items
    }

    /// How many bytes are left.
    public var bytesLeft: Int { buffer.readableBytes }

    /// The bytes that are left, uncopied.
    public var rest: ByteBuffer { buffer }

    /// Throws if a byte is left.
    public func expectEnd() throws(KafkaCodecError) {
        guard bytesLeft == 0 else { throw .trailingBytes }
    }

    // MARK: Fixed sizes

    /// Reads a big-endian integer.
    @inlinable
    public mutating func readInteger<T: FixedWidthInteger>(
        as type: T.Type = T.self
    ) throws(KafkaCodecError) -> T {
        guard let value: T = takeInteger() else { throw .truncated }
        return value
    }

    @inlinable
    mutating func takeInteger<T: FixedWidthInteger>() -> T? { buffer.readInteger() }

    /// Reads a byte that is true unless zero.
    public mutating func readBool() throws(KafkaCodecError) -> Bool {
        try readInteger(as: UInt8.self) != 0
    }

    /// Reads an IEEE 754 number of 64 bits.
    public mutating func readDouble() throws(KafkaCodecError) -> Double {
        Double(bitPattern: try readInteger())
    }

    /// Reads 16 bytes.
    public mutating func readUUID() throws(KafkaCodecError) -> UniqueID {
        UniqueID(high: try readInteger(), low: try readInteger())
    }

    // MARK: Variable lengths

    /// Reads an unsigned integer of seven bits a byte, low bits first, at most 32 bits.
    public mutating func readUnsignedVarint() throws(KafkaCodecError) -> UInt32 {
        var result: UInt64 = 0
        for shift in stride(from: UInt64(0), to: 35, by: 7) {
            let byte = try readInteger(as: UInt8.self)
            result |= UInt64(byte & 0x7f) << shift
            guard byte >= 0x80 else {
                guard let value = UInt32(exactly: result) else { throw .badVarint }
                return value
            }
        }
        throw .badVarint
    }

    /// Reads the length of bytes, text or an array; nil for a null.
    private mutating func readLength(
        flexible: Bool,
        isText: Bool
    ) throws(KafkaCodecError) -> Int? {
        let length: Int
        if flexible {
            length = Int(try readUnsignedVarint()) - 1
        } else if isText {
            length = Int(try readInteger(as: Int16.self))
        } else {
            length = Int(try readInteger(as: Int32.self))
        }
        if length == -1 { return nil }
        guard length >= 0 else { throw .badLength }
        // Whatever is counted takes at least a byte each.
        guard length <= bytesLeft else { throw .truncated }
        return length
    }

    /// Reads text that may be null.
    @inline(never)
    public mutating func readNullableString(flexible: Bool) throws(KafkaCodecError) -> String? {
        guard let length = try readLength(flexible: flexible, isText: true) else { return nil }
        let text = try readText(length)
        if length > Self.freeTextBytes {
            let weight = text.utf8.allSatisfy { $0 < 0x80 } ? 1 : 16
            textBytesPerElement += (length - Self.freeTextBytes) * weight
        }
        return text
    }

    /// So much of a text may be repeated without a limit: more than any topic's name has.
    private static let freeTextBytes = 255

    private mutating func repeatTexts(times: Int) throws(KafkaCodecError) {
        guard textBytesPerElement > 0 else { return }
        guard times <= repeatedTextBytesLeft / textBytesPerElement else { throw .badText }
        repeatedTextBytesLeft -= times * textBytesPerElement
    }

    private mutating func readText(_ length: Int) throws(KafkaCodecError) -> String {
        guard let text = try? buffer.readUTF8ValidatedString(length: length),
            isCheapToCompare(text)
        else { throw .badText }
        if !text.utf8Span.isKnownASCII, text.unicodeScalars.contains(where: Self.needsNormalizing) {
            guard length <= slowTextBytesLeft else { throw .badText }
            slowTextBytesLeft -= length
        }
        return text
    }

    /// Whether Normalization Form C may replace a scalar, move it, or join it to the one before.
    ///
    /// - Source: Unicode Standard Annex 15, section 9: Detecting Normalization Forms.
    private static func needsNormalizing(_ scalar: Unicode.Scalar) -> Bool {
        switch scalar.value {
        case 0..<0x300: return false
        // These letters of Hangul and Kirat Rai are joined although they are no marks.
        case 0x1161...0x11C2, 0x16D67...0x16D68: return true
        default:
            let category = scalar.properties.generalCategory
            return category == .nonspacingMark || category == .spacingMark
                || scalar.properties.isFullCompositionExclusion
        }
    }

    /// How many combining marks may follow each other.
    ///
    /// Swift sorts them whenever a text is hashed or compared, which takes a second for 32,000 of
    /// them and hours for a few million. No language needs more than this.
    /// - Source: Unicode Standard Annex 15, section 13: Stream-Safe Text Format.
    private static let marksInRowMax = 30

    private mutating func isCheapToCompare(_ text: String) -> Bool {
        if text.utf8Span.isKnownASCII { return true }
        // A mark takes two bytes at least.
        guard text.utf8.count > 2 * Self.marksInRowMax else { return true }
        var count = 0
        for scalar in text.unicodeScalars {
            if !scalar.isASCII { nonASCIIBytesLeft -= UTF8.width(scalar) }
            // Some marks have no class of their own, and consist of others that have one.
            let isMark =
                !scalar.isASCII
                && (scalar.properties.canonicalCombiningClass != .notReordered
                    || scalar.properties.generalCategory == .nonspacingMark)
            count = isMark ? count + 1 : 0
            if count > Self.marksInRowMax || nonASCIIBytesLeft < 0 { return false }
        }
        return true
    }

    /// Reads text that may be null, and that is probably the same as another one.
    ///
    /// If it is, nothing is made: the other one comes back.
    public mutating func readNullableString(
        flexible: Bool,
        likely other: String
    ) throws(KafkaCodecError) -> String? {
        guard let length = try readLength(flexible: flexible, isText: true) else { return nil }
        var text = other
        let isSame = text.withUTF8 { text in
            text.count == length
                && buffer.withUnsafeReadableBytes { bytes in
                    bytes.count >= length && text.indices.allSatisfy { text[$0] == bytes[$0] }
                }
        }
        guard isSame else { return try readText(length) }
        buffer.moveReaderIndex(forwardBy: length)
        return other
    }

    /// Reads text that is probably the same as another one, which then comes back.
    public mutating func readString(
        flexible: Bool,
        likely other: String
    ) throws(KafkaCodecError) -> String {
        guard let text = try readNullableString(flexible: flexible, likely: other) else {
            throw .badLength
        }
        return text
    }

    /// Reads the client id of a request's header; `other` comes back if it is the same.
    ///
    /// Kafka takes any bytes here. If they are no usable text, those beyond ASCII become `?`.
    /// Unicode's own replacement has three bytes, and an id could outgrow its length of 16 bits.
    public mutating func readClientID(likely other: String = "") throws(KafkaCodecError) -> String?
    {
        let (start, allowance) = (buffer.readerIndex, nonASCIIBytesLeft)
        do {
            return try readNullableString(flexible: false, likely: other)
        } catch {
            guard error == .badText else { throw error }
            buffer.moveReaderIndex(to: start)
            nonASCIIBytesLeft = allowance
            let length = Int(try readInteger(as: Int16.self))
            guard let bytes = buffer.readBytes(length: length) else { throw .truncated }
            return String(decoding: bytes.map { $0 < 0x80 ? $0 : UInt8(ascii: "?") }, as: UTF8.self)
        }
    }

    /// Reads text.
    @inline(never)
    public mutating func readString(flexible: Bool) throws(KafkaCodecError) -> String {
        guard let text = try readNullableString(flexible: flexible) else { throw .badLength }
        return text
    }

    /// Reads bytes that may be null, as a slice of the frame.
    public mutating func readNullableBytes(flexible: Bool) throws(KafkaCodecError) -> ByteBuffer? {
        guard let length = try readLength(flexible: flexible, isText: false) else { return nil }
        guard let slice = buffer.readSlice(length: length) else { throw .truncated }
        return slice
    }

    /// Reads bytes, as a slice of the frame.
    public mutating func readBytes(flexible: Bool) throws(KafkaCodecError) -> ByteBuffer {
        guard let slice = try readNullableBytes(flexible: flexible) else { throw .badLength }
        return slice
    }

    /// Reads how many elements an array has; the caller reads them.
    public mutating func readCount(flexible: Bool) throws(KafkaCodecError) -> Int {
        guard let count = try readLength(flexible: flexible, isText: false) else {
            throw .badLength
        }
        try take(items: count)
        return count
    }

    /// Reads an array that may be null.
    #if DEBUG
        @inline(never) @_semantics("optimize.sil.specialize.generic.never")
    #endif
    public mutating func readNullableArray<Element>(
        flexible: Bool,
        _ element: (inout KafkaReader) throws(KafkaCodecError) -> Element
    ) throws(KafkaCodecError) -> [Element]? {
        guard let count = try readLength(flexible: flexible, isText: false) else { return nil }
        try take(items: count)
        try repeatTexts(times: count)
        let outerTextBytes = textBytesPerElement
        var result: [Element] = []
        // A count is only a claim; elements in memory are larger than their bytes.
        result.reserveCapacity(min(count, 256))
        for _ in 0..<count {
            result.append(try element(&self))
            textBytesPerElement = outerTextBytes
        }
        return result
    }

    /// Reads an array.
    #if DEBUG
        @inline(never) @_semantics("optimize.sil.specialize.generic.never")
    #endif
    public mutating func readArray<Element>(
        flexible: Bool,
        _ element: (inout KafkaReader) throws(KafkaCodecError) -> Element
    ) throws(KafkaCodecError) -> [Element] {
        guard let result = try readNullableArray(flexible: flexible, element) else {
            throw .badLength
        }
        return result
    }

    /// Reads a structure that may be null: a byte says whether there is one.
    public mutating func readNullableStructure<Structure>(
        _ structure: (inout KafkaReader) throws(KafkaCodecError) -> Structure
    ) throws(KafkaCodecError) -> Structure? {
        try readInteger(as: Int8.self) < 0 ? nil : try structure(&self)
    }

    // MARK: Tagged fields

    /// Reads how many tagged fields follow.
    public mutating func readTagCount() throws(KafkaCodecError) -> Int {
        let count = Int(try readUnsignedVarint())
        // Tag and size take at least a byte each.
        guard count <= bytesLeft / 2 else { throw .truncated }
        if count > 0 { try take(items: count) }
        return count
    }

    /// Reads a tag, and gives a reader of just its value.
    @inline(never)
    public mutating func readTaggedField() throws(KafkaCodecError) -> (
        tag: UInt32, reader: KafkaReader
    ) {
        let tag = try readUnsignedVarint()
        let size = Int(try readUnsignedVarint())
        guard let slice = buffer.readSlice(length: size) else { throw .truncated }
        return (tag, KafkaReader(slice))
    }

    /// Reads over all tagged fields.
    @inline(never)
    public mutating func skipTaggedFields() throws(KafkaCodecError) {
        for _ in 0..<(try readTagCount()) { _ = try readTaggedField() }
    }
}
