import Compression
import Testing

/// The text inside every foreign stream.
private let text: [UInt8] = (0..<200).flatMap {
    Array("line \($0) of a martlet that never lands\n".utf8)
}

/// Bytes that no codec can make smaller, the same in every run.
private func noise(_ count: Int) -> [UInt8] {
    var state: UInt64 = 88_172_645_463_325_252
    return (0..<count).map { _ in
        state ^= state << 13
        state ^= state >> 7
        state ^= state << 17
        return UInt8(truncatingIfNeeded: state)
    }
}

private func bytes(hex: String) -> [UInt8] {
    let digits = hex.compactMap(\.hexDigitValue)
    return stride(from: 0, to: digits.count, by: 2).map { UInt8(digits[$0] << 4 | digits[$0 + 1]) }
}

@Suite struct CompressionTests {
    static let real = CompressionCodec.allCases.filter { $0 != .none }

    @Test(arguments: CompressionCodec.allCases)
    func `what was compressed comes back`(_ codec: CompressionCodec) throws {
        for content in [[], [7], text, noise(200_000), [UInt8](repeating: 0, count: 3_000_000)] {
            let packed = try codec.compress(content)
            #expect(try codec.decompress(packed, limit: content.count) == content)
        }
    }

    /// Each of them once cost as much as 4 MiB of output: minutes for all.
    @Test(.timeLimit(.minutes(1)), arguments: [CompressionCodec.gzip, .lz4, .zstd])
    func `empty frames cost little, however many there are`(_ codec: CompressionCodec) throws {
        let empty = try codec.compress([])
        var packed = try codec.compress(text)
        for _ in 0..<200_000 { packed += empty }
        packed += try codec.compress(text)
        let start = ContinuousClock.now
        let plain = try codec.decompress(packed, limit: 64 << 20)
        #expect(plain == text + text)
        #expect(ContinuousClock.now - start < .seconds(20))
    }

    @Test(arguments: real)
    func `a text becomes smaller`(_ codec: CompressionCodec) throws {
        #expect(try codec.compress(text).count < text.count / 2)
    }

    @Test func `levels that Kafka knows are taken, and more effort gives fewer bytes`() throws {
        let content = text + noise(3000) + text
        for (codec, levels) in [
            (.gzip, [-1, 1, 9]), (.lz4, [1, 9, 12, 17]), (.zstd, [-131_072, -5, 3, 19, 20, 22]),
            (.snappy, [1]), (.none, [1]),
        ] as [(CompressionCodec, [Int])] {
            for level in levels + [.min, .max] {
                let packed = try codec.compress(content, level: level)
                #expect(try codec.decompress(packed, limit: content.count) == content, "\(level)")
            }
        }
        let words = "the swift of heraldry never lands and so it has no feet".split(separator: " ")
        let prose = noise(20_000).flatMap { Array("\(words[Int($0) % words.count]) ".utf8) }
        for (codec, low, high) in [(.gzip, 1, 9), (.lz4, 9, 12), (.zstd, -100, 19)]
            as [(CompressionCodec, Int, Int)]
        {
            let (fast, small) = (
                try codec.compress(prose, level: low), try codec.compress(prose, level: high)
            )
            #expect(small.count < fast.count, "\(codec)")
        }
        #expect(
            try CompressionCodec.lz4.compress(text, level: 9) == CompressionCodec.lz4.compress(text)
        )
    }

    @Test(arguments: ForeignStream.all)
    func `streams of other programs are read`(_ stream: ForeignStream) throws {
        let codec = try #require(CompressionCodec(name: stream.codec))
        let packed = bytes(hex: stream.hex)
        #expect(try codec.decompress(packed, limit: text.count) == text, "\(stream.title)")
        let isFlawed = packed.withUnsafeBytes { codec.needsRepacking($0, limit: text.count) }
        let flawed = ["zlib", "gzip in two members", "lz4 in two frames"]
        #expect(isFlawed == flawed.contains(stream.title))
    }

    @Test(arguments: CompressionCodec.allCases)
    func `one byte more than the limit is refused`(_ codec: CompressionCodec) throws {
        for content in [text, noise(70_000), [UInt8](repeating: 0, count: 5_000_000)] {
            let packed = try codec.compress(content)
            #expect(throws: CompressionError.tooLarge(limit: content.count - 1)) {
                try codec.decompress(packed, limit: content.count - 1)
            }
            #expect(throws: CompressionError.tooLarge(limit: 0)) {
                try codec.decompress(packed, limit: 0)
            }
        }
    }

    @Test(arguments: real)
    func `a stream cut anywhere is refused`(_ codec: CompressionCodec) throws {
        let packed = try codec.compress(text)
        for count in packed.indices {
            // Framed snappy may end behind its header or any block: nothing says how many follow.
            if codec == .snappy, count == 16 { continue }
            #expect(throws: CompressionError.damaged(codec), "\(count) of \(packed.count)") {
                try codec.decompress(Array(packed[..<count]), limit: 1 << 20)
            }
        }
    }

    @Test(arguments: real)
    func `noise never traps`(_ codec: CompressionCodec) throws {
        let packed = try codec.compress(text)
        let chance = noise(4000)
        for round in 0..<1000 {
            var damaged = packed
            for flip in 0..<4 {
                let place = (Int(chance[round * 4 + flip]) * 131 + round * 7) % damaged.count
                damaged[place] ^= chance[(round + flip * 977) % chance.count] | 1
            }
            if let read = try? codec.decompress(damaged, limit: 1 << 16) {
                #expect(read.count <= 1 << 16)
            }
            _ = try? codec.decompress(Array(chance[round..<round + 60]), limit: 1 << 16)
        }
    }

    /// Each holds the letter A: with a window of 128 MiB, of 144 MiB, and in the format of 0.7.
    @Test(arguments: [
        ("28b52ffd80880100000009000041", false), ("28b52ffd80890100000009000041", true),
        ("27b52ffd000040000141c00000", true),
    ])
    func `a zstd frame that not all clients read is found`(hex: String, isFlawed: Bool) throws {
        for before in [[], try CompressionCodec.zstd.compress(text)] {
            let packed = before + bytes(hex: hex)
            let flaw = packed.withUnsafeBytes { CompressionCodec.zstd.flaw(inFramingOf: $0) }
            #expect((flaw != nil) == isFlawed)
        }
    }

    @Test func `an lz4 frame that names a dictionary is found`() {
        let packed = bytes(hex: "04224d18614001000000d0010000804100000000")
        let flaw = packed.withUnsafeBytes { CompressionCodec.lz4.flaw(inFramingOf: $0) }
        #expect(flaw == "an lz4 frame must name no dictionary")
    }

    /// Before it stands nothing, or a literal or a copy of each kind.
    ///
    /// In the last three its bytes are only the content of another literal.
    @Test(arguments: [
        ("00", true), ("010041", true), ("81000041", true), ("01f00041", true),
        ("01f4000041", true), ("01f800000041", true), ("01fc0000000041", true),
        ("0500410101", true), ("020041020100", true), ("0200410301000000", true),
        ("0510", false), ("05f004", false), ("05fc04000000", false),
    ])
    func `a snappy literal whose length wraps around is found`(before: String, isFlawed: Bool)
        throws
    {
        let block = bytes(hex: before + "fcffffffff")
        let framed = try CompressionCodec.snappy.compress(text) + [0, 0, 0, UInt8(block.count)]
        for packed in [block, framed + block] {
            let flaw = packed.withUnsafeBytes { CompressionCodec.snappy.flaw(inFramingOf: $0) }
            #expect((flaw != nil) == isFlawed)
        }
    }

    @Test func `a snappy block that claims gigabytes is refused before memory is taken`() {
        let bomb: [UInt8] = [0xff, 0xff, 0xff, 0xff, 0x0f, 0, 0, 0]
        #expect(throws: CompressionError.damaged(.snappy)) {
            try CompressionCodec.snappy.decompress(bomb, limit: Int.max)
        }
    }

    @Test func `codecs have Kafka's numbers and names`() {
        #expect(CompressionCodec.allCases.map(\.rawValue) == [0, 1, 2, 3, 4])
        #expect(CompressionCodec.allCases.map(\.name) == ["none", "gzip", "snappy", "lz4", "zstd"])
        #expect(CompressionCodec(name: "brotli") == nil)
    }
}

@Suite struct PreferredLevelTests {
    @Test(arguments: [(1 << 20, 9), ((1 << 20) + 1, 6)])
    func `records that could take minutes get the default level`(count: Int, level: Int) throws {
        let (gzip, bytes) = (CompressionCodec.gzip, [UInt8](repeating: 7, count: count))
        let packed = try gzip.compress(bytes, preferringLevel: 9)
        // The header of a gzip stream tells these two levels apart.
        let fitting = try [6, 9].filter { try gzip.compress(bytes, level: $0) == packed }
        #expect(fitting == [level])
    }
}
