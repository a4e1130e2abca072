import Certificates
import Foundation
import NIOCore
import NIOEmbedded
import Testing

@testable import TLS

/// A folder with certificates that are made for one test.
final class CertificateFolder {
    let authority: CertificateAuthority
    private let path: URL
    private let now = Int64(Date().timeIntervalSince1970)

    init() throws {
        authority = try CertificateAuthority(
            name: "Test authority",
            validity: Validity(now: now, days: 30)
        )
        path = FileManager.default.temporaryDirectory
            .appendingPathComponent("martlet-tls-\(UUID().uuidString)")
        try FileManager.default.createDirectory(at: path, withIntermediateDirectories: true)
        try write("ca.crt", authority.certificate.pem)
    }

    deinit { try? FileManager.default.removeItem(at: path) }

    func file(_ name: String) -> String { path.appendingPathComponent(name).path }

    func write(_ name: String, _ text: String) throws {
        try Data(text.utf8).write(to: path.appendingPathComponent(name))
    }

    /// Writes `NAME.crt` and `NAME.key`; valid from `days.lowerBound` to `days.upperBound` from
    /// now.
    @discardableResult
    func make(
        _ name: String,
        days: ClosedRange<Int64> = -1...7,
        by signer: CertificateAuthority? = nil
    ) throws -> CertifiedKey {
        let made = try (signer ?? authority).issue(
            CertificateTemplate(
                commonName: name,
                hosts: ["b1.example", "127.0.0.1"],
                uris: ["martlet://broker/1"],
                validity: Validity(
                    notBefore: now + days.lowerBound * 86_400,
                    notAfter: now + days.upperBound * 86_400
                )
            )
        )
        try write("\(name).crt", made.certificate.pem)
        try write("\(name).key", made.key.pem)
        return made
    }

    func files(_ name: String, revoked: String? = nil) -> TLSFiles {
        TLSFiles(
            certificate: file("\(name).crt"),
            key: file("\(name).key"),
            authorities: file("ca.crt"),
            revoked: revoked.map(file)
        )
    }

    func identity(_ name: String, revoked: String? = nil) throws -> TLSIdentity {
        try TLSIdentity(files(name, revoked: revoked))
    }
}

/// What comes out of TLS on one side.
final class Recorder: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    private(set) var buffers: [ByteBuffer] = []
    private(set) var failures: [TLSHandshakeError] = []
    private(set) var otherErrors: [any Error] = []
    private(set) var established: TLSEstablished?

    var text: String { buffers.map { String(buffer: $0) }.joined() }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        buffers.append(unwrapInboundIn(data))
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if let event = event as? TLSEstablished { established = event }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        if let error = error as? TLSHandshakeError {
            failures.append(error)
        } else {
            otherErrors.append(error)
        }
    }
}

/// One side of a connection, without a socket.
struct Side {
    let channel: EmbeddedChannel
    let recorder = Recorder()

    init(
        on loop: EmbeddedEventLoop,
        _ addTLS: (ChannelPipeline.SynchronousOperations) throws -> Void
    ) throws {
        channel = EmbeddedChannel(loop: loop)
        channel.remoteAddress = try SocketAddress(ipAddress: "127.0.0.1", port: 9093)
        try addTLS(channel.pipeline.syncOperations)
        try channel.pipeline.syncOperations.addHandler(recorder)
    }

    func open() throws {
        channel.connect(to: try SocketAddress(ipAddress: "127.0.0.1", port: 9093), promise: nil)
    }

    /// Carries what has been sent to the other side; says whether there was anything.
    @discardableResult
    func carry(to other: Side) throws -> Bool {
        var hasMoved = false
        while let bytes = try channel.readOutbound(as: ByteBuffer.self) {
            hasMoved = true
            _ = try? other.channel.writeInbound(bytes)
        }
        return hasMoved
    }
}

/// A client and a server that have done what they could.
func connect(_ client: Side, _ server: Side) throws {
    try server.open()
    try client.open()
    try settle(client, server)
}

func settle(_ client: Side, _ server: Side) throws {
    while try client.carry(to: server) || server.carry(to: client) {
        // The library takes a verdict on a chain at the next turn of the loop.
        server.channel.embeddedEventLoop.run()
    }
}

@Suite struct TLSTests {
    private let loop = EmbeddedEventLoop()
    private let folder: CertificateFolder

    init() throws {
        folder = try CertificateFolder()
        try folder.make("server")
    }

    private func server(
        _ clients: ClientCertificates = .none,
        minimum: TLSMinimum = .tls12,
        revoked: String? = nil
    ) throws -> Side {
        let identity = try folder.identity("server", revoked: revoked)
        return try Side(on: loop) {
            try identity.addServer(to: $0, clients: clients, minimum: minimum)
        }
    }

    private func client(_ host: String? = "b1.example", checksHost: Bool = true) throws -> Side {
        let trust = try TLSTrust(authorities: folder.file("ca.crt"))
        return try Side(on: loop) {
            try trust.addClient(to: $0, host: host, checksHost: checksHost)
        }
    }

    private func client(showing name: String) throws -> Side {
        let identity = try folder.identity(name)
        return try Side(on: loop) {
            try identity.addClient(to: $0, host: "b1.example", checksHost: true)
        }
    }

    @Test func `bytes go both ways, and each side knows what the other has shown`() throws {
        let (client, server) = (try client(), try server())
        try connect(client, server)
        #expect(server.recorder.established != nil)
        #expect(server.recorder.established?.certificate == nil)
        #expect(client.recorder.established?.certificate?.commonName == "server")
        #expect(client.channel.peerCertificate()?.sanDNS == ["b1.example"])
        #expect(client.channel.peerCertificate()?.sanAddresses == ["127.0.0.1"])
        #expect(client.channel.peerCertificate()?.sanURIs == ["martlet://broker/1"])
        client.channel.writeAndFlush(ByteBuffer(string: "question"), promise: nil)
        try settle(client, server)
        server.channel.writeAndFlush(ByteBuffer(string: "answer"), promise: nil)
        try settle(client, server)
        #expect(server.recorder.text == "question")
        #expect(client.recorder.text == "answer")
        #expect(client.recorder.failures.isEmpty && server.recorder.failures.isEmpty)
    }

    @Test func `short writes share a record, and what arrives keeps no large buffer`() throws {
        let (client, server) = (try client(), try server())
        try connect(client, server)
        var isDone: [Bool] = []
        for word in ["one ", "two ", "three"] {
            let promise = loop.makePromise(of: Void.self)
            promise.futureResult.assumeIsolated().whenSuccess { isDone.append(true) }
            client.channel.write(ByteBuffer(string: word), promise: promise)
        }
        #expect(isDone.isEmpty)
        client.channel.flush()
        #expect(isDone.count == 3)
        let sent = try #require(try client.channel.readOutbound(as: ByteBuffer.self))
        // Type 23 is data; two bytes for the version, two for the length.
        let length = try #require(sent.getInteger(at: sent.readerIndex + 3, as: UInt16.self))
        #expect(sent.getInteger(at: sent.readerIndex, as: UInt8.self) == 23)
        #expect(sent.readableBytes == Int(length) + 5, "one record")
        #expect(sent.storageCapacity < 1024, "a socket may hold it for long")
        try server.channel.writeInbound(sent)
        #expect(server.recorder.text == "one two three")
        #expect(server.recorder.buffers.allSatisfy { $0.capacity < 1_000 })
    }

    @Test func `a long write arrives whole, between short ones`() throws {
        let (client, server) = (try client(), try server())
        try connect(client, server)
        let long = String(repeating: "0123456789", count: 50_000)
        for text in ["begin ", long, " end"] {
            client.channel.write(ByteBuffer(string: text), promise: nil)
        }
        client.channel.flush()
        try settle(client, server)
        #expect(server.recorder.text == "begin \(long) end")
    }

    @Test func `a client is known by its certificate`() throws {
        try folder.make("alice")
        let (client, server) = (try client(showing: "alice"), try server(.required))
        try connect(client, server)
        #expect(server.recorder.established?.certificate?.subject == "CN=alice")
        #expect(server.channel.peerCertificate()?.commonName == "alice")
    }

    @Test func `who shows no certificate, or a wrong one, is refused with the reason`() throws {
        let other = try CertificateAuthority(
            name: "Somebody else",
            validity: folder.authority.certificate.validity
        )
        try folder.make("old", days: -9 ... -2)
        try folder.make("early", days: 2...9)
        try folder.make("foreign", by: other)
        let revoked = try folder.make("lost").certificate.serial
        try folder.write("revoked", "# lost laptops\n\n\(revoked.uppercased())\n")
        let cases: [(String?, TLSHandshakeError.Reason)] = [
            (nil, .certificateMissing), ("old", .certificateExpired),
            ("early", .certificateNotYetValid), ("foreign", .certificateUntrusted),
            ("lost", .certificateRevoked),
        ]
        for (name, reason) in cases {
            let client = try name.map { try self.client(showing: $0) } ?? self.client()
            let server = try server(.required, revoked: "revoked")
            try connect(client, server)
            #expect(server.recorder.failures.map(\.reason) == [reason])
            #expect(server.recorder.established == nil)
            client.channel.writeAndFlush(ByteBuffer(string: "let me in"), promise: nil)
            try settle(client, server)
            #expect(server.recorder.text == "", "\(reason)")
        }
        let (nobody, optional) = (try client(), try server(.optional))
        try connect(nobody, optional)
        #expect(optional.recorder.established != nil)
    }

    @Test func `a certificate that has expired since an earlier session is refused`() throws {
        try folder.make("alice", days: -1...7)
        let client = try self.client(showing: "alice")
        let context = try TLSMaterial(folder.files("server")).context(
            for: .server(.required, .tls12)
        )
        let end = try folder.identity("alice").certificate.notAfter
        // The library has its own clock, and accepts it.
        let server = try Side(on: loop) {
            try TLSStreamHandler.addServer(context, .init(), nil, to: $0) { end + 1 }
        }
        try connect(client, server)
        #expect(server.recorder.failures.map(\.reason) == [.certificateExpired])
        #expect(server.recorder.established == nil)
        client.channel.writeAndFlush(ByteBuffer(string: "let me in"), promise: nil)
        try settle(client, server)
        #expect(server.recorder.text == "")
    }

    @Test func `a client believes only the right name and the right authority`() throws {
        for host in ["b1.example", "127.0.0.1", nil] {
            let (client, server) = (try client(host), try server())
            try connect(client, server)
            #expect(client.recorder.established != nil, "\(host ?? "no name")")
        }
        let (wrong, server) = (try client("b2.example"), try server())
        try connect(wrong, server)
        #expect(wrong.recorder.failures.map(\.reason) == [.wrongHost])
        let (careless, again) = (try client("b2.example", checksHost: false), try self.server())
        try connect(careless, again)
        #expect(careless.recorder.established != nil)
        let other = try CertificateFolder()
        let trust = try TLSTrust(authorities: other.file("ca.crt"))
        let stranger = try Side(on: loop) {
            try trust.addClient(to: $0, host: "b1.example", checksHost: true)
        }
        let third = try self.server()
        try connect(stranger, third)
        #expect(stranger.recorder.failures.map(\.reason) == [.certificateUntrusted])
        #expect(third.recorder.failures.map(\.reason) == [.refusedByPeer])
    }

    @Test func `who speaks no TLS, or says nothing, is let go`() throws {
        let plain = try server()
        try plain.open()
        _ = try? plain.channel.writeInbound(ByteBuffer(bytes: [0, 0, 0, 9, 0, 18, 0, 0, 0, 0]))
        #expect(plain.recorder.failures.map(\.reason) == [.noTLS])
        let silent = try server()
        try silent.open()
        loop.advanceTime(by: .seconds(9))
        #expect(silent.recorder.failures.isEmpty)
        loop.advanceTime(by: .seconds(2))
        #expect(silent.recorder.failures.map(\.reason) == [.timeout])
        #expect(!silent.channel.isActive)
        let (client, server) = (try client(), try server())
        try connect(client, server)
        loop.advanceTime(by: .seconds(20))
        #expect(server.channel.isActive, "the time is for the handshake only")
    }
}

/// Counts how often the socket is asked for more.
private final class ReadCounter: ChannelOutboundHandler {
    typealias OutboundIn = ByteBuffer

    private(set) var count = 0

    func read(context: ChannelHandlerContext) {
        count += 1
        context.read()
    }
}

@Suite struct TLSHandshakeQueueTests {
    private let loop = EmbeddedEventLoop()

    @Test func `handshakes take turns, and who is silent keeps nobody up`() throws {
        let folder = try CertificateFolder()
        try folder.make("server")
        let identity = try folder.identity("server")
        let trust = try TLSTrust(authorities: folder.file("ca.crt"))
        // The first handshake takes 100 ms, so that the loop belongs to others for as long.
        var times = [0, 0].map { NIODeadline.uptimeNanoseconds($0) }
        let queue = TLSHandshakeQueue(eventLoop: loop) {
            times.isEmpty ? .uptimeNanoseconds(100_000_000) : times.removeFirst()
        }
        func server() throws -> Side {
            let side = try Side(on: loop) {
                try identity.addServer(to: $0, clients: .none, minimum: .tls12, queue: queue)
            }
            try side.open()
            return side
        }
        let silent = try server()
        let pairs = try (0..<3).map { _ in
            let client = try Side(on: loop) {
                try trust.addClient(to: $0, host: nil, checksHost: true)
            }
            try client.open()
            return (client, try server())
        }
        for (client, server) in pairs { try client.carry(to: server) }
        #expect(queue.count == 2, "the first one went on at once")
        for _ in 0..<10 {
            loop.advanceTime(by: .milliseconds(100))
            for (client, server) in pairs { try settle(client, server) }
        }
        #expect(pairs.allSatisfy { $0.1.recorder.established != nil })
        #expect(queue.count == 0)
        #expect(silent.recorder.failures.isEmpty)
        for (client, server) in pairs {
            client.channel.writeAndFlush(ByteBuffer(string: "hello"), promise: nil)
            try settle(client, server)
            #expect(server.recorder.text == "hello")
        }
    }

    @Test func `a connection whose last turn came late is read again`() throws {
        let folder = try CertificateFolder()
        try folder.make("server")
        let identity = try folder.identity("server")
        let trust = try TLSTrust(authorities: folder.file("ca.crt"))
        // The server's first answer takes a minute. The client's has to wait, but not as long.
        var times = [0, 0].map { NIODeadline.uptimeNanoseconds($0) }
        let queue = TLSHandshakeQueue(eventLoop: loop) {
            times.isEmpty ? .uptimeNanoseconds(60_000_000_000) : times.removeFirst()
        }
        let reads = ReadCounter()
        let server = try Side(on: loop) {
            try $0.addHandler(reads)
            try identity.addServer(to: $0, clients: .none, minimum: .tls12, queue: queue)
        }
        let client = try Side(on: loop) {
            try trust.addClient(to: $0, host: nil, checksHost: true)
        }
        try connect(client, server)
        #expect(queue.count == 1)
        // A socket asks for the next read after each one, and not again until that has come.
        let before = reads.count
        server.channel.read()
        #expect(reads.count == before, "the rest waits in the socket")
        loop.advanceTime(by: .milliseconds(100))
        #expect(server.recorder.established != nil)
        #expect(reads.count > before)
    }

    @Test func `an address with many connections keeps up only itself`() throws {
        let folder = try CertificateFolder()
        try folder.make("server")
        let identity = try folder.identity("server")
        let trust = try TLSTrust(authorities: folder.file("ca.crt"))
        // The first handshake takes 100 ms, and all others no time.
        var times = [0, 0].map { NIODeadline.uptimeNanoseconds($0) }
        let queue = TLSHandshakeQueue(eventLoop: loop) {
            times.isEmpty ? .uptimeNanoseconds(100_000_000) : times.removeFirst()
        }
        let servers = try ["1", "1", "1", "1", "2"].map { host in
            let server = try Side(on: loop) {
                try identity.addServer(to: $0, clients: .none, minimum: .tls12, queue: queue)
            }
            try server.open()
            server.channel.remoteAddress = try SocketAddress(ipAddress: "10.0.0.\(host)", port: 1)
            let client = try Side(on: loop) {
                try trust.addClient(to: $0, host: nil, checksHost: true)
            }
            try client.open()
            try client.carry(to: server)
            return server
        }
        func answered() throws -> [Bool] {
            try servers.map { server in
                var hasAnswered = false
                while try server.channel.readOutbound(as: ByteBuffer.self) != nil {
                    hasAnswered = true
                }
                return hasAnswered
            }
        }
        #expect(try answered() == [true, false, false, false, false] && queue.count == 4)
        loop.advanceTime(by: .milliseconds(100))
        #expect(try answered() == [false, true, false, false, false])
        loop.advanceTime(by: .microseconds(10))
        #expect(try answered() == [false, false, false, false, true])
        // Who has gone waits no longer, and takes nobody's turn.
        servers[2].channel.pipeline.fireChannelInactive()
        loop.advanceTime(by: .microseconds(10))
        #expect(try answered()[3] && queue.count == 0)
    }

    /// A controller that calls many brokers has long turns, and must hear their heartbeats still.
    @Test(arguments: [(0, 1), (10, 3), (50, 8)])
    func `after a long turn of the loop several handshakes go on`(most: Int64, count: Int) throws {
        let folder = try CertificateFolder()
        try folder.make("server")
        let identity = try folder.identity("server")
        let trust = try TLSTrust(authorities: folder.file("ca.crt"))
        // Each look at the clock takes a step, and a handshake has three of them.
        var time = NIODeadline.uptimeNanoseconds(0)
        var step = TimeAmount.milliseconds(1)
        let queue = TLSHandshakeQueue(eventLoop: loop, catchUpMax: .milliseconds(most)) {
            time = time + step
            return time
        }
        var sides: [Side] = []
        for _ in 0..<9 {
            let server = try Side(on: loop) {
                try identity.addServer(to: $0, clients: .none, minimum: .tls12, queue: queue)
            }
            let client = try Side(on: loop) {
                try trust.addClient(to: $0, host: nil, checksHost: true)
            }
            try server.open()
            try client.open()
            try client.carry(to: server)
            sides += [server, client]
            step = .zero
        }
        #expect(queue.count == 8)
        (time, step) = (time + .milliseconds(200), .microseconds(1_200))
        loop.advanceTime(by: .milliseconds(1))
        #expect(queue.count == 8 - count)
        loop.advanceTime(by: .seconds(1))
        #expect(queue.count == 0 && sides.count == 18)
    }
}
