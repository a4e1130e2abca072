import NIOCore

/// A thread that does for an event loop what would keep it from others for too long.
///
/// - Thread: the event loop.
final class BackgroundWork {
    private let eventLoop: any EventLoop
    private let thread: HelperThread

    init(name: String = "long requests", eventLoop: any EventLoop) {
        self.thread = HelperThread(name: name)
        self.eventLoop = eventLoop
    }

    /// Makes something on the thread, and hands it over on the event loop.
    func make<Value: Sendable>(
        _ make: @escaping @Sendable () -> Value,
        then take: @escaping (Value) -> Void
    ) {
        let loop = eventLoop
        let bound = NIOLoopBound(take, eventLoop: loop)
        thread.run {
            let value = make()
            loop.execute { bound.value(value) }
        }
    }
}
