import InterBrokerProtocol
import Model
import NIOCore
import NIOPosix
import Raft
import RaftHost
import RaftLog
import Synchronization
import Telemetry
import Testing

@testable import RaftTransport

/// Streams that take less than is sent.
@Suite struct CongestionTests {
    @Test func `a receiver that does not read bounds the sender's memory`() async throws {
        let server = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .childChannelOption(.autoRead, value: false)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandler(SilentAfterHello())
                }
            }
            .bind(host: "127.0.0.1", port: 0).get()
        let port = try #require(server.localAddress?.port)
        let first = try await Node(1) { options in
            options.queueBytesMax = 1 << 20
            options.silenceMax = .seconds(60)
        }
        try await first.on { $0.book.addresses[2] = "127.0.0.1:\(port)" }
        let (from, to) = (first.node(), NodeID(owner: 2, incarnation: 1))
        try await eventually("messages are dropped") {
            try await first.on { parts in
                let payload = try Messages.batchPayload(bytes: 200_000)
                for index in 0..<10 {
                    var message = Messages.append([payload], index: LogIndex(UInt64(index)))
                    (message.from, message.to) = (from, to)
                    parts.transport.send(1001, message, chain: nil, on: .live)
                }
                parts.transport.flush()
                #expect(parts.transport.queuedBytes(of: 2) <= 1 << 20 + 220_000)
                return parts.sink.events.contains(.unreachable(1001, to))
                    && parts.transport.queuedBytes(of: 2) > 800_000
            }
        }
        try await first.stop()
        try await server.close()
    }

    @Test func `what waits on the lane for catching up holds up nothing else`() async throws {
        let (server, live) = try await Self.server(reading: .live)
        let first = try await Node(1) { options in
            options.queueBytesMax = 8 << 20
            options.catchUpBytesMax = 1 << 20
            options.silenceMax = .seconds(60)
        }
        let (from, to) = try await Self.point(first, at: server)
        #expect(try await first.on { $0.transport.takesCatchUp(to: 2) })
        try await eventually("the lane for catching up is full") {
            try await first.on { parts in
                var message = try Self.newAppend()
                (message.from, message.to) = (from, to)
                parts.transport.send(1001, message, chain: nil, on: .catchUp)
                parts.transport.flush()
                return !parts.transport.takesCatchUp(to: 2)
                    && parts.sink.events.contains(.unreachable(1001, to))
            }
        }
        let before = live.count
        try await first.on { parts in
            let beat = Message(type: .heartbeat, to: to, from: from, term: 1)
            parts.transport.send(1001, beat, chain: nil, on: .live)
            parts.transport.flush()
        }
        try await eventually("the heartbeat has arrived") {
            live.count > before
        }
        #expect(try await first.on { $0.transport.queuedBytes(of: 2) } == 0)
        try await first.stop()
        try await server.close()
    }

    @Test func `a long lane for catching up stops reads before it drops anything`() async throws {
        let (server, _) = try await Self.server(reading: .live)
        let first = try await Node(1) { options in
            options.queueBytesMax = 1 << 20
            options.catchUpBytesMax = 4 << 20
            options.silenceMax = .seconds(600)
        }
        let (from, to) = try await Self.point(first, at: server)
        try await eventually("the lane takes no more") {
            try await first.on { parts in
                var message = try Self.newAppend()
                (message.from, message.to) = (from, to)
                parts.transport.send(1001, message, chain: nil, on: .catchUp)
                parts.transport.flush()
                return !parts.transport.takesCatchUp(to: 2)
            }
        }
        try await first.stop()
        try await server.close()
    }

    @Test func `a peer that does not read is no slow network`() async throws {
        let (server, _) = try await Self.server(reading: .catchUp)
        let first = try await Node(1) { $0.silenceMax = .seconds(600) }
        let (from, to) = try await Self.point(first, at: server)
        try await eventually("much waits, but not for the network") {
            try await first.on { parts in
                guard parts.transport.queuedBytes(of: 2) < 2 << 20 else {
                    return parts.transport.traffic()[2]?.isBackedUp == false
                }
                var message = try Self.newAppend()
                (message.from, message.to) = (from, to)
                parts.transport.send(1001, message, chain: nil, on: .live)
                parts.transport.flush()
                return false
            }
        }
        try await first.stop()
        try await server.close()
    }

    @Test func `heartbeats and votes pass the entries that wait for a slow network`() async throws {
        let (server, passed) = try await Self.server(reading: .catchUp)
        let first = try await Node(1) { options in
            options.silenceMax = .seconds(600)
            options.congestionTime = .seconds(600)
        }
        let (from, to) = try await Self.point(first, at: server)
        try await eventually("a round of heartbeats has passed") {
            try await first.on { parts in
                var message = try Self.newAppend()
                (message.from, message.to) = (from, to)
                parts.transport.send(1001, message, chain: nil, on: .live)
                parts.transport.send(HeartbeatRound(number: 1, beats: []), to: 2)
                parts.transport.flush()
            }
            return passed.count > 0
        }
        // An append must stay behind the others, even an empty one: it would be rejected.
        for type in [MessageType.heartbeat, .heartbeatResponse, .preVote, .vote, .append] {
            let passes = try await first.on { parts in
                let message = Message(type: type, to: to, from: from, term: 1)
                parts.transport.send(1001, message, chain: nil, on: .live)
                defer { parts.transport.flush() }
                return parts.transport.queuedBytes(of: 2, on: .catchUp) > 0
            }
            #expect(passes == (type != .append), "\(type)")
        }
        try await first.stop()
        try await server.close()
    }

    @Test func `heartbeats do not pass entries that the network loses`() async throws {
        let (server, passed) = try await Self.server(reading: .catchUp, losesOther: true)
        let first = try await Node(1) { options in
            options.silenceMax = .seconds(600)
            options.stuckTime = .milliseconds(100)
        }
        let (from, to) = try await Self.point(first, at: server)
        let beat = Message(type: .heartbeat, to: to, from: from, term: 1)
        try await eventually("the other lane is open, and much waits") {
            try await first.on { parts in
                var message = try Self.newAppend()
                (message.from, message.to) = (from, to)
                parts.transport.send(1001, message, chain: nil, on: .live)
                parts.transport.send(1001, beat, chain: nil, on: .catchUp)
                parts.transport.flush()
                return passed.count > 0 && parts.transport.queuedBytes(of: 2) > 5 << 20
            }
        }
        try await eventually("a heartbeat stays behind the entries") {
            try await first.on { parts in
                // Looking at the long queue keeps it congested.
                _ = parts.transport.queuedBytes(of: 2)
                parts.transport.send(1001, beat, chain: nil, on: .live)
                defer { parts.transport.flush() }
                return parts.transport.queuedBytes(of: 2, on: .catchUp) == 0
            }
        }
        try await first.stop()
        try await server.close()
    }

    @Test func `entries that still wait are not queued again`() async throws {
        let (server, _) = try await Self.server(reading: .catchUp)
        let first = try await Node(1) { $0.silenceMax = .seconds(600) }
        let (from, to) = try await Self.point(first, at: server)
        try await eventually("much waits") {
            try await first.on { parts in
                var message = try Self.newAppend()
                (message.from, message.to) = (from, to)
                parts.transport.send(1001, message, chain: nil, on: .live)
                parts.transport.flush()
                return parts.transport.queuedBytes(of: 2) > 5 << 20
            }
        }
        let queued = try await first.on { parts in
            var probe = try Self.newAppend()
            (probe.from, probe.to) = (from, to)
            var later = probe
            later.term += 1
            let sent: [(RaftGroupID, Message)] = [
                (1001, probe), (1001, probe), (1002, probe), (1001, probe), (1001, later),
            ]
            return sent.map { group, message in
                let before = parts.transport.queuedBytes(of: 2)
                parts.transport.send(group, message, chain: nil, on: .live)
                return parts.transport.queuedBytes(of: 2) > before
            }
        }
        #expect(queued == [true, false, true, false, true])
        try await first.stop()
        try await server.close()
    }

    @Test func `entries are not repeated behind a short queue that does not move`() async throws {
        let (server, _) = try await Self.server(reading: .catchUp)
        let first = try await Node(1) { options in
            options.silenceMax = .seconds(600)
            options.congestionBytes = .max
        }
        let (from, to) = try await Self.point(first, at: server)
        try await eventually("a repeat is left out") {
            try await first.on { parts in
                var probe = try Self.newAppend(bytes: 20_000)
                (probe.from, probe.to) = (from, to)
                parts.transport.send(1001, probe, chain: nil, on: .live)
                parts.transport.flush()
                let before = parts.transport.queuedBytes(of: 2)
                parts.transport.send(1001, probe, chain: nil, on: .live)
                defer { parts.transport.flush() }
                // A stream that is closed or full leaves everything out.
                let isTaking = parts.transport.traffic()[2] != nil && before < 60 << 20
                return isTaking && parts.transport.queuedBytes(of: 2) == before
            }
        }
        try await first.stop()
        try await server.close()
    }

    @Test func `many repeats in one turn do not fill an empty queue`() async throws {
        let (server, _) = try await Self.server(reading: .catchUp)
        let first = try await Node(1) { $0.silenceMax = .seconds(600) }
        let (from, to) = try await Self.point(first, at: server)
        // So a leader takes the answers to heartbeats that have waited together.
        let queued = try await first.on { parts in
            var probe = try Self.newAppend()
            (probe.from, probe.to) = (from, to)
            for _ in 0..<50 { parts.transport.send(1001, probe, chain: nil, on: .live) }
            return parts.transport.queuedBytes(of: 2)
        }
        #expect(queued < 2 << 20)
        try await first.stop()
        try await server.close()
    }

    @Test func `the gauge shows that a queue has run empty`() async throws {
        let (server, passed) = try await Self.server(reading: .live)
        let registry = MetricsRegistry()
        let first = try await Node(1) { $0.metrics = registry }
        let (from, to) = try await Self.point(first, at: server)
        for count in [1, 200] {
            try await first.on { parts in
                for _ in 0..<count {
                    var message = try Self.newAppend()
                    (message.from, message.to) = (from, to)
                    parts.transport.send(1001, message, chain: nil, on: .live)
                }
                parts.transport.flush()
            }
            try await eventually("all has arrived") { passed.count >= count * 200_000 }
        }
        let line = #"martlet_raft_transport_queue_bytes{peer="2",lane="live"} 0"#
        try await eventually("nothing waits") {
            _ = try await first.on { $0.transport.traffic() }
            return registry.prometheusText().contains(line)
        }
        try await first.stop()
        try await server.close()
    }

    @Test func `entries are queued again when they have arrived, or after a snapshot`() throws {
        var waiting = WaitingAppends()
        let probe = try Self.newAppend()
        waiting.note(probe, of: 1001, end: 100)
        #expect(waiting.isRepeat(probe, of: 1001) { 99 })
        #expect(!waiting.isRepeat(probe, of: 1001) { 100 })
        #expect(!waiting.isRepeat(Messages.append([], index: probe.index), of: 1001) { 0 })
        waiting.note(Message(type: .snapshot, to: probe.to), of: 1001, end: 200)
        #expect(!waiting.isRepeat(probe, of: 1001) { 0 })
    }

    @Test func `snapshots and several repaired entries are not queued again`() throws {
        var waiting = WaitingAppends()
        var (one, other) = (try Self.newAppend(), try Self.newAppend())
        let probe = one
        (one.context, other.context) = (7, 7)
        let snapshot = Message(type: .snapshot, to: one.to)
        for message in [one, other, snapshot] { waiting.note(message, of: 1001, end: 100) }
        for message in [one, other, snapshot] {
            #expect(waiting.isRepeat(message, of: 1001) { 99 })
        }
        #expect(!waiting.isRepeat(probe, of: 1001) { 99 })
    }

    private static let lastIndex = Atomic<UInt64>(0)

    /// An append that repeats no other one.
    private static func newAppend(bytes: Int = 200_000) throws -> Message {
        let index = lastIndex.add(1, ordering: .relaxed).newValue
        return Messages.append([try Messages.batchPayload(bytes: bytes)], index: LogIndex(index))
    }

    /// Makes a server the peer 2 of a node; gives a replica of each.
    private static func point(
        _ node: Node,
        at server: any Channel
    ) async throws -> (from: NodeID, to: NodeID) {
        let port = try #require(server.localAddress?.port)
        try await node.on { $0.book.addresses[2] = "127.0.0.1:\(port)" }
        return (node.node(), NodeID(owner: 2, incarnation: 1))
    }

    /// A peer that counts the bytes of one lane, and reads nothing of the other one.
    ///
    /// - Parameter losesOther: whether its kernel does not even acknowledge the other one.
    private static func server(
        reading lane: RaftLane,
        losesOther: Bool = false
    ) async throws -> (any Channel, ByteCounter) {
        let counter = ByteCounter()
        let server = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .childChannelOption(.autoRead, value: false)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandler(
                        SilentAfterHello(reading: lane, losesOther: losesOther) { counter.add($0) }
                    )
                }
            }
            .bind(host: "127.0.0.1", port: 0).get()
        return (server, counter)
    }
}

/// Counts what arrives, on whatever thread.
private final class ByteCounter: Sendable {
    private let bytes = Atomic(0)

    var count: Int { bytes.load(ordering: .relaxed) }

    func add(_ count: Int) { bytes.wrappingAdd(count, ordering: .relaxed) }
}

/// Answers the first request like a listener and reads nothing afterwards, unless it is for the
/// given lane and somebody counts its bytes.
private final class SilentAfterHello: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer
    private let lane: RaftLane
    private let losesOther: Bool
    private let count: ((Int) -> Void)?
    private var isOpen = false

    init(reading lane: RaftLane = .live, losesOther: Bool = false, count: ((Int) -> Void)? = nil) {
        self.lane = lane
        self.losesOther = losesOther
        self.count = count
    }

    func channelActive(context: ChannelHandlerContext) { context.read() }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let bytes = unwrapInboundIn(data)
        if isOpen {
            count?(bytes.readableBytes)
            return context.read()
        }
        isOpen = true
        let json =
            #"{"success":true,"session":"00000000-0000-0001-0000-000000000001"}"#
        var answer = ByteBuffer(integer: Int32(json.utf8.count))
        answer.writeString(json)
        context.writeAndFlush(wrapOutboundOut(answer), promise: nil)
        let isRead = String(buffer: bytes).contains(#""lane":"\#(lane.name.rawValue)""#)
        if count != nil, isRead { context.read() }
        guard losesOther, !isRead else { return }
        // With Linux's `IP_MINTTL` at its highest, ordinary packets are dropped without a word.
        let option = ChannelOptions.Types.SocketOption(
            level: .ip,
            name: NIOBSDSocket.Option(rawValue: 21)
        )
        try? context.channel.syncOptions?.setOption(option, value: 255)
    }
}
