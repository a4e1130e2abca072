import Testing

@testable import ActivityLog

/// A time at which a minute begins.
let noon: Int64 = 1_800_000_000_000

/// Notes of topics to which so many bytes were written.
func notes(_ bytes: [String: Int64]) -> ActivityNotes {
    var notes = ActivityNotes()
    for (name, count) in bytes {
        var topic = ActivityNotes.Topic()
        topic.traffic.bytesIn = count
        topic.ends.add(count, of: 0)
        notes.topics[name] = topic
    }
    return notes
}

extension MetricHistory {
    func bytesIn(_ topic: String, _ resolution: Resolution = .seconds, _ count: Int) -> [Double?] {
        snapshot.values(of: SeriesName(.bytesIn, topic: topic), resolution, count: count)
    }
}

@Suite struct MetricHistoryTests {
    let history = MetricHistory()

    @Test func `traffic becomes rates, and a look that was missed stays unknown`() {
        history.record(notes(["a": 100, "b": 20]), at: noon, after: 2)
        history.record(notes(["a": 400, "b": 0]), at: noon + 4_000, after: 4)
        #expect(history.bytesIn("a", .seconds, 4) == [nil, 50, nil, 100])
        #expect(history.bytesIn("", .seconds, 3) == [60, nil, 100])
        #expect(history.bytesIn("c", .seconds, 1) == [nil])
    }

    @Test func `a minute is the average of its looks`() {
        for look in 0...60 {
            let time = noon + Int64(look) * 2_000
            history.record(notes(["a": look == 40 ? 6_000 : 0]), at: time, after: 2)
        }
        #expect(history.bytesIn("a", .minutes, 3) == [nil, 0, 100])
    }

    @Test func `what lay in a place a round before is not taken for new`() {
        history.record(notes(["a": 2]), at: noon, after: 2)
        history.record(notes(["a": 4]), at: noon + 602_000, after: 2)
        #expect(history.bytesIn("a", .seconds, 2) == [nil, 2])
        // The clock is set back.
        history.record(notes(["a": 6]), at: noon + 2_000, after: 2)
        #expect(history.bytesIn("a", .seconds, 2) == [1, 3])
        history.record(notes(["a": 8]), at: -5, after: 0)
        #expect(history.bytesIn("a", .seconds, 2).first == .some(nil))
    }

    @Test func `the largest sample fits its slot and has all of its series`() {
        var all = ActivityNotes()
        for measure in [Measure.logBytes, .diskFree, .diskTotal, .connections, .underReplicated] {
            all.levels[measure] = 1
        }
        all.latencies = Latencies([(1, 1)])
        for number in 0..<300 {
            var topic = ActivityNotes.Topic()
            for partition: Int32 in 0..<5 { topic.ends.add(1, of: partition) }
            all.topics["t\(number)"] = topic
            all.commits[ActivityNotes.Reader(group: "g", topic: "t\(number)")] = topic.ends
        }
        var sampler = Sampler()
        let bytes = sampler.take(all, at: noon, after: 2).look.bytes.count
        #expect(bytes == 8 + 16 * (10 + 100 * 6 + 150 + 50 * 2 + 150))
        #expect(8 + 16 * Sample.rowsMax + 7 <= 16 << 10)
    }

    @Test func `of too many topics a busy one takes the place of an idle one`() {
        var idle = Dictionary(uniqueKeysWithValues: (0..<500).map { ("t\($0)", Int64(0)) })
        history.record(notes(idle), at: noon, after: 2)
        let before = idle.keys.filter { history.bytesIn($0, .seconds, 1) == [0] }
        #expect(before.count == Sampler.topicsMax)
        idle["busy"] = 10
        history.record(notes(idle), at: noon + 2_000, after: 2)
        #expect(history.bytesIn("busy", .seconds, 1) == [5])
        #expect(before.count { history.bytesIn($0, .seconds, 2) == [0, 0] } == before.count - 1)
        #expect(history.snapshot.topics.count == 501, "what they do now is known of all")
    }

    @Test func `names that are joined in another place are other series`() {
        let one = SeriesName(.offset, topic: "ab", group: "c")
        #expect(one.id != SeriesName(.offset, topic: "a", group: "bc").id)
        // Files hold these numbers.
        #expect(SeriesName(.bytesIn).id == 0xce7a_3e6d_0205_d114)
    }

    @Test func `latencies are those since the last look`() {
        let earlier = Latencies([(0.001, 1_000), (0.003, 1_000), (.infinity, 1_000)])
        let later = Latencies([(0.001, 1_000), (0.003, 1_090), (.infinity, 1_100)])
        #expect(later.since(earlier).milliseconds(of: 0.45) == 2)
        #expect(later.since(earlier).milliseconds(of: 0.99) == 3)
        #expect(later.since(later).milliseconds(of: 0.5) == nil)
    }
}
