import Testing

@testable import BrokerServer

@Suite struct ControllersClockTests {
    private let now: Int64 = 1_800_000_000_000
    private let tenDays: Int64 = 864_000_000

    @Test func `a clock that is ahead makes no record too old`() {
        let clock = ControllersClock()
        clock.await(uptime: 1_000)
        #expect(clock.earlier(unix: now + tenDays, uptime: 1_500) == nil)
        #expect(clock.note(now, unix: now + tenDays, uptime: 2_000) == 864_000)
        #expect(clock.note(now, unix: now + tenDays, uptime: 2_000) == nil, "that was told")
        #expect(clock.earlier(unix: now + tenDays, uptime: 3_000) == now + 61_000)
        #expect(clock.note(now, unix: now + 5, uptime: 2_000) == 0)
        #expect(clock.earlier(unix: now + 5, uptime: 2_000) == now + 5)
        // A step between two heartbeats.
        #expect(clock.earlier(unix: now + tenDays, uptime: 2_500) == now + 60_500)
        #expect(clock.earlier(unix: now - tenDays, uptime: 2_500) == now - tenDays)
    }

    @Test func `without controllers this machine's clock counts after a while`() {
        let clock = ControllersClock()
        #expect(clock.earlier(unix: now, uptime: 5) == now, "nobody is waited for")
        clock.await(uptime: 5)
        #expect(clock.earlier(unix: now, uptime: 600_004) == nil)
        #expect(clock.earlier(unix: now, uptime: 600_005) == now)
        for time in [Int64.min, -1, .max] {
            #expect(clock.note(time, unix: now, uptime: 5) == nil)
        }
        #expect(clock.earlier(unix: now, uptime: 600_005) == now)
    }

    @Test func `a controller leader with the same wrong clock makes no record too old`() {
        let (clock, wrong) = (ControllersClock(), now + tenDays)
        clock.await(uptime: 0)
        _ = clock.note(wrong, brokers: -1, unix: wrong, uptime: 0)
        #expect(clock.earlier(unix: wrong, uptime: 0) == nil)
        for brokers in [now, -1, .min] {
            _ = clock.note(wrong, brokers: brokers, unix: wrong, uptime: 0)
            #expect(clock.earlier(unix: wrong, uptime: 0) == now + 60_000)
        }
    }
}
