import NIOCore

/// How long the records of each address were decrypted outside of turns, in the current second.
///
/// The number of records does not tell that: a KeyUpdate costs ten times as much as a short record,
/// and looks the same. And all that a socket holds is read at once when its client closes it.
///
/// - Thread: the event loop.
final class DecryptionTimes {
    /// After so much time, an address has to take turns with fewer records in a read.
    static let openMax = TimeAmount.milliseconds(200)
    /// After so much time, closed connections lose the records that wait for a turn.
    static let closedMax = TimeAmount.milliseconds(400)
    /// If one read takes longer than this, the process has stood still.
    static let readMax = TimeAmount.milliseconds(25)

    private let eventLoop: any EventLoop
    private let now: () -> NIODeadline
    private var times: [String: TimeAmount] = [:]

    init(eventLoop: any EventLoop, now: @escaping () -> NIODeadline) {
        self.eventLoop = eventLoop
        self.now = now
    }

    subscript(address: String) -> TimeAmount { times[address] ?? .zero }

    /// Counts the time that one read takes.
    func measure(for address: String, _ decrypt: () -> Void) {
        let start = now()
        decrypt()
        let time = min(now() - start, Self.readMax)
        if times.isEmpty {
            eventLoop.assumeIsolated().scheduleTask(in: .seconds(1)) { self.times = [:] }
        }
        times[address, default: .zero] += time
    }
}
