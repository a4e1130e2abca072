import NIOCore

/// The deadlines of the produce requests that wait, without a timer or an object for each.
///
/// Requests with the same timeout expire in the order in which they came, so they form a queue of
/// which only the first one has to be looked at. The queues are chained through one table, from
/// which a request that was answered is taken at once.
///
/// - Thread: the event loop of its shard.
/// - Invariant: a request expires up to one tick late, which a client cannot tell from a slow
///   network.
struct ProduceTimeouts {
    private struct Waiting {
        var deadline = NIODeadline.uptimeNanoseconds(0)
        /// The queue's place; -1 while the request is in none.
        var queue = -1
        var previous = -1
        var next = -1
    }

    private struct Queue {
        var timeout: Int64
        var first = -1
        var last = -1
    }

    /// By the number of the request.
    private var waiting: [Waiting] = []
    /// Clients use few different timeouts.
    private var queues: [Queue] = []
    /// The queue that was used last.
    private var recent = 0

    /// Different timeouts that are kept apart; more are rounded up to whole seconds.
    private static let timeoutsMax = 64

    /// Remembers a request by its number; numbers are small and used again.
    mutating func add(_ number: Int, after timeout: TimeAmount, at now: NIODeadline = .now()) {
        while waiting.count <= number { waiting.append(Waiting()) }
        precondition(waiting[number].queue < 0, "produce \(number) has a deadline already")
        let nanoseconds = min(timeout.nanoseconds, TimeAmount.hours(1).nanoseconds)
        let place = queue(of: nanoseconds)
        recent = place
        let last = queues[place].last
        waiting[number] = Waiting(
            deadline: now + .nanoseconds(queues[place].timeout),
            queue: place,
            previous: last
        )
        if last < 0 { queues[place].first = number } else { waiting[last].next = number }
        queues[place].last = number
    }

    /// Forgets a request that was answered, if it is remembered.
    mutating func remove(_ number: Int) {
        guard number < waiting.count, waiting[number].queue >= 0 else { return }
        let (place, previous, next) = (
            waiting[number].queue, waiting[number].previous, waiting[number].next
        )
        if previous < 0 { queues[place].first = next } else { waiting[previous].next = next }
        if next < 0 { queues[place].last = previous } else { waiting[next].previous = previous }
        waiting[number] = Waiting()
    }

    /// Takes out a request whose time is over; nil if there is none.
    mutating func takeExpired(at now: NIODeadline) -> Int? {
        for queue in queues where queue.first >= 0 && waiting[queue.first].deadline <= now {
            remove(queue.first)
            return queue.first
        }
        return nil
    }

    /// The place of the queue for a timeout; an empty one is used again.
    private mutating func queue(of timeout: Int64) -> Int {
        if recent < queues.count, queues[recent].timeout == timeout { return recent }
        if let place = queues.firstIndex(where: { $0.timeout == timeout }) { return place }
        if let place = queues.firstIndex(where: { $0.first < 0 }) {
            queues[place].timeout = timeout
            return place
        }
        let second = TimeAmount.seconds(1).nanoseconds
        guard queues.count < Self.timeoutsMax || timeout % second == 0 else {
            return queue(of: (timeout + second - 1) / second * second)
        }
        queues.append(Queue(timeout: timeout))
        return queues.count - 1
    }
}
