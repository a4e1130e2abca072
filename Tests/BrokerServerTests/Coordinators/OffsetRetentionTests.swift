import Testing

@testable import BrokerServer

@Suite struct OffsetRetentionTests {
    private static let day: Int64 = 24 * 3_600_000

    @Test(
        arguments: [
            (-1, 7), (0, 7), (.min, 7), (day, 7), (30 * day, 30), (.max, nil),
        ] as [(Int64, Int64?)]
    )
    func `a commit can ask to be kept for longer, also by the next coordinator`(
        milliseconds: Int64,
        days: Int64?
    ) throws {
        let driver = GroupCoordinatorDriver()
        _ = driver.commit([("t", 0)], retentionMilliseconds: milliseconds)
        let log = try #require(driver.logs.first { !$0.committed.isEmpty })
        let store = OffsetsPartitionDriver(replaying: log.committed).table.store
        let start = Int64(driver.clock.seconds) * 1_000
        let firstDayWithout = (1...Int64(400)).first { day in
            !store.expired("g", now: start + day * Self.day, retention: 7 * Self.day).isEmpty
        }
        #expect(firstDayWithout == days)
    }
}
