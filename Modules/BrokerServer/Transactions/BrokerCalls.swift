import DequeModule
import InterBrokerProtocol
import Model
import NIOCore

/// Asks other brokers many small questions: each broker gets one call after the other, and all that
/// waits goes with the next.
///
/// A call for each question would cost a connection.
/// - Thread: the event loop.
final class BrokerCalls<Question: Sendable, Answer: Sendable> {
    /// Sends questions to a broker; the completion gets an answer to each in their order, or nil.
    typealias Send = (BrokerID, [Question], @escaping ([Answer]?) -> Void) -> Void

    private struct Waiting {
        let question: Question
        let group: RaftGroupID?
        let completion: (Answer?) -> Void
    }

    private let eventLoop: any EventLoop
    private let send: Send
    private let textBytes: (Question) -> Int
    private var waiting: [BrokerID: Deque<Waiting>] = [:]
    /// The questions of the calls under way; nil for those that were given up.
    private var sent: [BrokerID: [Waiting?]] = [:]
    /// The brokers that are being asked, or are at the end of this turn.
    private var asked: Set<BrokerID> = []

    /// Questions for one broker that wait; more fail at once.
    private static var waitingMax: Int { 100_000 }

    /// The bytes of texts after which a call takes no more questions: JSON may need six for each,
    /// and a call that is too large would fail for all of them.
    private static var textBytesMax: Int { 1 << 20 }

    /// - Parameter textBytes: how long the texts of a question are that clients choose.
    init(
        eventLoop: any EventLoop,
        textBytes: @escaping (Question) -> Int = { _ in 0 },
        send: @escaping Send
    ) {
        self.eventLoop = eventLoop
        self.textBytes = textBytes
        self.send = send
    }

    /// Asks a broker.
    ///
    /// - Parameters:
    ///   - group: the Raft group as whose leader the broker is asked; see `followLeaders`.
    ///   - completion: called once, with nil if there is no answer: nobody knows then whether the
    ///     broker has got the question.
    func ask(
        _ question: Question,
        of broker: BrokerID,
        leading group: RaftGroupID? = nil,
        completion: @escaping (Answer?) -> Void
    ) {
        guard waiting[broker]?.count ?? 0 < Self.waitingMax else { return completion(nil) }
        waiting[broker, default: []].append(
            Waiting(question: question, group: group, completion: completion)
        )
        guard asked.insert(broker).inserted else { return }
        // What comes in the same turn goes with it.
        let bound = NIOLoopBound(self, eventLoop: eventLoop)
        eventLoop.execute { bound.value.callNext(broker) }
    }

    /// Gives up the questions whose groups have another leader by now, so that it can be asked.
    ///
    /// A call to a machine that has gone takes much longer to fail than an election takes.
    /// - Parameter leader: who leads a group; nil if that is not known.
    func followLeaders(_ leader: (RaftGroupID) -> BrokerID?) {
        var givenUp: [Waiting] = []
        for broker in asked.sorted() {
            func stays(_ one: Waiting) -> Bool {
                guard let group = one.group, let new = leader(group), new != broker else {
                    return true
                }
                givenUp.append(one)
                return false
            }
            for (place, one) in (sent[broker] ?? []).enumerated() {
                if let one, !stays(one) { sent[broker]?[place] = nil }
            }
            waiting[broker] = waiting[broker]?.filter(stays)
        }
        for one in givenUp { one.completion(nil) }
    }

    private func callNext(_ broker: BrokerID) {
        guard let all = waiting[broker], !all.isEmpty else {
            waiting[broker] = nil
            asked.remove(broker)
            return
        }
        var taken: [Waiting] = []
        var bytes = 0
        for one in all.prefix(TransactionErrorsResponse.countMax) where bytes < Self.textBytesMax {
            taken.append(one)
            bytes += textBytes(one.question)
        }
        waiting[broker]?.removeFirst(taken.count)
        sent[broker] = taken
        send(broker, taken.map(\.question)) { [weak self] answers in
            let batch = self?.sent.removeValue(forKey: broker) ?? []
            let isWhole = answers?.count == batch.count
            for (place, one) in batch.enumerated() {
                one?.completion(isWhole ? answers?[place] : nil)
            }
            self?.callNext(broker)
        }
    }
}
