import KafkaClient

/// An answer that is kept for a while; those who ask while it is fetched share it.
actor SharedAnswer<Value: Sendable> {
    typealias Fetch = @Sendable () async throws(KafkaClientError) -> (value: Value, life: Duration)

    private var kept: (value: Value, end: ContinuousClock.Instant)?
    private var fetching: Task<Result<Value, KafkaClientError>, Never>?
    private let executor: (any TaskExecutor)?

    /// - Parameter executor: where the answer is fetched; a new task does not inherit that.
    init(on executor: (any TaskExecutor)? = nil) { self.executor = executor }

    /// The answer that is kept, or a new one; `fetch` also says how long it may be kept.
    func value(_ fetch: @escaping Fetch) async throws(KafkaClientError) -> Value {
        if let kept, .now < kept.end { return kept.value }
        let task = fetching ?? Task(executorPreference: executor) { await self.renew(fetch) }
        fetching = task
        return try await task.value.get()
    }

    private func renew(_ fetch: Fetch) async -> Result<Value, KafkaClientError> {
        defer { fetching = nil }
        do {
            let (value, life) = try await fetch()
            kept = (value, .now + life)
            return .success(value)
        } catch {
            return .failure(error)
        }
    }
}

/// Gives what `body` gives, or fails when that takes too long.
///
/// `body` is cancelled then, but not waited for: a request on its way cannot be taken back.
func within<Value: Sendable>(
    _ limit: Duration,
    on executor: (any TaskExecutor)? = nil,
    _ body: @escaping @Sendable () async throws(KafkaClientError) -> Value
) async throws(KafkaClientError) -> Value {
    let (results, result) = AsyncStream<Result<Value, KafkaClientError>>.makeStream()
    let work = Task(executorPreference: executor) { _ = result.yield(await outcome(body)) }
    let timer = Task {
        try? await Task.sleep(for: limit)
        result.yield(.failure(.timedOut("the cluster has not answered in time")))
    }
    defer {
        work.cancel()
        timer.cancel()
    }
    for await first in results { return try first.get() }
    throw .closed
}

/// What `body` gives or throws, as a value.
func outcome<Value>(
    _ body: @Sendable () async throws(KafkaClientError) -> Value
) async -> Result<Value, KafkaClientError> {
    do { return .success(try await body()) } catch { return .failure(error) }
}

extension Array where Element: Sendable {
    /// Works on several elements at a time; the results are in the order of the elements.
    func mapTogether<Value: Sendable>(
        atMost width: Int = 16,
        _ work: @escaping @Sendable (Element) async -> Value
    ) async -> [Value] {
        await withTaskGroup(of: (Int, Value).self) { group in
            var results: [(Int, Value)] = []
            for (place, element) in enumerated() {
                if place >= width, let result = await group.next() { results.append(result) }
                group.addTask {
                    let result = await work(element)
                    return (place, result)
                }
            }
            for await result in group { results.append(result) }
            return results.sorted { $0.0 < $1.0 }.map(\.1)
        }
    }
}
