import Logging
import Synchronization
import Testing

@testable import Systemd

/// The function that sees every entry of a daemon's log.
@Suite struct LogObserverTests {
    /// Otherwise a daemon runs out of stack after some ten thousand lines.
    @Test func `it is called at the same depth of the stack, however many entries came before`() {
        let pipeline = LogPipeline(sink: StandardErrorSink())
        // A closed pipeline writes nothing, and still shows each entry.
        pipeline.close()
        let places = Mutex<[Int]>([])
        pipeline.observe { _ in
            var marker = 0
            let place = withUnsafeMutablePointer(to: &marker) { Int(bitPattern: $0) }
            places.withLock { $0.append(place) }
        }
        let entry = LogEntry(level: .info, message: "a line", metadata: [:], label: "test")
        for _ in 0..<100 { pipeline.append(entry) }
        let seen = places.withLock { $0 }
        #expect(seen.count == 100)
        #expect(Set(seen).count == 1)
    }
}
