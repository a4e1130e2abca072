import NIOCore
import NIOEmbedded
import Testing

@testable import TLS

/// The order of turns when more clients come than can be served in time.
@Suite struct HandshakeCrowdTests {
    private typealias Pair = (client: Side, server: Side)

    /// The queue's clock, which stands still: a turn takes no time and nobody waits.
    private final class Clock {
        var time = NIODeadline.uptimeNanoseconds(0) + .seconds(10)
    }

    private let loop: EmbeddedEventLoop
    private let clock: Clock
    private let folder: CertificateFolder
    private let identity: TLSIdentity
    private let trust: TLSTrust
    private let queue: TLSHandshakeQueue

    init() throws {
        let (loop, clock, folder) = (EmbeddedEventLoop(), Clock(), try CertificateFolder())
        try folder.make("server")
        (self.loop, self.clock, self.folder) = (loop, clock, folder)
        identity = try folder.identity("server")
        trust = try TLSTrust(authorities: folder.file("ca.crt"))
        queue = TLSHandshakeQueue(eventLoop: loop) { clock.time }
    }

    /// A connection on which nothing has arrived yet.
    private func pair(from host: Int) throws -> Pair {
        let server = try Side(on: loop) {
            try identity.addServer(to: $0, clients: .none, minimum: .tls12, queue: queue)
        }
        try server.open()
        server.channel.remoteAddress = try SocketAddress(ipAddress: "10.0.0.\(host)", port: 1)
        let client = try Side(on: loop) { try trust.addClient(to: $0, host: nil, checksHost: true) }
        try client.open()
        return (client, server)
    }

    private func sendHello(_ pair: Pair) throws { try pair.client.carry(to: pair.server) }

    private func isAnswered(_ pair: Pair) throws -> Bool { try pair.server.carry(to: pair.client) }

    /// Sets the clock back into the pause after the last turn, so that all have to wait.
    private func makeQueueBusy() { clock.time = clock.time - .microseconds(10) }

    private func giveTurns(_ count: Int) {
        for _ in 0..<count { loop.advanceTime(by: .microseconds(10)) }
    }

    @Test func `handshakes that have begun go before new ones, but not all of them`() throws {
        let begun = try (1...6).map { try pair(from: $0) }
        let new = try (7...9).map { try pair(from: $0) }
        for pair in begun { try sendHello(pair) }
        makeQueueBusy()
        for pair in new { try sendHello(pair) }
        for pair in begun { try settle(pair.client, pair.server) }
        func doneCount() -> Int { begun.filter { $0.server.recorder.established != nil }.count }
        #expect(queue.count == 9 && doneCount() == 0)
        giveTurns(4)
        #expect(doneCount() == 4)
        giveTurns(1)
        #expect(try new.map(isAnswered) == [true, false, false])
        giveTurns(2)
        #expect(doneCount() == 6 && queue.count == 2)
    }

    @Test func `a connection that has little time left goes last`() throws {
        let (gone, old) = (try pair(from: 1), try pair(from: 2))
        loop.advanceTime(by: .seconds(6))
        let first = try pair(from: 3)
        try sendHello(first)
        #expect(try isAnswered(first))
        makeQueueBusy()
        let young = try pair(from: 4)
        for pair in [gone, old, young] { try sendHello(pair) }
        giveTurns(1)
        #expect(try [gone, old, young].map(isAnswered) == [false, false, true])
        gone.server.channel.pipeline.fireChannelInactive()
        giveTurns(1)
        #expect(try isAnswered(old) && queue.count == 0)
    }
}
