import Synchronization

/// What a broker has done: ten minutes by two seconds, and a day by the minute.
///
/// - Thread: any.
/// - Invariant: it holds at most 1,740 samples of 16 KiB, however many topics and groups there are.
public final class MetricHistory: Sendable {
    /// What the history held at one moment; reading it takes no lock.
    public struct Snapshot: Sendable {
        fileprivate var seconds = SampleRing(.seconds)
        fileprivate var minutes = SampleRing(.minutes)
        /// When the broker looked last; milliseconds since 1970, and 0 before the first look.
        public fileprivate(set) var time: Int64 = 0
        /// What it found of every topic.
        public fileprivate(set) var topics: [String: ActivityNotes.Topic] = [:]
        /// The seconds in which the traffic of ``topics`` came together.
        public fileprivate(set) var interval = 1.0

        /// The last values of a series, the oldest first; nil where none is known.
        public func values(of name: SeriesName, _ resolution: Resolution, count: Int) -> [Double?] {
            let (id, last) = (name.id, time / resolution.step)
            let ring = resolution == .seconds ? seconds : minutes
            return (0..<max(0, count)).reversed().map { ring.value(of: id, at: last - Int64($0)) }
        }
    }

    private let sampler = Mutex(Sampler())
    private let state = Mutex(Snapshot())
    /// The newest minute, until it is stored.
    private let unsaved = Mutex<Sample?>(nil)

    /// Knows nothing yet.
    public init() {}

    /// What is known now.
    public var snapshot: Snapshot { state.withLock { $0 } }

    /// Takes the notes of a look.
    ///
    /// - Parameters:
    ///   - time: milliseconds since 1970.
    ///   - seconds: since the last look.
    public func record(_ notes: ActivityNotes, at time: Int64, after seconds: Double) {
        let time = max(0, time)
        let (look, minute) = sampler.withLock { $0.take(notes, at: time, after: seconds) }
        state.withLock { state in
            state.seconds.put(look)
            if let minute { state.minutes.put(minute) }
            (state.time, state.topics, state.interval) = (time, notes.topics, max(seconds, 0.001))
        }
        if let minute { unsaved.withLock { $0 = minute } }
    }

    func takeUnsaved() -> Sample? { unsaved.withLock { $0.take() } }

    func restore(_ sample: Sample) { state.withLock { $0.minutes.restore(sample) } }
}
