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
        let completion: (Answer?) -> Void
    }

    private let eventLoop: any EventLoop
    private let send: Send
    private let textBytes: (Question) -> Int
    private var waiting: [BrokerID: Deque<Waiting>] = [:]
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
    /// - Parameter completion: called once, with nil if there is no answer: nobody knows then
    ///   whether the broker has got the question.
    func ask(_ question: Question, of broker: BrokerID, completion: @escaping (Answer?) -> Void) {
        guard waiting[broker]?.count ?? 0 < Self.waitingMax else { return completion(nil) }
        waiting[broker, default: []].append(Waiting(question: question, completion: completion))
        guard asked.insert(broker).inserted else { return }
        // What comes in the same turn goes with it.
        let bound = NIOLoopBound(self, eventLoop: eventLoop)
        eventLoop.execute { bound.value.callNext(broker) }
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
        let batch = taken
        waiting[broker]?.removeFirst(batch.count)
        send(broker, batch.map(\.question)) { [weak self] answers in
            let isWhole = answers?.count == batch.count
            for (place, one) in batch.enumerated() {
                one.completion(isWhole ? answers?[place] : nil)
            }
            self?.callNext(broker)
        }
    }
}
