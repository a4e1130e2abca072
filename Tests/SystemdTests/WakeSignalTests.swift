import Glibc
import Testing

@testable import Systemd

@Suite struct WakeSignalTests {
    @Test func `a timeout goes by a clock that nobody can set`() {
        #expect(WakeSignal.clock == CLOCK_MONOTONIC)
        let wake = WakeSignal()
        let start = ContinuousClock.now
        #expect(!wake.wait(timeout: .milliseconds(20)))
        #expect(start.duration(to: .now) >= .milliseconds(20))
        wake.signal()
        #expect(wake.wait(timeout: .seconds(30)))
    }
}
