import Synchronization
import Testing

/// Fails if a later Swift Testing ignores the variable that `TestSetup` sets.
@Suite struct TestSetupTests {
    private static let running = Atomic(0)

    @Test(arguments: 0..<16)
    func `no two tests run at the same time`(_: Int) async {
        let count = Self.running.add(1, ordering: .relaxed).newValue
        for _ in 0..<1_000 { await Task.yield() }
        Self.running.subtract(1, ordering: .relaxed)
        #expect(count == 1)
    }
}
