import CSnappy

/// Snappy: one bare block, or blocks in the framing of Java's library.
///
/// - Shape: framing = magic `82 "SNAPPY" 00`, two int32 versions (1, 1), then blocks, each an
///   int32 length (big endian) and that many bytes of bare Snappy.
enum SnappyBlocks {
    private static let magic: [UInt8] = [0x82, 0x53, 0x4e, 0x41, 0x50, 0x50, 0x59, 0x00]
    private static let headerSize = 16
    private static let blockSize = 32 << 10
    /// No element of Snappy yields more bytes than this per byte of input: 64 from 3.
    private static let ratioMax = 22
    private static let overlongLiteral: [UInt8] = [0xfc, 0xff, 0xff, 0xff, 0xff]

    static func compress(_ bytes: [UInt8]) throws(CompressionError) -> [UInt8] {
        var output = magic + [0, 0, 0, 1, 0, 0, 0, 1]
        output.reserveCapacity(headerSize + bytes.count + bytes.count / 4 + 64)
        var position = 0
        while position < bytes.count {
            let end = min(position + blockSize, bytes.count)
            let block = try compressBlock(bytes[position..<end])
            withUnsafeBytes(of: UInt32(block.count).bigEndian) { output.append(contentsOf: $0) }
            output.append(contentsOf: block)
            position = end
        }
        return output
    }

    private static func compressBlock(
        _ block: ArraySlice<UInt8>
    ) throws(CompressionError) -> [UInt8] {
        let room = snappy_max_compressed_length(block.count)
        var status = SNAPPY_OK
        let result = block.withUnsafeBytes { input in
            [UInt8](unsafeUninitializedCapacity: room) { output, count in
                var written = room
                status = output.withMemoryRebound(to: CChar.self) { target in
                    input.withMemoryRebound(to: CChar.self) {
                        snappy_compress($0.baseAddress, $0.count, target.baseAddress, &written)
                    }
                }
                count = status == SNAPPY_OK ? written : 0
            }
        }
        guard status == SNAPPY_OK else { throw .failed(.snappy) }
        return result
    }

    /// Whether the framing names a version that Java's library refuses.
    static func hasBadVersion(_ input: UnsafeRawBufferPointer) -> Bool {
        input.count >= headerSize && input.starts(with: magic)
            && input.loadUnaligned(fromByteOffset: magic.count, as: Int32.self).bigEndian < 1
    }

    /// Whether a literal claims 4 GiB: this library takes it as empty, that of kafka-python fails.
    static func hasOverlongLiteral(_ input: UnsafeRawBufferPointer) -> Bool {
        guard mayHaveOverlongLiteral(input) else { return false }
        guard input.starts(with: magic) else { return hasOverlongLiteral(inBlock: input) }
        var rest = input.dropFirst(headerSize)
        while rest.count >= 4 {
            let length = Int(UInt32(bigEndian: rest.loadUnaligned(as: UInt32.self)))
            let block = UnsafeRawBufferPointer(rebasing: rest.dropFirst(4).prefix(length))
            if hasOverlongLiteral(inBlock: block) { return true }
            rest = rest.dropFirst(4 + length)
        }
        return false
    }

    /// Whether the bytes of such a literal stand anywhere; much faster than reading all elements.
    private static func mayHaveOverlongLiteral(_ input: UnsafeRawBufferPointer) -> Bool {
        // Every fourth byte is enough to meet one of the four that make its length.
        for place in stride(from: 4, to: input.count, by: 4) where input[place] == 0xff {
            for start in place - 4..<place where input[start...].starts(with: overlongLiteral) {
                return true
            }
        }
        return false
    }

    /// Reads the elements of a bare block; other damage is told by the decompression.
    ///
    /// - Shape: a varint, then elements. The two low bits of an element's first byte are 0 for a
    ///   literal; 1, 2 and 3 are copies of 2, 3 and 5 bytes. The upper six are a literal's length
    ///   less one, or from 60 on say that this stands in the next 1 to 4 bytes (little endian).
    private static func hasOverlongLiteral(inBlock block: UnsafeRawBufferPointer) -> Bool {
        var position = (block.firstIndex { $0 < 0x80 } ?? block.count) + 1
        while block.count - position >= overlongLiteral.count {
            let (kind, upper) = (Int(block[position] & 3), Int(block[position] >> 2))
            if kind != 0 {
                position += kind == 3 ? 5 : kind + 1
            } else if upper < 60 {
                position += upper + 2
            } else {
                let width = upper - 59
                let next = block.loadUnaligned(fromByteOffset: position + 1, as: UInt32.self)
                let length = UInt32(littleEndian: next) & (UInt32.max >> (32 - 8 * width))
                if length == .max { return true }
                position += width + Int(length) + 2
            }
        }
        return false
    }

    static func decompress(
        _ input: UnsafeRawBufferPointer,
        limit: Int
    ) throws(CompressionError) -> [UInt8] {
        var output: [UInt8] = []
        guard input.starts(with: magic) else {
            try decompressBlock(input, into: &output, limit: limit)
            return output
        }
        guard input.count >= headerSize else { throw .damaged(.snappy) }
        var position = headerSize
        while position < input.count {
            guard input.count - position >= 4 else { throw .damaged(.snappy) }
            let length = Int(
                UInt32(
                    bigEndian: input.loadUnaligned(fromByteOffset: position, as: UInt32.self)
                )
            )
            position += 4
            guard length <= input.count - position else { throw .damaged(.snappy) }
            let block = UnsafeRawBufferPointer(rebasing: input[position..<position + length])
            try decompressBlock(block, into: &output, limit: limit)
            position += length
        }
        return output
    }

    private static func decompressBlock(
        _ block: UnsafeRawBufferPointer,
        into output: inout [UInt8],
        limit: Int
    ) throws(CompressionError) {
        let source = block.bindMemory(to: CChar.self)
        var size = 0
        guard snappy_uncompressed_length(source.baseAddress, source.count, &size) == SNAPPY_OK,
            size / ratioMax <= block.count
        else { throw .damaged(.snappy) }
        guard size <= limit - output.count else { throw .tooLarge(limit: limit) }
        let old = output.count
        output.append(contentsOf: repeatElement(0, count: size))
        let status = output.withUnsafeMutableBytes { all in
            let target = UnsafeMutableRawBufferPointer(rebasing: all[old...])
            var written = size
            // An empty target still needs an address for the library to compare with.
            guard let base = target.bindMemory(to: CChar.self).baseAddress else {
                return SNAPPY_OK
            }
            return snappy_uncompress(source.baseAddress, source.count, base, &written)
        }
        guard status == SNAPPY_OK else { throw .damaged(.snappy) }
    }
}
