import Model
import Testing

@testable import BrokerServer

/// What a coordinator does when very much falls due at once.
@Suite struct TransactionFloodTests {
    private func openCount(_ driver: TransactionsPartitionDriver) -> Int {
        driver.table.store.values.filter { $0.state == .ongoing }.count
    }

    @Test func `a tick aborts fewer transactions if they are wide`() {
        let driver = TransactionsPartitionDriver()
        driver.log.lead(term: 1)
        let numbers = Set(Int32(0)..<1_000)
        for id in ["a", "b", "c"] {
            _ = driver.perform(.add(driver.begin(of: id), ["t": numbers], clientVersion: 2), of: id)
        }
        driver.wait(milliseconds: 60_000)
        #expect(openCount(driver) == 1 && driver.markers.sent.count == 2_000)
        driver.wait(milliseconds: 100)
        #expect(openCount(driver) == 0)
    }

    @Test func `a narrow transaction does not wait for wide ones that timed out before`() {
        let driver = TransactionsPartitionDriver()
        driver.log.lead(term: 1)
        let numbers = Set(Int32(0)..<2_000)
        for id in ["a", "b", "c", "d"] {
            _ = driver.perform(.add(driver.begin(of: id), ["t": numbers], clientVersion: 2), of: id)
        }
        driver.wait(milliseconds: 30_000)
        _ = driver.begin(of: "narrow")
        driver.wait(milliseconds: 30_000)
        #expect(openCount(driver) == 4)
        driver.wait(milliseconds: 30_000)
        #expect(driver.table.store["narrow"]?.state == .prepareAbort && openCount(driver) == 2)
    }

    @Test func `searches wait for a tick that has credit, and use it up`() {
        let driver = TransactionsPartitionDriver()
        driver.log.lead(term: 1)
        _ = driver.begin()
        _ = driver.initialize(of: "idle")
        driver.clock.milliseconds += 8 * 86_400_000
        var credit = 0
        driver.table.tick(credit: &credit)
        #expect(openCount(driver) == 1 && driver.table.store.count == 2)
        credit = 1
        driver.table.tick(credit: &credit)
        #expect(openCount(driver) == 0 && driver.table.store.count == 2 && credit == 0)
        credit = 1
        driver.table.tick(credit: &credit)
        #expect(driver.table.store.keys == ["x"] && credit < -40)
    }

    /// The transaction "late" is overdue, and the markers of another one wait for their turn.
    private func overdueBehindMarkers() -> TransactionsPartitionDriver {
        let driver = TransactionsPartitionDriver()
        driver.log.lead(term: 1)
        driver.markers.turns = []
        _ = driver.begin(of: "late")
        _ = driver.end(driver.begin())
        driver.wait(milliseconds: 60_000)
        return driver
    }

    @Test func `a time-out gets its turn although other transactions always wait`() throws {
        let driver = overdueBehindMarkers()
        driver.wait(milliseconds: 100)
        let turns = try #require(driver.markers.turns)
        #expect(openCount(driver) == 1 && turns.count == 2)
        driver.markers.turns = [{}]
        for send in turns { send() }
        #expect(driver.table.store["late"]?.state == .prepareAbort)
    }

    @Test func `time-outs wait while markers do, and a former term sends none`() {
        let driver = overdueBehindMarkers()
        #expect(openCount(driver) == 1 && driver.markers.sent.isEmpty)
        driver.log.lead(term: 2)
        let turns = driver.markers.turns ?? []
        driver.markers.turns = nil
        for send in turns { send() }
        #expect(driver.markers.sent.map(\.ending.marker.coordinatorEpoch) == [2, 2])
        driver.markers.commitAll()
        #expect(driver.table.store["x"]?.state == .completeCommit)
        driver.wait(milliseconds: 10_000)
        #expect(openCount(driver) == 0)
    }
}
