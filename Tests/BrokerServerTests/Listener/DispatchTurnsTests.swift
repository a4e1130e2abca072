import KafkaProtocol
import NIOCore
import Testing

@testable import BrokerServer

@Suite struct DispatchTurnsTests {
    private final class Connection {}

    private var turns = DispatchTurns()
    private let one = Connection()
    private let other = Connection()

    /// How many requests a turn gets if each takes so many microseconds.
    private mutating func count(of api: ApiKey, on connection: Connection, each: Int64) -> Int {
        var now = NIODeadline.uptimeNanoseconds(0)
        var turn = DispatchTurns.begin(of: connection, at: now)
        var count = 0
        repeat {
            count += 1
            now = now + .microseconds(each)
        } while turns.goesOn(&turn, after: api.rawValue, at: now)
        return count
    }

    @Test mutating func `the only busy producer gets longer turns, and only for records`() {
        let counts = [ApiKey.produce, .produce, .metadata].map { count(of: $0, on: one, each: 100) }
        #expect(counts == [10, 30, 10])
    }

    @Test mutating func `several busy producers get the usual turns`() {
        let counts = [one, other, one, other].map { count(of: .produce, on: $0, each: 100) }
        #expect(counts == [10, 10, 10, 10])
    }

    @Test mutating func `many quick requests end a turn that has time left`() {
        let count = count(of: .produce, on: one, each: 0)
        #expect(count == DispatchTurns.requestsMax)
    }
}
