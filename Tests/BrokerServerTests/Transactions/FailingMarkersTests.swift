import LogCapture
import Model
import NIOCore
import NIOEmbedded
import Testing

@testable import BrokerServer

/// What markers cost while very many of them cannot be written, as on a full disk.
@Suite struct FailingMarkersTests {
    @Test func `many questions that wait are not looked at in every tick`() {
        let loop = EmbeddedEventLoop()
        let calls = BrokerCalls<Int, Int>(eventLoop: loop, send: { _, _, _ in })
        var (looks, givenUp) = (0, 0)
        // No call is ever answered: the first takes 1,000 questions, and the others wait.
        for _ in 0..<21_000 { calls.ask(0, of: 2, leading: 9) { _ in givenUp += 1 } }
        loop.run()
        for _ in 0..<4 {
            calls.followLeaders { _ in
                looks += 1
                return 2
            }
        }
        #expect(looks == 24_000 && givenUp == 0)
        calls.followLeaders { _ in 3 }
        #expect(givenUp == 21_000)
    }

    @Test func `of a long line one marker is tried in a tick, and a success lets two go`() {
        typealias Place = FailedMarkers<Int>.Place
        let (full, sound) = (Place(topic: "t", partition: 0), Place(topic: "t", partition: 1))
        let now = NIODeadline.uptimeNanoseconds(1)
        var failed = FailedMarkers<Int>()
        for number in 0..<100 { failed.add(number, for: full, until: now) }
        for number in 100...101 { failed.add(number, for: sound, until: now) }
        failed.add(102, for: sound, until: .distantFuture)
        let first = failed.takeDue(at: now) { _ in true }
        let second = failed.takeDue(at: now) { _ in true }
        let resumed = failed.takeAfterSuccess(in: full)
        let withoutTopic = failed.takeDue(at: now) { _ in false }
        let early = failed.takeAfterSuccess(in: sound)
        #expect(first.sorted() == [0, 100, 101] && second == [1] && resumed == [2, 3])
        #expect(withoutTopic == Array(4..<100) && early == [102])
    }

    @Test func `a line that drains keeps to its share, beside one that gets no answers`() {
        typealias Place = FailedMarkers<Int>.Place
        let (freed, silent) = (Place(topic: "t", partition: 0), Place(topic: "t", partition: 1))
        let limit = FailedMarkers<Int>.underWayMax
        var failed = FailedMarkers<Int>()
        for number in 0..<5 * limit { failed.add(number, for: freed, until: .distantFuture) }
        failed.add(-1, for: silent, until: .distantFuture)
        for _ in 0..<limit { failed.noteSent(to: silent) }
        failed.noteSent(to: freed)
        var (underWay, most, taken) = (1, 1, 0)
        while underWay > 0 {
            failed.noteAnswer(from: freed)
            let next = failed.takeAfterSuccess(in: freed)
            for _ in next { failed.noteSent(to: freed) }
            underWay += next.count - 1
            (most, taken) = (max(most, underWay), taken + next.count)
        }
        #expect(most == limit / 2 && taken == 5 * limit)
    }

    @Test func `markers that keep failing do not fill the journal`() throws {
        let manual = try ManualBroker()
        defer { manual.close() }
        let marker = TransactionMarker(
            producerID: 7,
            producerEpoch: 2,
            coordinatorEpoch: 4,
            isCommit: true,
            transactionVersion: 2
        )
        for partition in Int32(0)..<20 {
            let ending = TransactionEnding(
                transactionalID: "x",
                marker: marker,
                topic: "gone",
                partition: partition
            )
            manual.broker.markers.end(
                ending,
                isWanted: { true },
                proveTerm: { $0(true) },
                failed: {},
                completion: {}
            )
        }
        for _ in 0..<16 {
            manual.broker.markers.tick(at: .now() + .seconds(10))
            manual.settle()
        }
        let lines = manual.log.texts.filter { $0.hasPrefix("Partition gone-") }
        #expect(lines.count == 5)
    }
}
