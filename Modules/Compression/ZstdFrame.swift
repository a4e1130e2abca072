import CZstd

/// Zstandard.
enum ZstdFrame {
    /// Windows up to 128 MiB are accepted: what level 22 of Java's client uses.
    private static let windowLogMax: Int32 = 27
    /// From this level on the library would look back further than 8 MiB, for which it takes up to
    /// a gigabyte of memory; so it takes 130 MiB at most.
    private static let wideLevel = 20
    private static let magic: UInt32 = 0xfd2f_b528
    /// Those of early formats, which only some builds of the library read.
    private static let oldMagics: Range<UInt32> = 0xfd2f_b51e..<magic

    static func compress(_ bytes: [UInt8], level: Int?) throws(CompressionError) -> [UInt8] {
        let room = ZSTD_compressBound(bytes.count)
        guard ZSTD_isError(room) == 0, let context = ZSTD_createCCtx() else {
            throw .failed(.zstd)
        }
        defer { ZSTD_freeCCtx(context) }
        let level = level ?? Int(ZSTD_CLEVEL_DEFAULT)
        // The library takes a level beyond its own as the nearest one.
        let number = Int32(clamping: level)
        guard ZSTD_isError(ZSTD_CCtx_setParameter(context, ZSTD_c_compressionLevel, number)) == 0,
            level < wideLevel
                || ZSTD_isError(ZSTD_CCtx_setParameter(context, ZSTD_c_windowLog, 23)) == 0
        else { throw .failed(.zstd) }
        var status = 0
        let result = bytes.withUnsafeBytes { input in
            [UInt8](unsafeUninitializedCapacity: room) { output, count in
                status = ZSTD_compress2(
                    context,
                    output.baseAddress,
                    room,
                    input.baseAddress,
                    input.count
                )
                count = ZSTD_isError(status) == 0 ? status : 0
            }
        }
        guard ZSTD_isError(status) == 0 else { throw .failed(.zstd) }
        return result
    }

    /// Why some client cannot read one of the frames; nil if their headers show no reason.
    ///
    /// The library ignores the window of a frame that fits its output at once. Java's client has a
    /// smaller output, and fails.
    ///
    /// - Shape: magic (4 bytes), flags, and without flag 0x20 the window: its logarithm less 10 in
    ///   the upper five bits, and eighths more in the others.
    static func flaw(inFramesOf input: UnsafeRawBufferPointer) -> String? {
        var rest = input
        while rest.count > 5 {
            let magic = UInt32(littleEndian: rest.loadUnaligned(as: UInt32.self))
            if oldMagics.contains(magic) { return "a zstd frame has a format from before 0.8" }
            if magic == Self.magic, rest[4] & 0x20 == 0, Int32(rest[5]) > (windowLogMax - 10) << 3 {
                return "a zstd window must not be larger than 128 MiB"
            }
            let size = ZSTD_findFrameCompressedSize(rest.baseAddress, rest.count)
            // Damage is told by the decompression.
            guard (1...rest.count).contains(size) else { return nil }
            rest = UnsafeRawBufferPointer(rebasing: rest[size...])
        }
        return nil
    }

    static func decompress(
        _ input: UnsafeRawBufferPointer,
        limit: Int
    ) throws(CompressionError) -> [UInt8] {
        guard let stream = ZSTD_createDStream() else { throw .failed(.zstd) }
        defer { ZSTD_freeDStream(stream) }
        guard ZSTD_isError(ZSTD_initDStream(stream)) == 0,
            ZSTD_isError(ZSTD_DCtx_setParameter(stream, ZSTD_d_windowLogMax, windowLogMax)) == 0
        else { throw .failed(.zstd) }
        var source = ZSTD_inBuffer(src: input.baseAddress, size: input.count, pos: 0)
        guard input.count > 0 else { throw .damaged(.zstd) }
        var output = BoundedOutput(limit: limit, expected: input.count * 4)
        while true {
            var status = 0
            var isFull = false
            try output.grow { piece in
                var target = ZSTD_outBuffer(dst: piece.baseAddress, size: piece.count, pos: 0)
                status = ZSTD_decompressStream(stream, &target, &source)
                isFull = target.pos == target.size
                return target.pos
            }
            guard ZSTD_isError(status) == 0 else { throw .damaged(.zstd) }
            // 0: a frame is complete; frames may follow each other.
            if status == 0, source.pos == source.size { return output.finish() }
            guard isFull || source.pos < source.size else { throw .damaged(.zstd) }
        }
    }
}
