import InterBrokerProtocol
import LogCapture
import Model
import NIOCore
import Security
import TLS
import Testing

@testable import InterBroker

/// TLS between daemons: who is let in, and who is called.
///
/// Broker 2 listens, controller 1 calls.
@Suite(.timeLimit(.minutes(1))) struct PeerTLSTests {
    private let authority: PeerAuthority
    private static let broker = "martlet://broker/2"
    private static let controller = "martlet://controller/1"

    init() throws { authority = try PeerAuthority() }

    /// Sends an order; returns the answer.
    private func send(_ peers: Peers, _ tls: PeerTLS?) async throws(InterBrokerError) -> String {
        var options = peers.call
        options.tls = tls
        let target = InterBrokerTarget(id: 2, address: peers.address.description)
        let order = Peers.start(1001)
        return try await sendRequest(order, to: target, from: Peers.controller, options: options)
            .message
    }

    /// Sends an order; returns the answer, or the error in words.
    private func call(_ peers: Peers, _ tls: PeerTLS?) async -> String {
        do { return try await send(peers, tls) } catch { return error.description }
    }

    /// Runs `body` with a listener that speaks TLS.
    private func with(
        _ tls: PeerTLS?,
        change: @escaping (inout ListenerOptions, inout PeerChecks) -> Void = { _, _ in },
        _ body: (Peers) async throws -> Void
    ) async throws {
        try await Peers.with(
            change: { options, checks in
                options.tls = tls
                change(&options, &checks)
            },
            body
        )
    }

    private func refusals(_ peers: Peers) -> Int64 { peers.metrics.refusals("certificate") }

    // MARK: Who is let in

    @Test func `two daemons with certificates of their names understand each other`() async throws {
        let caller = try authority.tls(Self.controller)
        try await with(try authority.tls(Self.broker)) { peers in
            #expect(await call(peers, caller) == "started 1001")
            #expect(refusals(peers) == 0)
            #expect(peers.log.texts.allSatisfy { !$0.contains("without TLS") })
        }
    }

    @Test func `a certificate of another daemon is refused with both names`() async throws {
        try await with(try authority.tls(Self.broker)) { peers in
            let other = try authority.tls("martlet://controller/3")
            #expect(
                await call(peers, other)
                    == "the certificate names martlet://controller/3, not \(Self.controller)"
            )
            let broker = try authority.tls("martlet://broker/1")
            #expect(await call(peers, broker).contains("names martlet://broker/1, not"))
            #expect(await call(peers, try authority.tls()).contains("names no URI, not"))
            #expect(refusals(peers) == 3)
            let both = try authority.tls("martlet://broker/1", Self.controller)
            #expect(await call(peers, both) == "started 1001")
        }
    }

    @Test func `foreign, expired and revoked certificates are refused before any request`()
        async throws
    {
        let revoked = try authority.tls(Self.controller)
        let foreign = try PeerAuthority().tls(Self.controller)
        let expired = try authority.tls(Self.controller, validity: PeerAuthority.over)
        let server = try authority.tls(Self.broker, revoked: [revoked])
        try await with(server) { peers in
            for (tls, reason) in [
                (revoked, "on the list of refused ones"), (expired, "the certificate has expired"),
            ] {
                let before = refusals(peers)
                #expect(await call(peers, tls) != "started 1001")
                try await eventually("it is said") {
                    peers.log.last("Refused inter-broker peer")?.text.contains(reason) == true
                }
                #expect(refusals(peers) == before + 1)
            }
            // The caller does not believe the server either.
            #expect(await call(peers, foreign).contains("no trusted authority has signed"))
            #expect(peers.metrics.requests(.startPartitionRaftGroup, "server", "ok") == 0)
        }
    }

    @Test func `nothing is sent to a daemon that is not the one that was meant`() async throws {
        let caller = try authority.tls(Self.controller)
        try await with(try authority.tls("martlet://broker/3")) { peers in
            #expect(
                await call(peers, caller)
                    == """
                    failed to connect to broker \(peers.address): the certificate names \
                    martlet://broker/3, not martlet://broker/2
                    """
            )
            #expect(peers.log.last("Handling inter-broker request") == nil)
        }
        // Whoever looks for the controllers may know nothing but their addresses.
        let peer = ExpectedPeer(tls: caller, role: .controller, id: nil)
        #expect(peer.complaint(of: caller.identity.certificate) == nil)
        let broker = try authority.tls(Self.broker).identity.certificate
        #expect(peer.complaint(of: broker)?.hasSuffix("not a controller") == true)
    }

    /// The fault is known by its words, which TLS and `PeerNames` choose.
    @Test func `a caller knows when the certificate of the other side is at fault`() async throws {
        let revoked = try authority.tls(Self.broker)
        let caller = try authority.tls(Self.controller, revoked: [revoked])
        let cases: [(server: PeerTLS?, isAtFault: Bool)] = [
            (revoked, true), (try authority.tls(Self.broker, validity: PeerAuthority.over), true),
            (try authority.tls(Self.broker, validity: PeerAuthority.early), true),
            (try PeerAuthority().tls(Self.broker), true),
            (try authority.tls("martlet://broker/3"), true),
            // It speaks no TLS, or it refuses the caller's certificate.
            (nil, false), (try authority.tls(Self.broker, revoked: [caller]), false),
        ]
        for (server, isAtFault) in cases {
            try await with(server) { peers in
                let error = await #expect(throws: InterBrokerError.self) {
                    try await send(peers, caller)
                }
                #expect((error?.certificateFault != nil) == isAtFault, "\(error as Any)")
            }
        }
    }

    @Test func `a certificate counts more than the address from which a daemon calls`() async throws
    {
        let table = [
            RequestConfig(
                .deleteTopics,
                .metadataWrite,
                ClosureHandler<ControllerDeleteTopicsRequest> { _, context in
                    // As for the address that a broker registers.
                    let isThere = await context.comesFrom("192.0.2.7:9192") == true
                    return isThere ? .success(.init(topics: [])) : .failure(Refusal("elsewhere"))
                }
            )
        ]
        let server = try authority.tls("martlet://controller/2", isOptional: true)
        let caller = try authority.tls("martlet://broker/3", "martlet://broker/4")
        let change: (inout ListenerOptions, inout PeerChecks) -> Void = { options, checks in
            options.tls = server
            checks.role = .controller
            checks.placeOf = { _, id in id == 3 ? .at(["192.0.2.7:9192"]) : .nowhere }
        }
        try await Peers.with(table, change: change) { peers in
            func delete(_ id: Int32, _ tls: PeerTLS?) async -> String {
                var (options, sender) = (peers.call, Peers.broker)
                (options.tls, sender.id) = (tls, id)
                do {
                    let request = ControllerDeleteTopicsRequest(topics: [])
                    _ = try await sendRequest(
                        request,
                        to: peers.target,
                        from: sender,
                        options: options
                    )
                    return "done"
                } catch {
                    return error.description
                }
            }
            #expect(await delete(3, caller) == "done")
            #expect(await delete(3, nil).hasPrefix("broker 3 is known at 192.0.2.7"))
            #expect(await delete(4, caller) == "unknown peer: broker 4")
        }
    }

    // MARK: From no TLS to TLS

    @Test func `whoever speaks no TLS hears that it is required`() async throws {
        try await with(try authority.tls(Self.broker)) { peers in
            let answer = await call(peers, nil)
            #expect(answer.contains("TLS required: peer_tls.mode is on here"))
            #expect(refusals(peers) == 1)
        }
        try await with(nil) { peers in
            let answer = await call(peers, try authority.tls(Self.controller))
            // The listener's words may be lost when it closes with unread bytes.
            #expect(
                answer.contains("the other side does not speak TLS")
                    || answer.contains("ended within the TLS handshake")
            )
            #expect(refusals(peers) == 1)
            #expect(peers.log.texts.contains { $0.contains("peer_tls.mode is off here") })
        }
    }

    @Test func `a cluster goes over to TLS in steps that all understand each other`() async throws {
        func step(_ uri: String, _ number: Int) throws -> PeerTLS? {
            number == 0 ? nil : try authority.tls(uri, isOptional: number == 1)
        }
        // Off, optional, on: neighbours are on the way at the same time.
        for (server, caller) in [(0, 1), (1, 0), (1, 1), (1, 2), (2, 1), (2, 2)] {
            try await with(try step(Self.broker, server)) { peers in
                let tls = try step(Self.controller, caller)
                for _ in 0..<2 { #expect(await call(peers, tls) == "started 1001") }
                let isPlain = peers.log.texts.contains { $0.hasSuffix("is optional here)") }
                #expect(isPlain == (server == 1 && caller == 0), "\(caller) to \(server)")
                let isCalledPlain = peers.log.last("Calling") != nil
                #expect(isCalledPlain == (server == 0), "\(caller) to \(server)")
            }
        }
    }

    @Test func `a daemon that was called without TLS may demand it a moment later`() async throws {
        let caller = try authority.tls(Self.controller, isOptional: true)
        try await with(try authority.tls(Self.broker)) { peers in
            caller.failed(at: peers.address.description)
            #expect(await call(peers, caller).contains("TLS required"))
            #expect(await call(peers, caller) == "started 1001")
        }
    }

    @Test func `a daemon without TLS is tried again after a minute, and warned of once a day`() {
        var plain = PlainPeers()
        let start = NIODeadline.now()
        #expect(plain.isTried(at: "b1:1", now: start))
        plain.failed(at: "b1:1", now: start)
        #expect(!plain.isTried(at: "b1:1", now: start + .seconds(59)))
        #expect(plain.isTried(at: "b2:1", now: start))
        #expect(plain.isTried(at: "b1:1", now: start + .seconds(60)))
        // A daemon that stops ends connections as well.
        let later = start + .minutes(5)
        plain.ended(at: "b1:1", now: later)
        #expect(plain.isTried(at: "b1:1", now: later))
        plain.answered(at: "b1:1")
        plain.ended(at: "b1:1", now: later)
        #expect(plain.isTried(at: "b1:1", now: later))
        plain.ended(at: "b1:1", now: later + .seconds(1))
        #expect(!plain.isTried(at: "b1:1", now: later + .seconds(1)))
        plain.isRequired(at: "b1:1")
        #expect(plain.isTried(at: "b1:1", now: later + .seconds(1)))
        let calls = [("b1", 0), ("b2", 0), ("b1", 23), ("b1", 24)]
        let isWarned = calls.map { plain.warns(of: $0, now: start + .hours(Int64($1))) }
        #expect(isWarned == [true, true, false, true])
        // However many there are, the memory and the journal have a limit.
        let lines = (0..<5_000).filter { plain.warns(of: "host-\($0)", now: start + .hours(24)) }
        #expect(lines.count < PlainPeers.countMax)
    }

    // MARK: Strangers

    @Test func `half a handshake gives way to newer ones`() async throws {
        let caller = try authority.tls(Self.controller)
        let few: (inout ListenerOptions, inout PeerChecks) -> Void = { options, _ in
            options.handshakesMax = 2
        }
        try await with(try authority.tls(Self.broker), change: few) { peers in
            var strangers: [RawPeer] = []
            for _ in 0..<5 {
                let stranger = try await RawPeer(to: peers.address)
                await stranger.send(ByteBuffer(bytes: [0x16, 3, 1]))
                strangers.append(stranger)
            }
            try await eventually("three are closed") {
                strangers.count { !$0.channel.isActive } == 3
            }
            #expect(peers.metrics.refusals("too_many_connections") == 3)
            #expect(refusals(peers) == 0)
            #expect(await call(peers, caller) == "started 1001")
            for stranger in strangers { await stranger.close() }
        }
    }

    @Test func `with few files, strangers at many addresses leave room for daemons`() async throws {
        let caller = try authority.tls(Self.controller)
        let few: (inout ListenerOptions, inout PeerChecks) -> Void = { options, _ in
            options.fit(sockets: 192, of: 1_024)
        }
        try await with(try authority.tls(Self.broker), change: few) { peers in
            #expect(await call(peers, caller) == "started 1001")
            var strangers: [RawPeer] = []
            for host in 1...96 {
                strangers.append(try await RawPeer(to: peers.address, from: "127.0.1.\(host)"))
            }
            try await eventually("half of the places are free") {
                strangers.count { $0.channel.isActive } <= 48
            }
            #expect(peers.metrics.refusals("too_many_connections") == 48)
            #expect(await call(peers, caller) == "started 1001")
            for stranger in strangers { await stranger.close() }
        }
    }

    /// Lets one stranger connect twice, and all of them five times, and then not for an hour.
    private static func ration(_ options: inout ListenerOptions) {
        options.eachStranger = PeerAddresses.Rate(burst: 2, pause: .hours(1))
        options.allStrangers = PeerAddresses.Rate(burst: 5, pause: .hours(1))
    }

    @Test func `strangers who connect too often are closed at once, and daemons are not`()
        async throws
    {
        let caller = try authority.tls(Self.controller)
        let server = try authority.tls(Self.broker)
        let change: (inout ListenerOptions, inout PeerChecks) -> Void = { options, _ in
            Self.ration(&options)
        }
        try await with(server, change: change) { peers in
            #expect(await call(peers, caller) == "started 1001")
            var strangers: [RawPeer] = []
            for host in [9, 9, 9, 9, 10, 11, 12, 13] {
                strangers.append(try await RawPeer(to: peers.address, from: "127.0.0.\(host)"))
            }
            for place in [2, 3, 6, 7] { #expect(try await strangers[place].closed() == "") }
            #expect(peers.metrics.refusals("too_many_connections") == 4)
            for _ in 0..<4 { #expect(await call(peers, caller) == "started 1001") }
            for stranger in strangers { await stranger.close() }
        }
    }

    @Test func `a daemon that has not called yet gets through a flood if the cluster names it`()
        async throws
    {
        let caller = try authority.tls(Self.controller)
        let change: (inout ListenerOptions, inout PeerChecks) -> Void = { options, checks in
            Self.ration(&options)
            checks.members = { ["127.0.0.1:9190"] }
        }
        try await with(try authority.tls(Self.broker), change: change) { peers in
            for host in 10..<16 {
                await (try RawPeer(to: peers.address, from: "127.0.0.\(host)")).close()
            }
            while await call(peers, caller) != "started 1001" {
                try await Task.sleep(for: .milliseconds(5))
            }
        }
    }

    @Test func `daemons are also told from a crowd that keeps to its rate`() async throws {
        let change: (inout ListenerOptions, inout PeerChecks) -> Void = { _, checks in
            checks.members = { ["127.0.0.1:9190"] }
        }
        try await with(try authority.tls(Self.broker), change: change) { peers in
            var strangers: [RawPeer] = []
            for host in 1...ListenerShared.crowdMin {
                strangers.append(try await RawPeer(to: peers.address, from: "127.0.1.\(host)"))
            }
            // Its other end is at the member's address.
            let channel = strangers[0].channel
            try await eventually("the member is no stranger") {
                peers.listener.shared.isOfDaemon(channel)
            }
            #expect(peers.metrics.refusals("too_many_connections") == 0)
            for stranger in strangers { await stranger.close() }
        }
    }

    @Test func `strangers get new turns with time, and take little memory`() {
        let options = ListenerOptions()
        var addresses = PeerAddresses(
            eachStranger: options.eachStranger,
            allStrangers: options.allStrangers
        )
        let (one, start) = (IPAddressBits(high: 1, low: 0), NIODeadline.now())
        #expect((0..<1_000).count { _ in addresses.admits(one, now: start) } == 64)
        #expect((0..<1_000).count { _ in addresses.admits(one, now: start + .seconds(1)) } == 20)
        // A new address in each millisecond, for a minute.
        let admitted = (2_000..<62_000).count { number in
            let address = IPAddressBits(high: 2, low: UInt64(number))
            return addresses.admits(address, now: start + .milliseconds(Int64(number)))
        }
        #expect((6_000...6_256).contains(admitted) && addresses.count <= 1_024)
    }

    @Test func `who says nothing is not waited for`() async throws {
        let hasty: (inout ListenerOptions, inout PeerChecks) -> Void = { options, _ in
            options.requestTimeout = .milliseconds(50)
        }
        try await with(try authority.tls(Self.broker), change: hasty) { peers in
            let stranger = try await RawPeer(to: peers.address)
            #expect(try await stranger.closed() == "")
            #expect(peers.log.last("Refused") == nil)
        }
    }
}
