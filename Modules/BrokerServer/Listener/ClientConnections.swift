import Logging
import Model
import NIOCore
import Synchronization
import TLS
import Telemetry

/// The connections of Kafka clients: takes them in, has their answers sent once a turn, and closes
/// those on which nothing happens.
///
/// - Thread: the event loop of the connections.
final class ClientConnections {
    /// What clients' requests and answers hold.
    let memory: ClientMemory
    /// The connections that somebody has to come back to.
    let watch: ConnectionWatch
    /// Those that a replica in their rack has not served.
    var returned = ReturnedClients()
    private let options: ListenerLimits
    private let eventLoop: any EventLoop
    private var connectionsGauge: GaugePart
    private let metrics: BrokerMetrics
    private let logger: Logger
    private(set) var connections: [ObjectIdentifier: KafkaConnection] = [:]
    /// Those that still have to log in, or to show a certificate.
    private var strangers: Set<ObjectIdentifier> = []
    private let limits: SharedLimits
    /// Gives TLS handshakes their turns.
    private let handshakes: TLSHandshakeQueue
    /// Those with answers that became ready in this turn.
    private var flushQueue: [KafkaConnection] = []

    init(
        _ options: ListenerLimits,
        _ limits: SharedLimits,
        nextTurn: NextTurn,
        metrics: BrokerMetrics,
        logger: Logger
    ) {
        self.options = options
        self.eventLoop = nextTurn.eventLoop
        self.metrics = metrics
        self.connectionsGauge = GaugePart(metrics.connections)
        self.logger = logger
        self.memory = ClientMemory(options, limits, nextTurn: nextTurn)
        self.watch = ConnectionWatch(nextTurn, backlog: limits.backlog)
        self.limits = limits
        // 128 short records take about as long to decrypt as a full read of long ones.
        self.handshakes = TLSHandshakeQueue(eventLoop: nextTurn.eventLoop, recordsMax: 128)
    }

    /// The users of all connections.
    var principals: [Principal] { connections.values.map(\.principal) }

    /// Whether no client is connected.
    var isEmpty: Bool { connections.isEmpty }

    /// Takes a client's connection in; throws if a limit is reached, which closes it.
    @discardableResult
    func accept(
        _ channel: any Channel,
        for broker: Broker,
        at listener: ClientListener = .usual
    ) throws -> KafkaConnection {
        let peer = channel.remoteAddress?.callerAddress ?? "unknown"
        let descriptor = try channel.descriptor
        let overQuota = broker.quotas.refusal(ofConnectionFrom: peer)
        let isStranger = listener.tls == .mutual || !listener.mechanisms.isEmpty
        let refusal = limits.connections.withLock { limits in
            let refusal =
                overQuota ?? limits.admit(peer, descriptor: descriptor, isStranger: isStranger)
            if let refusal { limits.log(refusal, of: peer, logger) }
            return refusal
        }
        if let refusal {
            if refusal.hitsEverybody { limits.troubles.note(.connections(refusal)) }
            throw ChannelError.operationUnsupported
        }
        let connection = KafkaConnection(
            broker: broker,
            peer: peer,
            at: listener,
            limits: options
        )
        connections[ObjectIdentifier(connection)] = connection
        if isStranger { strangers.insert(ObjectIdentifier(connection)) }
        do {
            let pipeline = channel.pipeline.syncOperations
            try listener.addTLS(to: pipeline, queue: handshakes)
            try pipeline.addHandler(connection)
        } catch {
            closed(connection)
            throw error
        }
        return connection
    }

    /// Counts a connection as a stranger's no more.
    func forgetStranger(_ connection: KafkaConnection) {
        guard strangers.remove(ObjectIdentifier(connection)) != nil else { return }
        limits.connections.withLock { $0.forgetStranger(from: connection.peer) }
    }

    /// Forgets a connection that is closed.
    func closed(_ connection: KafkaConnection) {
        guard connections.removeValue(forKey: ObjectIdentifier(connection)) != nil else { return }
        memory.forget(connection)
        forgetStranger(connection)
        connection.broker.shard.shares.sessions[ObjectIdentifier(connection)] = nil
        limits.connections.withLock { $0.leave(connection.peer) }
        // The client has heard that its token is refused, and has left without taking note.
        if case .refused(let reason)? = connection.login?.step {
            let failure = FailedLogin(mechanism: .oauthBearer, user: nil, reason: reason)
            metrics.login(.oauthBearer, .error)
            connection.broker.tellClosed(connection.peer, .loginFailed(failure))
        }
    }

    /// Closes the connections of users who are gone.
    func close(_ isGone: (String) -> Bool) {
        for connection in connections.values {
            guard let user = connection.login?.user, isGone(user) else { continue }
            connection.close(.userDeleted(user))
        }
    }

    /// Sends a connection's answers at the end of this turn, together with the others'.
    func flushLater(_ connection: KafkaConnection) {
        flushQueue.append(connection)
        guard flushQueue.count == 1 else { return }
        let bound = NIOLoopBound(self, eventLoop: eventLoop)
        eventLoop.execute { bound.value.flush() }
    }

    private func flush() {
        let queue = flushQueue
        flushQueue.removeAll(keepingCapacity: true)
        for connection in queue { connection.flushTurn() }
    }

    /// Closes connections that are too slow or idle; called ten times a second.
    func tick(_ ticks: UInt64, at now: NIODeadline) {
        memory.findCrowdingAddress(among: connections.values)
        memory.tick(now)
        if memory.reserve.isAwaited {
            for connection in connections.values { connection.endLoanIfUnused(at: now) }
        }
        guard ticks % 10 == 0 else { return }
        watch.look(at: now, logger)
        memory.lookForShortage(at: now)
        if memory.isShort { endWaitsThatHoldMemory() }
        connectionsGauge.set(connections.count)
        metrics.clientMemory.set(memory.held + memory.reserve.lent)
        guard ticks % 100 == 0 else { return }
        let limit = now - options.idleMax
        for connection in connections.values
        where connection.isQuiet && connection.lastActivity < limit {
            connection.close(.idle)
        }
    }

    /// Answers all waiting fetches because the rights have changed; their clients will ask again.
    func endWaits() {
        for connection in Array(connections.values) { connection.parkedFetch?.hurry() }
    }

    /// Answers the waiting fetches of connections that hold more than a little.
    ///
    /// A fetch may wait for weeks, and all later answers wait behind it. Such a connection is not
    /// read any more, so only an answer shows whether its client is still there.
    private func endWaitsThatHoldMemory() {
        for connection in connections.values.filter({ $0.heldBytes > ClientMemory.smallMax }) {
            connection.parkedFetch?.hurry()
        }
    }

    /// Closes every connection and waits for nothing more.
    func closeAll() {
        for connection in connections.values { connection.close(.shutdown) }
    }
}
