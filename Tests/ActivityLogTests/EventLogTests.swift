import Logging
import Systemd
import Testing

@testable import ActivityLog

extension EventLog {
    func log(_ id: MessageID, _ text: String = "x", at time: Int64, _ fields: Logger.Metadata = [:])
    {
        let metadata = fields.merging(["message-id": "\(id)"]) { $1 }
        note(LogEntry(level: .info, message: text, metadata: metadata, label: "t"), at: noon + time)
    }

    var all: [LoggedEvent] { events(since: 0) }
}

@Suite struct EventLogTests {
    let log = EventLog(source: "broker 2", run: 7)

    @Test func `ten thousand elections are one line`() {
        for number: Int64 in 0..<10_000 {
            let fields: Logger.Metadata = [
                "MARTLET_FORMER_LEADER": "1", "MARTLET_TOPIC": "t\(number % 2)",
            ]
            log.log(.leaderElected, at: number, fields)
            log.log(.leaderLost, at: number)
        }
        log.log(.leaderElected, at: 10_000, ["MARTLET_FORMER_LEADER": "3", "MARTLET_TOPIC": "t"])
        log.log(.leaderElected, at: 30_000, ["MARTLET_FORMER_LEADER": "3"])
        #expect(log.all.map(\.count) == [10_000, 10_000, 1, 1])
        #expect(log.all.map(\.peer) == ["broker 1", "", "broker 3", "broker 3"])
        #expect(log.all.map(\.topic) == ["", "", "t", ""])
        #expect(log.all[0].lastTime == noon + 9_999)
    }

    @Test func `a line of elections counts no partition twice`() {
        // The third comes from a shard that has read the clock before the second.
        for (time, group) in [(0, 1), (5, 2), (4, 3), (900, 1), (901, 2), (2_000, 2)] {
            log.log(.leaderElected, at: Int64(time), ["MARTLET_GROUP": "\(group)"])
        }
        #expect(log.all.map(\.count) == [3, 2, 1])
    }

    @Test func `what strangers cause and what the controllers keep is left out`() {
        log.log(.loginRefused, at: 0)
        log.log(.reassignmentStarted, at: 0, [AuditEvent.changeField: "4"])
        #expect(log.all.isEmpty)
    }

    @Test func `only the last lines are kept`() {
        for time: Int64 in 0..<1_500 { log.log(.daemonReady, at: time) }
        #expect(log.all.count == EventLog.linesMax && log.all[0].time == noon + 500)
    }

    @Test func `a controller's events are kept once, with their newest count`() {
        let controller = EventLog(source: "controller 1", run: 9)
        controller.log(.reassignmentFinished, at: 0)
        controller.log(.leaderElected, at: 0)
        #expect(log.adopt(controller.texts(since: 0)) == noon)
        controller.log(.reassignmentFinished, at: 5)
        #expect(log.adopt(controller.texts(since: 0) + ["", "AAAA", "no Base64"]) == noon + 5)
        #expect(log.all == controller.all && log.all.map(\.count) == [2])
    }
}
