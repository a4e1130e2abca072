import NIOCore
import NIOEmbedded
import Testing

@testable import TLS

@Suite struct ShortRecordTests {
    private typealias Pair = (client: Side, server: Side)
    private let loop = EmbeddedEventLoop()

    /// Open connections, on which a read of four records has to wait for a turn.
    ///
    /// - Parameter cost: the time that each read takes after the handshakes.
    private func pairs(_ count: Int, cost: TimeAmount = .zero) throws -> [Pair] {
        let folder = try CertificateFolder()
        try folder.make("server")
        let identity = try folder.identity("server")
        let trust = try TLSTrust(authorities: folder.file("ca.crt"))
        var (time, step) = (NIODeadline.uptimeNanoseconds(0) + .seconds(10), TimeAmount.zero)
        let queue = TLSHandshakeQueue(eventLoop: loop, recordsMax: 3) {
            time = time + step
            return time
        }
        // With the clock set back, the pause after the last handshake is not over yet.
        defer { (time, step) = (.uptimeNanoseconds(0), cost) }
        return try (0..<count).map { _ in
            let server = try Side(on: loop) {
                try identity.addServer(to: $0, clients: .none, minimum: .tls12, queue: queue)
            }
            let client = try Side(on: loop) {
                try trust.addClient(to: $0, host: nil, checksHost: true)
            }
            try connect(client, server)
            return (client, server)
        }
    }

    /// Sends each letter as a record; the server gets all of them in one read.
    private func send(_ text: String, on pair: Pair) throws {
        var all = ByteBuffer()
        for letter in text.utf8 {
            pair.client.channel.writeAndFlush(ByteBuffer(integer: letter), promise: nil)
        }
        while var part = try pair.client.channel.readOutbound(as: ByteBuffer.self) {
            all.writeBuffer(&part)
        }
        try pair.server.channel.writeInbound(all)
    }

    @Test func `many records wait for a turn, and keep their order`() throws {
        let pair = try pairs(1)[0]
        for text in ["abc", "defg", "h"] { try send(text, on: pair) }
        #expect(pair.server.recorder.text == "abc")
        loop.advanceTime(by: .minutes(1))
        #expect(pair.server.recorder.text == "abcdefgh")
    }

    @Test func `many clients of one address may send and close at once`() throws {
        for pair in try pairs(70) {
            try send("abcd", on: pair)
            pair.server.channel.pipeline.fireChannelInactive()
            #expect(pair.server.recorder.text == "abcd")
        }
        loop.advanceTime(by: .minutes(1))
    }

    @Test func `a client that closes gets only a limited time without turns`() throws {
        let pair = try pairs(1, cost: DecryptionTimes.readMax)[0]
        for _ in 0..<20 { try send("abcd", on: pair) }
        pair.server.channel.pipeline.fireChannelInactive()
        #expect(pair.server.recorder.text == String(repeating: "abcd", count: 16))
        #expect(pair.server.recorder.otherErrors.first is TLSRecordsDropped)
        loop.advanceTime(by: .minutes(1))
    }

    @Test func `few records that cost much take turns, until the second is over`() throws {
        let pair = try pairs(1, cost: DecryptionTimes.readMax)[0]
        for _ in 0..<10 { try send("a", on: pair) }
        #expect(pair.server.recorder.text.count == 8)
        loop.advanceTime(by: .minutes(1))
        try send("a", on: pair)
        #expect(pair.server.recorder.text.count == 11)
        loop.advanceTime(by: .minutes(1))
    }

    @Test func `records are counted wherever the reads divide them`() {
        var stream = ByteBuffer()
        for length in [1, 0, 300, 17] {
            stream.writeBytes([23, 3, 3])
            stream.writeInteger(UInt16(length))
            stream.writeRepeatingByte(0, count: length)
        }
        for size in 1...stream.readableBytes {
            var (rest, counter, count) = (stream, RecordCounter(), 0)
            while let part = rest.readSlice(length: size) { count += counter.count(in: part) }
            count += counter.count(in: rest)
            #expect(count == 4, "reads of \(size) bytes")
        }
    }
}
