import Model
import Raft
import RaftLog

/// The records that cleaning has left before a log, on their way to a replica that lacks them.
///
/// They come in pieces: the next one is asked for when the one before it is stored.
///
/// - Thread: the group's event loop.
final class BaseFetch {
    /// The snapshot that waits for them; nil if they replace what is damaged here.
    var snapshot: Message?
    /// Who is asked for them.
    var source: NodeID
    /// Entries behind one of which the log is to begin with them; nil if it begins elsewhere.
    ///
    /// The first is damaged here and cleaned away on all others, the last is applied.
    var entries: ClosedRange<LogIndex>?
    /// Whether only what cannot be read here is asked for, and the rest is taken over.
    var keepsSound = false
    /// What is asked for then; nil before the first of it.
    var missing: Range<Offset>?
    /// What has come; nil until there is a place for it, and after its end.
    var copy: BaseCopy?
    /// Tells whether all pieces are of the same records; nil before the first one.
    var mark: UInt64?
    /// Up to where the log's first state relies on cleaning; nil until that matters.
    var neededByFirstState: Offset?
    /// The offset from which the next piece goes on.
    var next: Offset = 0
    /// Whether the disk is at work for it.
    var isBusy = true
    /// Whether all has come, and the log is about to take it.
    var isWhole = false
    /// Ticks until it is asked again.
    var ticksLeft = 0
    /// How often it was asked for the same piece.
    var attempts = 0

    /// After so many ticks without an answer it is asked again.
    static let patienceTicks = 10
    /// After so many questions in vain it is given up.
    static let attemptsMax = 30
    /// The same for a copy that waits for its turn at the source: 10 minutes.
    ///
    /// With the smallest budget and many copies at once, it may wait nearly that long.
    static let attemptsInTurnMax = 600
    /// After so many of them somebody else is asked, if it does not matter who answers.
    static let attemptsOfOne = 3
    /// For so many ticks after its own last question a replica is taken to lack the records, too.
    static let lackingTicks: UInt64 = 100
    /// After one that came to nothing, so many ticks go by before damage is seen to again.
    static let pauseTicks = 50
    /// The longest such pause, after many errors: 10 minutes.
    static let pauseTicksMax = 6_000

    init(_ snapshot: Message?, from source: NodeID) {
        self.snapshot = snapshot
        self.source = source
    }

    /// Whether it was asked for in vain too often; then all that has come is dropped.
    ///
    /// - Parameter waitsForTurn: whether the source is known to be at work, perhaps for others.
    func isInVain(waitsForTurn: Bool) -> Bool {
        attempts > (waitsForTurn && copy != nil ? Self.attemptsInTurnMax : Self.attemptsMax)
    }
}

/// A piece that may still be on its way, and is not sent again for a while.
///
/// Its receiver asks again every second. If each question were answered, a slow link would carry
/// little else than the same piece.
struct SentPiece {
    /// Where it begins, as the question has named it.
    let start: LogIndex
    /// The tick from which it counts as lost.
    let lostAt: UInt64

    /// A slow link carries so much of it in a tick: 1 MiB in about 20 seconds.
    private static let bytesPerTick = 5 << 10
    /// The longest wait: 2 minutes, far less than the receiver waits for a leader.
    private static let ticksMax = 1_200

    init(start: LogIndex, bytes: Int, at tick: UInt64) {
        self.start = start
        lostAt = tick + UInt64(min(bytes / Self.bytesPerTick, Self.ticksMax))
    }
}

/// What replicas say to each other about the records before their logs.
///
/// Like ``RepairMessage``, these are messages that Raft knows and that mean nothing to it. They are
/// sent only to replicas that know them: whose snapshot says that there are such records, or in a
/// group where logs are cleaned.
enum BaseMessage {
    /// `BASE` in the letters' codes.
    static let context: UInt64 = 0x4241_5345

    /// Whether a message is not for the core.
    static func isOne(_ message: Message) -> Bool {
        message.context == context
            && (message.type == .append || (message.type == .appendResponse && message.reject))
    }

    /// Asks for the batches from an offset on.
    ///
    /// The answer repeats both offsets, and says up to where all keys were learnt of there.
    /// - Parameter beginning: the entry before the log there, which must still be that; 0 for any.
    static func question(
        _ fetch: BaseFetch,
        below end: Offset,
        beginning: LogIndex,
        from replica: Replica
    ) -> Message {
        var message = Message(
            type: .appendResponse,
            to: fetch.source,
            from: replica.nodeID,
            // A replica that joins may have heard of no term but this one.
            term: max(replica.term, fetch.snapshot?.term ?? 0)
        )
        message.index = LogIndex(UInt64(fetch.next.rawValue))
        message.rejectHint = LogIndex(UInt64(end.rawValue))
        message.commit = beginning
        message.reject = true
        message.context = context
        return message
    }

    /// Answers with batches, or without any: then others are left there by now.
    static func answer(_ bytes: [UInt8], to question: Message, from replica: Replica) -> Message {
        var message = Message(
            type: .append,
            to: question.from,
            from: replica.nodeID,
            term: replica.term
        )
        message.index = question.index
        message.rejectHint = question.rejectHint
        message.context = context
        guard !bytes.isEmpty else { return message }
        let entry = Entry(term: replica.term, index: message.index + 1, payload: Payload(bytes))
        message.entries = EntryList([entry])
        return message
    }
}
