import CoreMetrics
import InterBroker
import InterBrokerProtocol
import Model
import NIOCore
import NIOPosix
import Raft
import RaftHost

/// A stream to one peer: opened when something is to be sent, and again when it is lost.
///
/// - Thread: the transport's event loop.
/// - Invariant: `queuedBytes` exceeds its limit by one message at most.
final class PeerStream {
    private enum State {
        /// Nothing is to be sent, or the pause after a failure is over.
        case idle
        case opening(Task<Void, Never>)
        case open(any Channel)
        /// A failure was a short time ago: until then, messages are dropped.
        case pausing(Scheduled<Void>)
        case shutDown
    }

    let key: StreamKey
    var isUnflushed = false
    private unowned let transport: StreamTransport
    private let metrics: PeerMetrics
    private var state = State.idle
    private var writer: FrameWriter
    /// The bytes that the channel held when it was last asked.
    private var channelBytes = 0
    /// The bytes that were ever given to a channel.
    private var writtenBytes = 0
    /// Until when the stream counts as congested; nil if it does not.
    private var congestedUntil: NIODeadline?
    private var pause: TimeAmount
    private var openedAt = NIODeadline.uptimeNanoseconds(0)
    /// The snapshots that were sent on this stream.
    ///
    /// If it is lost, their senders are told, and need not wait for `snapshotTicksMax`.
    private var snapshots: [RaftGroupID: Message] = [:]
    /// At this size the list is emptied: a stream hears neither of arrivals nor of deleted groups.
    private static let snapshotsMax = 4_096
    private var waitingAppends = WaitingAppends()
    /// Whether bytes that were written at the look before the last one had not arrived at the last.
    private var isLate = false
    /// When it was last asked what has arrived, and how many bytes were written by then.
    private var lastLook = (time: NIODeadline.uptimeNanoseconds(0), writtenBytes: 0)
    /// Less than a tick, so that each heartbeat brings a look.
    private static let lookPause = TimeAmount.milliseconds(50)
    /// When the peer was last found to take what is sent, and how much it had acknowledged then.
    private var lastProgress = (time: NIODeadline.uptimeNanoseconds(0), acknowledged: -1)
    /// When the kernel was last asked about that.
    private var progressLookedAt = NIODeadline.uptimeNanoseconds(0)
    /// Whether the failure of this time is in the log already.
    private var isFailureLogged = false

    init(_ key: StreamKey, transport: StreamTransport, metrics: PeerMetrics) {
        self.key = key
        self.transport = transport
        self.metrics = metrics
        self.pause = transport.options.backoffMin
        self.writer = FrameWriter(allocator: ByteBufferAllocator(), encoded: transport.encoded)
    }

    private var queuedBytes: Int { writer.bytes + channelBytes }

    /// How many bytes wait now.
    func countQueuedBytes() -> Int {
        if case .open(let channel) = state { countChannelBytes(channel) }
        return queuedBytes
    }

    var isOpen: Bool { if case .open = state { true } else { false } }

    /// How many bytes have left so far: the kernel has taken them, or they were lost.
    ///
    /// It is asked every second, so the gauge follows a queue to which nothing more is added.
    func countSentBytes() -> Int {
        if case .open(let channel) = state { countChannelBytes(channel) }
        metrics.showQueue(channelBytes, on: key.lane)
        return writtenBytes - channelBytes
    }

    /// How many bytes have reached the peer's kernel, or were lost; with TLS a few less.
    private func countArrivedBytes() -> Int {
        guard case .open(let channel) = state else { return writtenBytes }
        return countSentBytes() - KernelQueue(of: channel).bytes
    }

    /// Finds out whether bytes are long under way.
    ///
    /// The channel does not show that: the kernel takes megabytes, many seconds of a slow link.
    private func lookAtDelay() {
        let now = NIODeadline.now()
        guard now - lastLook.time >= Self.lookPause else { return }
        isLate = countArrivedBytes() < lastLook.writtenBytes
        lastLook = (now, writtenBytes)
        if !isLate, channelBytes == 0 { waitingAppends.removeAll() }
    }

    /// Whether much waits for the network, and not for a peer that is too busy to read.
    ///
    /// Such a peer's kernel acknowledges all and then takes no more, so no packet is on its way.
    var waitsForNetwork: Bool {
        guard case .open(let channel) = state,
            countQueuedBytes() >= transport.options.congestionBytes
        else { return false }
        return KernelQueue(of: channel).packets > 0
    }

    /// Whether the network has lately taken much less than was sent.
    ///
    /// It holds for a while, since the kernel still has megabytes when nothing waits here any more.
    var isCongested: Bool {
        if let end = congestedUntil, end < .now() { congestedUntil = nil }
        return congestedUntil != nil
    }

    /// Whether packets are on their way and none has arrived for long; ask regularly.
    ///
    /// A network may carry small packets and lose all large ones. A leader whose heartbeats passed
    /// its entries then would stay for ever, and commit nothing.
    func isStuck() -> Bool {
        guard case .open(let channel) = state else { return false }
        let now = NIODeadline.now()
        if now - progressLookedAt >= Self.lookPause {
            progressLookedAt = now
            let queue = KernelQueue(of: channel)
            if queue.packets == 0 || queue.acknowledged != lastProgress.acknowledged {
                lastProgress = (now, queue.acknowledged)
            }
        }
        return now - lastProgress.time >= transport.options.stuckTime
    }

    /// Whether it is open and has no more waiting than another stream; opens it if there is none.
    func mayOvertake(_ other: PeerStream) -> Bool {
        if case .idle = state { open() }
        guard case .open(let channel) = state else { return false }
        if channelBytes > 0 { countChannelBytes(channel) }
        return channelBytes <= other.channelBytes
    }

    func send(_ group: RaftGroupID, _ message: Message, chain: UInt64?) {
        if waitingAppends.isRepeat(message, of: group, arrivedBytes: countArrivedBytes) { return }
        if let loss = admit() { return drop(group, message, loss) }
        guard writer.append(group, message, chain: chain) else {
            LogLines.tooLarge(transport.name(of: key), group, transport.logger)
            return drop(group, message, .tooLarge)
        }
        // A short queue costs no look-up.
        if isLate || !waitingAppends.isEmpty || queuedBytes >= transport.options.congestionBytes {
            waitingAppends.note(message, of: group, end: writtenBytes + writer.bytes)
        }
        if message.type == .snapshot {
            if snapshots.count >= Self.snapshotsMax { snapshots = [:] }
            // Only the receiver is kept: the snapshot's bytes would hold memory.
            snapshots[group] = Message(type: .snapshot, to: message.to)
        }
    }

    func send(_ round: HeartbeatRound) {
        if let loss = admit() { return metrics.lose(loss) }
        if !writer.append(round) { metrics.lose(.tooLarge) }
    }

    func send(_ answers: HeartbeatAnswers) {
        if let loss = admit() { return metrics.lose(loss) }
        if !writer.append(answers) { metrics.lose(.tooLarge) }
    }

    /// Why nothing can be queued now, or nil if it can; opens the stream if there is none.
    private func admit() -> PeerMetrics.Loss? {
        switch state {
        case .idle:
            open()
            // Without an address it pauses, and nobody would send or drop what is queued then.
            if case .pausing = state { return .notConnected }
            return nil
        case .opening:
            let limit = min(
                transport.options.connectingBytesMax,
                transport.options.queueBytesMax
            )
            return writer.bytes < limit ? nil : .overflow
        case .open(let channel):
            let limit = transport.options.queueBytesMax(on: key.lane)
            guard queuedBytes >= limit else { return nil }
            countChannelBytes(channel)
            return queuedBytes < limit ? nil : .overflow
        case .pausing, .shutDown: return .notConnected
        }
    }

    func flush() {
        guard case .open(let channel) = state, !writer.isEmpty else { return }
        writer.notes = transport.notes
        metrics.sent.increment(by: writer.messages)
        metrics.sentBytes.increment(by: writer.bytes)
        writtenBytes += writer.bytes
        for part in writer.take() { channel.write(part, promise: nil) }
        channel.flush()
        countChannelBytes(channel)
        lookAtDelay()
        metrics.showQueue(channelBytes, on: key.lane)
    }

    func shutdown() {
        switch state {
        case .opening(let task): task.cancel()
        case .open(let channel): channel.close(promise: nil)
        case .pausing(let pause): pause.cancel()
        case .idle, .shutDown: break
        }
        state = .shutDown
        writer.removeAll()
    }

    /// Ends the pause after a failure.
    func retryNow() {
        guard case .pausing(let scheduled) = state else { return }
        scheduled.cancel()
        pause = transport.options.backoffMin
        state = .idle
    }

    private func drop(_ group: RaftGroupID, _ message: Message, _ loss: PeerMetrics.Loss) {
        metrics.lose(loss)
        transport.reportLoss(group, of: message)
    }

    private func countChannelBytes(_ channel: any Channel) {
        let bytes = try? channel.syncOptions?.getOption(.bufferedWritableBytes)
        channelBytes = bytes ?? 0
        if channelBytes >= transport.options.congestionBytes {
            congestedUntil = .now() + transport.options.congestionTime
        }
    }
}

// MARK: Opening

extension PeerStream {
    private func open() {
        guard let address = transport.address(of: key.peer) else { return startPause() }
        let identity = transport.identity
        let caller = InterBrokerCaller(
            role: identity.role,
            id: identity.id,
            clusterID: identity.clusterID()
        )
        let hello = RaftStreamRequest(
            session: identity.session,
            formatVersion: RaftStreamRequest.currentFormatVersion,
            lane: key.lane.name
        )
        let eventLoop = transport.eventLoop
        var options = CallOptions(logger: transport.logger)
        options.connectTimeout = transport.options.openTimeout
        options.deadline = transport.options.openTimeout
        options.group = eventLoop
        options.source = transport.options.source
        options.tls = transport.options.tls
        options.metrics = transport.options.metrics
        let target = InterBrokerTarget(id: key.peer, address: address)
        let bound = NIOLoopBound(self, eventLoop: eventLoop)
        let call = options
        state = .opening(
            Task {
                do throws(InterBrokerError) {
                    let (channel, _) = try await openRaftStream(
                        target,
                        hello: hello,
                        from: caller,
                        options: call
                    )
                    eventLoop.execute { bound.value.opened(channel, address) }
                } catch {
                    eventLoop.execute { bound.value.openFailed(error) }
                }
            }
        )
    }

    private func opened(_ channel: any Channel, _ address: String) {
        guard case .opening = state, channel.isActive else {
            channel.close(promise: nil)
            if case .opening = state { lost() }
            return
        }
        do {
            let bound = NIOLoopBound(self, eventLoop: transport.eventLoop)
            try channel.pipeline.syncOperations.addHandler(
                EndWatcher { bound.value.channelEnded(channel) }
            )
        } catch {
            channel.close(promise: nil)
            return lost()
        }
        limitSilence(channel, transport.options.silenceMax)
        state = .open(channel)
        openedAt = .now()
        isFailureLogged = false
        LogLines.opened(transport.name(of: key), address, transport.logger)
        flush()
    }

    private func openFailed(_ error: InterBrokerError) {
        guard case .opening = state else { return }
        if !isFailureLogged {
            isFailureLogged = true
            LogLines.openFailed(transport.name(of: key), error, transport.logger)
        }
        lost()
    }

    private func channelEnded(_ ended: any Channel) {
        guard case .open(let channel) = state, channel === ended else { return }
        LogLines.lost(transport.name(of: key), transport.logger)
        // A stream that worked for a while was no failure: the peer may be back at once.
        if NIODeadline.now() - openedAt > transport.options.backoffMax {
            pause = transport.options.backoffMin
        }
        lost()
    }

    private func lost() {
        metrics.lose(.notConnected, writer.messages)
        for (group, message) in snapshots { transport.reportLoss(group, of: message) }
        snapshots = [:]
        waitingAppends.removeAll()
        (channelBytes, congestedUntil) = (0, nil)
        lastProgress = (.now(), -1)
        metrics.showQueue(0, on: key.lane)
        startPause()
    }

    private func startPause() {
        writer.removeAll()
        let bound = NIOLoopBound(self, eventLoop: transport.eventLoop)
        state = .pausing(
            transport.eventLoop.scheduleTask(in: pause) { bound.value.pauseEnded() }
        )
        pause = min(pause * 2, transport.options.backoffMax)
    }

    private func pauseEnded() {
        if case .pausing = state { state = .idle }
    }
}

/// Tells when a stream ends; what its receiver may say on it has no meaning yet.
private final class EndWatcher: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    private let ended: () -> Void

    init(ended: @escaping () -> Void) {
        self.ended = ended
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {}

    func channelInactive(context: ChannelHandlerContext) {
        ended()
        context.fireChannelInactive()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        context.close(promise: nil)
    }
}

/// Lets the kernel end a connection whose peer acknowledges nothing any more, or is gone.
func limitSilence(_ channel: any Channel, _ limit: TimeAmount) {
    guard let options = channel.syncOptions else { return }
    let seconds = max(1, limit.nanoseconds / 1_000_000_000)
    func set(_ name: NIOBSDSocket.Option, _ value: Int64) {
        let option = ChannelOptions.Types.SocketOption(level: .tcp, name: name)
        // A kernel without the option only notices later.
        try? options.setOption(option, value: SocketOptionValue(clamping: value))
    }
    try? options.setOption(.socketOption(.so_keepalive), value: 1)
    set(TCPOption.keepIdle, max(1, seconds / 2))
    set(TCPOption.keepInterval, 1)
    set(TCPOption.keepCount, max(1, seconds / 2))
    set(TCPOption.userTimeout, seconds * 1000)
}
