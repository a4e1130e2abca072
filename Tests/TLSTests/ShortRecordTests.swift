import NIOCore
import NIOEmbedded
import Testing

@testable import TLS

@Suite struct ShortRecordTests {
    private typealias Pair = (client: Side, server: Side)
    private let loop = EmbeddedEventLoop()

    /// Open connections, on which a read of four records has to wait for a turn.
    private func pairs(_ count: Int) throws -> [Pair] {
        let folder = try CertificateFolder()
        try folder.make("server")
        let identity = try folder.identity("server")
        let trust = try TLSTrust(authorities: folder.file("ca.crt"))
        var time = NIODeadline.uptimeNanoseconds(1_000_000)
        let queue = TLSHandshakeQueue(eventLoop: loop, recordsMax: 3) { time }
        // With the clock set back, the pause after the last handshake is not over yet.
        defer { time = .uptimeNanoseconds(0) }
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
        loop.advanceTime(by: .seconds(1))
        #expect(pair.server.recorder.text == "abcdefgh")
    }

    @Test func `a client may close at once, but a crowd cannot avoid its turns that way`() throws {
        let all = try pairs(TLSHandshakeQueue.crowdCount + 1)
        for pair in all {
            try send("abcd", on: pair)
            pair.server.channel.pipeline.fireChannelInactive()
        }
        let last = try #require(all.last).server.recorder
        #expect(all.dropLast().allSatisfy { $0.server.recorder.text == "abcd" })
        #expect(last.text.isEmpty)
        #expect(last.otherErrors.first is TLSRecordsDropped)
        loop.advanceTime(by: .seconds(1))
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
