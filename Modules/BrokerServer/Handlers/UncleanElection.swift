import Model
import NIOCore

/// Recovers the partitions of one ElectLeaders, one after the other, and answers in time.
///
/// It goes on after a timeout. While a broker is silent, even a partition that is recovered takes
/// seconds, so a client that repeats its request would never get to the last ones.
///
/// - Thread: the event loop of the request.
final class UncleanElection {
    typealias Place = RecoveryHandlers.Place
    typealias Outcome = RecoveryHandlers.Outcome
    /// Recovers one partition, and tells how that has ended.
    typealias Recovery = (Place, @escaping (KafkaError, _ message: String) -> Void) -> Void

    private let places: [Place]
    private let recover: Recovery
    private var outcomes: [Outcome] = []
    private var timer: Scheduled<Void>?
    /// Nil once the request is answered.
    private var completion: (([Outcome]) -> Void)?

    init(_ places: [Place], recover: @escaping Recovery) {
        (self.places, self.recover) = (places, recover)
    }

    /// Begins, and calls `completion` once, with an outcome for each partition.
    ///
    /// - Parameter time: no limit if it is 0 or less, since no recovery could be answered then.
    func hold(
        atMost time: TimeAmount,
        on eventLoop: any EventLoop,
        _ completion: @escaping ([Outcome]) -> Void
    ) {
        self.completion = completion
        if time > .zero {
            let bound = NIOLoopBound(self, eventLoop: eventLoop)
            timer = eventLoop.scheduleTask(in: time) { bound.value.finish() }
        }
        recoverNext()
    }

    private func recoverNext() {
        guard outcomes.count < places.count else { return finish() }
        let place = places[outcomes.count]
        recover(place) { [self] error, message in
            outcomes.append((place, error, message))
            recoverNext()
        }
    }

    private func finish() {
        guard let completion else { return }
        timer?.cancel()
        (timer, self.completion) = (nil, nil)
        let text = "the time is over, but the election goes on: the partition may be recovered"
        let late: [Outcome] = places[outcomes.count...].map { ($0, .requestTimedOut, text) }
        completion(outcomes + late)
    }
}
