import InterBroker
import Logging
import NIOCore
import TLS

/// The client connections that somebody has to come back to, and the lines about closed ones.
///
/// - Thread: the event loop of the connections.
final class ConnectionWatch {
    /// How long a round is put off while the backlog is full.
    private static let pause = TimeAmount.milliseconds(1)

    private let nextTurn: NextTurn
    private let backlog: ShardBacklog
    /// Those with an incomplete request or unread answers.
    private var watched: [KafkaConnection] = []
    /// Those that have more to do than belongs into one turn, or that came too late for a round.
    private var later = AddressQueue<KafkaConnection>()
    private var isRoundScheduled = false
    /// ``ShardBacklog/roomCount`` when the last round began.
    private var roomCount = 0
    /// The round ends when the backlog has so many steps.
    private var roundStepsMax = ShardBacklog.stepsMax
    /// How long each connection may go on before it has to wait there.
    private(set) var turns = DispatchTurns()
    /// The room that the connections share for requests under way.
    let pipelines = PipelineDepth.Shared()
    private var lines = LineBudget<String>()
    private var dropLines = LineBudget<String>()

    init(_ nextTurn: NextTurn, backlog: ShardBacklog = ShardBacklog()) {
        self.nextTurn = nextTurn
        self.backlog = backlog
    }

    /// Looks at a connection once a second, until it has nothing unfinished.
    func add(_ connection: KafkaConnection) { watched.append(connection) }

    /// Closes connections that are too slow, and tells of lines that were left out.
    func look(at now: NIODeadline, _ logger: Logger) {
        let connections = watched
        watched = []
        for connection in connections where connection.isStillWatched(at: now) {
            watched.append(connection)
        }
        for (peer, count) in lines.takeUnlogged(now: now) {
            BrokerLogLines.moreConnectionsClosed(peer, count, logger)
        }
        for (peer, count) in dropLines.takeUnlogged(now: now) {
            BrokerLogLines.moreProducesDropped(peer, count, logger)
        }
    }

    /// Begins the turn in which a connection dispatches requests.
    func beginTurn(of connection: KafkaConnection) -> DispatchTurns.Turn {
        DispatchTurns.begin(of: connection, at: nextTurn.eventLoop.now)
    }

    /// Counts a request that was dispatched, and says whether its connection's turn goes on.
    func goesOn(_ turn: inout DispatchTurns.Turn, after key: Int16?) -> Bool {
        let goesOn = turns.goesOn(&turn, after: key, at: nextTurn.eventLoop.now)
        let isBacklogFull = backlog.waitingSteps >= roundStepsMax
        if isBacklogFull { turns.endRound() }
        if turns.isRoundHalfOver { scheduleRound() }
        return goesOn && !isBacklogFull
    }

    /// Lets a connection go on in another turn of the loop, after the others.
    func advanceLater(_ connection: KafkaConnection) {
        guard !connection.advancesLater else { return }
        connection.advancesLater = true
        later.append(connection, for: connection.peer)
        scheduleRound()
    }

    private func scheduleRound() {
        guard !isRoundScheduled else { return }
        isRoundScheduled = true
        nextTurn.run(advance)
    }

    private func advance() {
        // A busy shard looks seldom, and others have always used the room by then. So it is enough
        // that there has been room since its last round: else its clients would never be served.
        guard !backlog.isFull || backlog.roomCount != roomCount else {
            return nextTurn.run(after: nextTurn.eventLoop.now + Self.pause, advance)
        }
        roomCount = backlog.roomCount
        // Such a round goes on while the backlog does not grow.
        let usual = ShardBacklog.stepsMax
        roundStepsMax = min(max(usual, backlog.waitingSteps + 1), 2 * usual)
        turns.beginRound()
        for _ in 0..<later.count {
            guard turns.roundHasTime, let connection = later.popFirst() else { break }
            connection.advancesLater = false
            connection.advance()
        }
        // Requests that arrive next have a round of their own, and need not wait behind these.
        turns.beginRound()
        roundStepsMax = usual
        isRoundScheduled = false
        if later.count > 0 { scheduleRound() }
    }

    /// Logs why a client did not come to speak TLS, a few times for each address.
    func handshakeFailed(
        _ peer: String,
        _ listener: String,
        _ error: TLSHandshakeError,
        _ logger: Logger
    ) {
        guard let unlogged = lines.take(peer) else { return }
        BrokerLogLines.handshakeFailed(peer, listener, error, unlogged, logger)
    }

    /// Logs why produces with `acks=0` are lost at a close, a few times for each address.
    func droppedProduces(_ peer: String, _ reason: String, _ logger: Logger) {
        guard let unlogged = dropLines.take(peer) else { return }
        if unlogged > 0 { BrokerLogLines.moreProducesDropped(peer, unlogged, logger) }
        BrokerLogLines.producesDropped(peer, reason, logger)
    }

    /// Logs why a connection is closed, a few times for each address: clients come back at once.
    func closed(
        _ peer: String,
        _ reason: KafkaCloseReason,
        at now: NIODeadline = .now(),
        _ logger: Logger
    ) {
        let isUsual = reason == .idle || reason == .shutdown
        if !isUsual {
            guard let unlogged = lines.take(peer, now: now) else { return }
            if unlogged > 0 { BrokerLogLines.moreConnectionsClosed(peer, unlogged, logger) }
        }
        BrokerLogLines.connectionClosed(peer, reason, logger)
    }
}
