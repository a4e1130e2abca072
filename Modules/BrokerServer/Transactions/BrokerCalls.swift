import DequeModule
import InterBrokerProtocol
import Model
import NIOCore

/// Asks other brokers many small questions: each broker gets one call after the other, and all that
/// waits goes with the next.
///
/// A call for each question would cost a connection. After a call has failed, the questions for
/// that broker go through others, if `ask` names any.
/// - Thread: the event loop.
final class BrokerCalls<Question: Sendable, Answer: Sendable> {
    /// Sends questions to a broker; the completion gets an answer to each in their order, or nil.
    typealias Send = (BrokerID, [Question], @escaping ([Answer]?) -> Void) -> Void

    private struct Waiting {
        let question: Question
        let group: RaftGroupID?
        /// The broker that is to answer; another one may pass the question on.
        let broker: BrokerID
        let completion: (Answer?) -> Void
    }

    private let eventLoop: any EventLoop
    private let send: Send
    private let textBytes: (Question) -> Int
    private var waiting: [BrokerID: Deque<Waiting>] = [:]
    /// The questions of the calls under way; nil for those that were given up.
    private var sent: [BrokerID: [Waiting?]] = [:]
    /// The brokers that are being asked, or will be asked at the end of this turn.
    private var asked: Set<BrokerID> = []
    /// The brokers whose last call has failed.
    private var silent: Set<BrokerID> = []
    /// How many questions went around them; the brokers that pass them on take turns.
    private var detours = 0
    /// In how many ticks `followLeaders` next looks at the questions that wait.
    private var ticksUntilSearch = 0

    /// Questions for one broker that wait; more fail at once.
    private static var waitingMax: Int { 100_000 }

    /// Questions that wait and are looked at in each tick, on average.
    private static var searchedPerTick: Int { 5_000 }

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
    ///   - relays: the brokers that may pass the question on, if that broker is not reached.
    ///   - completion: called once, with nil if there is no answer: nobody knows then whether the
    ///     broker has got the question.
    func ask(
        _ question: Question,
        of broker: BrokerID,
        leading group: RaftGroupID? = nil,
        through relays: @autoclosure () -> [BrokerID] = [],
        completion: @escaping (Answer?) -> Void
    ) {
        let target = silent.contains(broker) ? detour(around: broker, relays()) : broker
        guard waiting[target]?.count ?? 0 < Self.waitingMax else { return completion(nil) }
        waiting[target, default: []].append(
            Waiting(question: question, group: group, broker: broker, completion: completion)
        )
        guard asked.insert(target).inserted else { return }
        // What comes in the same turn goes with it.
        let bound = NIOLoopBound(self, eventLoop: eventLoop)
        eventLoop.execute { bound.value.callNext(target) }
    }

    /// The broker to call instead of a silent one; that one itself if no other answers either.
    ///
    /// Calls without questions find out when the silent ones are reached again.
    private func detour(around broker: BrokerID, _ relays: [BrokerID]) -> BrokerID {
        let able = relays.filter { !silent.contains($0) }
        detours += 1
        let target = able.isEmpty ? broker : able[detours % able.count]
        for other in [broker] + relays where other != target && silent.contains(other) {
            if asked.insert(other).inserted { call(other, with: []) }
        }
        return target
    }

    /// Gives up the questions whose groups have another leader by now, so that it can be asked.
    ///
    /// A call to a machine that has gone takes much longer to fail than an election takes.
    /// If very many questions wait, such as markers for a full disk, they are given up a bit later.
    /// - Parameter leader: who leads a group; nil if that is not known.
    func followLeaders(_ leader: (RaftGroupID) -> BrokerID?) {
        var givenUp: [Waiting] = []
        ticksUntilSearch = max(0, ticksUntilSearch - 1)
        let searches = ticksUntilSearch == 0
        for broker in asked.sorted() {
            func stays(_ one: Waiting) -> Bool {
                guard let group = one.group, let new = leader(group), new != one.broker else {
                    return true
                }
                givenUp.append(one)
                return false
            }
            for (place, one) in (sent[broker] ?? []).enumerated() {
                if let one, !stays(one) { sent[broker]?[place] = nil }
            }
            guard searches else { continue }
            waiting[broker] = waiting[broker]?.filter(stays)
            ticksUntilSearch += (waiting[broker]?.count ?? 0) / Self.searchedPerTick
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
        call(broker, with: taken)
    }

    private func call(_ broker: BrokerID, with taken: [Waiting]) {
        sent[broker] = taken
        send(broker, taken.map(\.question)) { [weak self] answers in
            self?.silent.remove(broker)
            if answers == nil { self?.silent.insert(broker) }
            let batch = self?.sent.removeValue(forKey: broker) ?? []
            let isWhole = answers?.count == batch.count
            for (place, one) in batch.enumerated() {
                one?.completion(isWhole ? answers?[place] : nil)
            }
            self?.callNext(broker)
        }
    }
}
