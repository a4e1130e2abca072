import CLZ4

/// The LZ4 frame format.
enum LZ4Frame {
    /// Kafka's default level, for which Java's client takes the fast compressor.
    private static let fastLevel = 9
    /// The first bytes of a frame; its flags follow.
    private static let magic: [UInt8] = [0x04, 0x22, 0x4d, 0x18]
    /// What begins a frame that is to be skipped; the lowest four bits may be any.
    private static let skippedMagic: UInt32 = 0x184d_2a50
    /// The flag that says that no block refers to those before it.
    private static let independentFlag: UInt8 = 0x20

    static func compress(_ bytes: [UInt8], level: Int?) throws(CompressionError) -> [UInt8] {
        var preferences = LZ4F_preferences_t()
        // Java's client refuses frames whose blocks depend on each other.
        preferences.frameInfo.blockMode = LZ4F_blockIndependent
        preferences.frameInfo.blockSizeID = LZ4F_max64KB
        // 0 is the library's fast compressor; above 12 it has nothing more to give.
        let level = level ?? fastLevel
        preferences.compressionLevel = level == fastLevel ? 0 : Int32(min(max(level, 1), 12))
        let room = LZ4F_compressFrameBound(bytes.count, &preferences)
        var status = 0
        let result = bytes.withUnsafeBytes { input in
            [UInt8](unsafeUninitializedCapacity: room) { output, count in
                status = LZ4F_compressFrame(
                    output.baseAddress,
                    room,
                    input.baseAddress,
                    input.count,
                    &preferences
                )
                count = LZ4F_isError(status) == 0 ? status : 0
            }
        }
        guard LZ4F_isError(status) == 0 else { throw .failed(.lz4) }
        return result
    }

    /// Whether the blocks of the first frame may depend on each other.
    static func hasLinkedBlocks(_ input: UnsafeRawBufferPointer) -> Bool {
        input.count > magic.count && input.starts(with: magic)
            && input[magic.count] & independentFlag == 0
    }

    /// Whether the first frame names a dictionary; Java's client refuses even an unused one.
    static func namesDictionary(_ input: UnsafeRawBufferPointer) -> Bool {
        input.count > magic.count && input.starts(with: magic) && input[magic.count] & 0x01 != 0
    }

    /// Whether a stream begins with a frame that is to be skipped, or goes on behind its first one.
    ///
    /// - Shape: magic, flags, block size, content size (8 bytes, if flag 0x08), dictionary (4, if
    ///   0x01), a checksum byte; blocks, each a length (4, little endian, without its highest bit),
    ///   the bytes and a checksum (4, if 0x10); four zeros; a checksum (4, if 0x04).
    static func hasOtherFrames(_ input: UnsafeRawBufferPointer) -> Bool {
        guard input.count > magic.count else { return false }
        func number(at position: Int) -> UInt32 {
            UInt32(littleEndian: input.loadUnaligned(fromByteOffset: position, as: UInt32.self))
        }
        func size(_ bytes: Int, if flag: UInt8) -> Int { input[4] & flag == 0 ? 0 : bytes }
        guard input.starts(with: magic) else { return number(at: 0) & ~0xf == skippedMagic }
        var position = 7 + size(8, if: 0x08) + size(4, if: 0x01)
        var seemsEnded = false
        while position + 4 <= input.count {
            let word = number(at: position)
            let length = Int(word & 0x7fff_ffff)
            position += 4
            guard word != 0 else { return position + size(4, if: 0x04) < input.count }
            // Java's client takes any empty block for the end of the frame.
            guard length == 0 || !seemsEnded else { return true }
            seemsEnded = length == 0
            position += length + size(4, if: 0x10)
        }
        return false
    }

    static func decompress(
        _ input: UnsafeRawBufferPointer,
        limit: Int
    ) throws(CompressionError) -> [UInt8] {
        var context: OpaquePointer?
        guard LZ4F_isError(LZ4F_createDecompressionContext(&context, UInt32(LZ4F_VERSION))) == 0
        else { throw .failed(.lz4) }
        defer { LZ4F_freeDecompressionContext(context) }
        guard let base = input.baseAddress else { throw .damaged(.lz4) }
        var output = BoundedOutput(limit: limit, expected: input.count * 4)
        var position = 0
        while true {
            var status = 0
            var consumed = 0
            var written = 0
            try output.grow { piece in
                consumed = input.count - position
                written = piece.count
                status = LZ4F_decompress(
                    context,
                    piece.baseAddress,
                    &written,
                    base + position,
                    &consumed,
                    nil
                )
                return LZ4F_isError(status) == 0 ? written : 0
            }
            guard LZ4F_isError(status) == 0 else { throw .damaged(.lz4) }
            position += consumed
            // 0: a frame is complete; frames may follow each other.
            if status == 0, position == input.count { return output.finish() }
            guard consumed > 0 || written > 0 else { throw .damaged(.lz4) }
        }
    }
}
