import NIOCore

/// Collects the answers to the parts of one request, such as its partitions, in any order.
///
/// - Thread: the event loop of the request's connection.
/// - Invariant: `completion` is called once: when all were asked and all have answered, or when
///   the time is over.
final class PendingAnswers<Answer> {
    private var answers: [Answer?]
    private var missing: Int
    private var isStarted = false
    private var timeout: Scheduled<Void>?
    private var hasTimedOut = false
    private let completion: ([Answer]) -> Void

    /// - Parameter completion: gets the answers in the order of their places.
    init(count: Int, completion: @escaping ([Answer]) -> Void) {
        answers = Array(repeating: nil, count: count)
        missing = count
        self.completion = completion
    }

    /// Takes the answer of one of them; it is ignored if the time is over.
    func settle(_ place: Int, _ answer: Answer) {
        guard !hasTimedOut else { return }
        precondition(answers[place] == nil, "place \(place) was settled twice")
        answers[place] = answer
        missing -= 1
        guard missing == 0, isStarted else { return }
        timeout?.cancel()
        timeout = nil
        completion(answers.compactMap(\.self))
    }

    /// All were asked; some may have answered at once.
    func started() {
        isStarted = true
        if missing == 0 { completion(answers.compactMap(\.self)) }
    }

    /// The same with a time limit: after it, `late` stands for each answer that is missing.
    func started(atMost time: TimeAmount, on eventLoop: any EventLoop, late: Answer) {
        started()
        guard missing > 0 else { return }
        timeout = eventLoop.assumeIsolated().scheduleTask(in: time) { [self] in
            // A task that is due in this turn of the loop runs even if it was cancelled.
            guard missing > 0 else { return }
            hasTimedOut = true
            completion(answers.map { $0 ?? late })
        }
    }
}
