import FoundationEssentials

/// The clocks that the controller reads; tests use their own.
public protocol ControllerClock: Sendable {
    /// A time that never goes back; only differences have a meaning.
    var now: Duration { get }
    /// Milliseconds since 1970; written into records, and compared only with other clocks.
    var unixMilliseconds: Int64 { get }
    /// Returns after this time; throws if the task is cancelled.
    func sleep(for time: Duration) async throws
}

/// The machine's clocks.
public struct SystemControllerClock: ControllerClock {
    private let start = ContinuousClock.now

    /// Begins to count at zero.
    public init() {}

    /// The time since this value was made.
    public var now: Duration { ContinuousClock.now - start }
    /// Milliseconds since 1970.
    public var unixMilliseconds: Int64 { Int64(Date().timeIntervalSince1970 * 1000) }
    /// Returns after this time; throws if the task is cancelled.
    public func sleep(for time: Duration) async throws { try await Task.sleep(for: time) }
}
