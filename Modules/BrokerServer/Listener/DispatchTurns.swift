import KafkaProtocol
import NIOCore

/// Says how long a connection may dispatch requests before the other connections get their turn.
///
/// A request takes its time also when it is answered later.
/// - Thread: the event loop of the connections.
struct DispatchTurns {
    /// The turn of one connection; its first request is always dispatched.
    struct Turn {
        fileprivate let connection: ObjectIdentifier
        fileprivate let start: NIODeadline
        /// When its last request was dispatched.
        fileprivate var last: NIODeadline
        fileprivate var count = 0
    }

    /// How many requests one turn may have.
    static let requestsMax = 500
    /// No request begins after this time.
    static let timeMax = TimeAmount.milliseconds(1)
    /// The same for a request that follows a produce, while no other connection is as busy.
    ///
    /// The batches of one turn share one message to each follower and one sync on each disk. This
    /// time is usually enough for all that one read from the socket has brought. Several busy
    /// connections need no longer turns, since their batches share these, too.
    static let produceTimeMax = TimeAmount.milliseconds(3)
    /// How long all connections together may dispatch before the loop does its other work.
    ///
    /// A thousand turns in a row would hold up heartbeats for so long that leaders are replaced.
    static let roundTimeMax = TimeAmount.milliseconds(20)

    /// The time that the requests of this round have taken.
    private var roundTime = TimeAmount.zero
    /// The last connection that has used up ``timeMax``.
    private var lastBusy: ObjectIdentifier?

    /// Whether another request may begin in this round.
    var roundHasTime: Bool { roundTime < Self.roundTimeMax }
    /// Whether the next round should be asked for now, so that usually nobody has to wait for it.
    var isRoundHalfOver: Bool { roundTime + roundTime >= Self.roundTimeMax }

    /// Forgets the time that requests have taken so far.
    mutating func beginRound() { roundTime = .zero }

    /// Lets no more requests begin in this round.
    mutating func endRound() { roundTime = Self.roundTimeMax }

    /// Begins the turn of a connection.
    static func begin(of connection: AnyObject, at now: NIODeadline) -> Turn {
        Turn(connection: ObjectIdentifier(connection), start: now, last: now)
    }

    /// Counts a request that was dispatched, and says whether another one may follow in its turn.
    ///
    /// - Parameter key: of its API; nil if its frame was too short to have one.
    mutating func goesOn(_ turn: inout Turn, after key: Int16?, at now: NIODeadline) -> Bool {
        turn.count += 1
        roundTime += now - turn.last
        turn.last = now
        guard turn.count < Self.requestsMax else { return false }
        guard now >= turn.start + Self.timeMax else { return true }
        defer { lastBusy = turn.connection }
        return lastBusy == turn.connection && key == ApiKey.produce.rawValue
            && now < turn.start + Self.produceTimeMax
    }
}
