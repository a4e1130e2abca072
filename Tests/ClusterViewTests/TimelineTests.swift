import ActivityLog
import KafkaProtocol
import Systemd
import Testing

@testable import ClusterView
@testable import KafkaClient

@Suite struct TimelineTests {
    private func event(
        _ source: String,
        _ id: MessageID,
        at seconds: Int64,
        count: Int32 = 1,
        reason: String = "",
        run: Int64 = 1
    ) -> LoggedEvent {
        var event = LoggedEvent()
        (event.source, event.messageID, event.run) = (source, "\(id)", run)
        (event.time, event.lastTime) = (seconds * 1_000, seconds * 1_000)
        (event.count, event.reason, event.peer) = (count, reason, reason.isEmpty ? "" : "broker 1")
        return event
    }

    private func lines(_ answers: [Int32: [LoggedEvent]]) -> [TimelineEvent] {
        ClusterEvents(answers, brokers: [1, 2, 3]).lines(since: 0, limit: 100)
    }

    @Test func `a storm of elections on several brokers is one line`() {
        let offline = event("controller 1", .brokerOffline, at: 505)
        let answers: [Int32: [LoggedEvent]] = [
            2: [
                event("broker 2", .leaderElected, at: 500, count: 6_000, reason: "leader-gone"),
                offline,
            ],
            3: [
                event("broker 3", .leaderElected, at: 501, count: 4_000, reason: "leader-gone"),
                offline,
            ],
        ]
        let lines = lines(answers)
        #expect(lines.map(\.kind) == ["brokerOffline", "leaderElected"])
        #expect(lines[1].title == "2 brokers took over 10,000 partitions from broker 1")
        #expect(lines[1].cause == "broker 1 was gone; it is away and cannot say why")
        #expect(lines[0].explanation?.contains("systemctl status brokerd") == true)
        #expect(ClusterEvents(answers, brokers: [1, 2, 3]).gaps.count == 1)
    }

    @Test func `the partitions of a broker that starts again at once are not counted twice`() {
        let answers = [1, 2].map { (broker: Int32) in
            let runs = [1, 2].map { (run: Int64) in
                event("broker \(broker)", .leaderElected, at: 500 + 3 * run, count: 30, run: run)
            }
            return (broker, runs)
        }
        let titles = lines(Dictionary(uniqueKeysWithValues: answers)).map(\.title)
        #expect(titles == ["60 partitions got a leader", "60 partitions got a leader"])
    }

    @Test func `a line of elections says how long they went on`() {
        var elected = event("broker 1", .leaderElected, at: 500, count: 3)
        elected.lastTime += 6_500
        #expect(
            lines([1: [elected]]).map(\.title) == ["3 partitions got a leader within 7 seconds"]
        )
    }

    @Test func `certificates, damage and repair are told with their explanations`() {
        let ids: [MessageID] = [.certificateExpires, .entryDamaged, .entryRepaired]
        let lines = lines([1: zip(ids, 1...).map { event("broker 1", $0, at: $1) }])
        #expect(lines.map(\.category) == [.storage, .storage, .security])
        #expect(lines.allSatisfy { !$0.title.isEmpty && $0.explanation?.isEmpty == false })
    }

    @Test func `the former leader's events say why, as in martlet why`() {
        func cause(_ reason: String, _ former: LoggedEvent...) -> String? {
            let ready = event("broker 1", .daemonReady, at: 1)
            let elected = event("broker 2", .leaderElected, at: 500, reason: reason)
            return lines([1: [ready] + former, 2: [elected]]).compactMap(\.cause).first
        }
        #expect(
            cause("handover", event("broker 1", .daemonStopping, at: 499))
                == "broker 1 was stopped, and handed over before it went"
        )
        #expect(
            cause("leader-gone", event("broker 1", .daemonReady, at: 510, run: 2))?
                .hasPrefix("the process of broker 1 ended") == true
        )
        let cutOff = "broker 1 was cut off from the majority, and stepped down"
        for (time, isCause) in [(501, true), (100, false)] {
            let lost = event("broker 1", .leaderLost, at: Int64(time), reason: "no-quorum")
            #expect((cause("leader-silent", lost) == cutOff) == isCause)
        }
    }

    @Test func `a restart that is long over is not the reason for an election`() {
        func cause(_ reason: String, restartAt time: Int64) -> String? {
            let stop = event("broker 1", .daemonStopping, at: time)
            let ready = event("broker 1", .daemonReady, at: time + 2, run: 2)
            let elected = event("broker 2", .leaderElected, at: 500, reason: reason)
            return lines([1: [stop, ready], 2: [elected]]).compactMap(\.cause).first
        }
        #expect(cause("leader-silent", restartAt: 420)?.hasPrefix("broker 1 was silent") == true)
        #expect(cause("handover", restartAt: 420) == "broker 1 handed over, and stayed")
        #expect(cause("leader-gone", restartAt: 497)?.hasPrefix("broker 1 was stopped") == true)
    }

    @Test func `impossible times are passed over`() {
        var wrong = event("broker 1", .daemonReady, at: 5)
        wrong.lastTime = .max
        #expect(lines([1: [wrong, event("broker 1", .daemonReady, at: -5)]]).isEmpty)
    }

    @Test func `a few changes have lines of their own, and many share one`() {
        func changes(_ versions: ClosedRange<Int64>, _ kind: String) -> [ChangeDescription] {
            versions.map {
                var change = DescribeChangesResponse.DescribedChange()
                (change.metadataVersion, change.time, change.kind) = ($0, $0, kind)
                change.resource = "Topic t\($0)"
                return ChangeDescription(change)
            }
        }
        var lines = ChangeLines()
        lines.add(changes(1...2, "settingChanged") + changes(3...6, "topicCreated"))
        #expect(lines.lines.count == 6)
        lines.add(changes(5...5_002, "topicCreated"))
        #expect(lines.lines.map(\.count) == [1, 1, 5_000])
        #expect(lines.lines.map(\.topic) == ["t1", "t2", nil])
    }
}
