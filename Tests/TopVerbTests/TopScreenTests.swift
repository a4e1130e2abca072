import KafkaClient
import Testing

@testable import ClusterView
@testable import TopVerb

@Suite struct TopScreenTests {
    private static let hostile = "a\u{1b}[2J\u{9b}31m\u{202e}\n\u{7}猫"

    private func state(_ view: TopView, _ columns: Int, _ rows: Int?) -> TopState {
        let name = Self.hostile
        let findings = [Finding(what: name, advice: name + String(repeating: " word", count: 60))]
        var overview = Overview(
            time: 0,
            judgement: Judgement(state: "down", verdict: name, findings: findings, findingCount: 9)
        )
        overview.rates = Rates(recordsIn: .infinity, bytesIn: 1e30, bytesOut: 2_048)
        overview.brokers = [BrokerSummary(id: 1, address: name, isUp: true, remarks: [name])]
        var data = TopData(overview: overview)
        data.history = History(
            start: 0,
            step: 1,
            series: [Series(name: "bytes_in", unit: "", values: [0, 4])]
        )
        let topic = TopicSummary(
            name: String(repeating: "t", count: 249),
            isInternal: false,
            partitions: 3,
            replicas: 1,
            underReplicated: 0,
            withoutLeader: 1
        )
        data.topics = Listing(rows: Array(repeating: topic, count: 30), total: 10_000)
        let group = GroupSummary(
            name: name,
            kind: "classic",
            state: name,
            coordinator: 1,
            lag: 12_345
        )
        data.groups = Listing(rows: [group], total: 1, gap: view == .groups ? "lacks some" : nil)
        data.timeline = Timeline(gaps: [name])
        var state = TopState(view: view)
        state.size = (columns, rows)
        state.take(.success(data))
        return state
    }

    @Test(arguments: TopView.allCases)
    func `a picture fits every terminal, and names cannot steer it`(_ view: TopView) {
        for (columns, rows) in [(1, 1), (7, 3), (40, 12), (80, 24), (200, 60)] {
            let lines = TopScreen(state(view, columns, rows), look: Look()).lines
            #expect(lines.count == rows)
            for line in lines {
                #expect(Piece(line).width <= columns, "\(line)")
                let harmful: Set<UInt32> = [0x1b, 0x9b, 0x202e, 0x0a, 0x07]
                #expect(!line.unicodeScalars.contains { harmful.contains($0.value) })
            }
        }
    }

    @Test(arguments: [TopView.topics, TopView.groups])
    func `an opened topic or group fits every terminal, too`(_ view: TopView) throws {
        for (columns, rows) in [(1, 1), (7, 3), (40, 12), (80, 24), (200, 60)] {
            var opened = state(view, columns, rows)
            var data = try #require(opened.data)
            let topic = try #require(data.topics?.rows.first)
            let group = try #require(data.groups?.rows.first)
            if view == .topics {
                var partition = PartitionDetail(id: 0, replicas: [1, 2], inSync: [1])
                (partition.logStart, partition.highWatermark) = (100, 190)
                partition.positions = [GroupPosition(group: group.name, offset: 135)]
                let listing = Listing(rows: [partition], total: 1)
                data.topic = TopicDetail(summary: topic, partitions: listing, groups: [group])
            } else {
                let row = GroupPartition(topic: "orders", partition: 7, member: Self.hostile)
                let listing = Listing(rows: [row], total: 1)
                data.group = GroupDetail(summary: group, partitions: listing)
            }
            opened.opened = "any"
            opened.take(.success(data))
            let lines = TopScreen(opened, look: Look()).lines
            #expect(lines.count == rows)
            #expect(lines.allSatisfy { Piece($0).width <= columns && Piece($0).text == $0 })
            let wanted = view == .topics ? "=A=" : "orders/7"
            #expect(columns < 80 || lines.joined().contains(wanted), "\(lines)")
        }
    }

    @Test func `a long name leaves room for the numbers, and the rest is counted`() {
        let text = TopScreen(state(.overview, 80, 24), look: Look()).lines.joined(separator: "\n")
        #expect(text.contains(/t~ +3\b/) && text.contains("12,345"), "\(text)")
        #expect(text.contains(/and 9,99\d more/) && text.contains("and 8 more"), "\(text)")
    }

    @Test func `the cursor stays in a list that becomes shorter`() throws {
        var state = state(.topics, 80, 24)
        state.press(.pageDown)
        var data = try #require(state.data)
        data.topics = Listing(rows: [], total: 3)
        state.take(.success(data))
        #expect(state.cursor == 2 && state.question.rows.offset == 0)
    }

    @Test func `a low terminal shows the row at the cursor`() {
        let lines = TopScreen(state(.topics, 80, 8), look: Look()).lines
        #expect(lines.contains { $0.hasPrefix("> t") }, "\(lines)")
    }

    @Test func `a list that may lack groups says so`() {
        #expect(TopScreen(state(.groups, 80, 24), look: Look()).lines.contains("lacks some"))
    }

    @Test func `an old judgement is not shown when the cluster does not answer`() {
        var state = state(.topics, 80, 24)
        state.take(.failure(.closed))
        #expect(TopScreen(state, look: Look()).lines[0].hasPrefix("no answer since"))
    }

    @Test func `a sparkline shows nothing, little and much apart`() {
        #expect(Look().sparkline([900, 0, 0.1, nil, 50, 100], width: 5) == "▁▂ ▅█")
        #expect(Look(hasBlocks: false).sparkline([0, 1], width: 3) == " _#")
    }

    @Test func `keys switch, sort, move within the list and open a row`() {
        var state = state(.overview, 80, 24)
        func press(_ text: String) {
            for key in TopKey.keys(in: Array(text.utf8)) { state.press(key) }
        }
        press("\ts\u{1b}[3~\u{1b}[Bjk?")
        #expect(state.view == .topics && state.topicOrder == .size)
        #expect(state.cursor == 1 && state.question.rows.offset == 0)
        press("\u{1b}[6~")
        #expect(state.question.rows.offset == 13)
        press("3jjt\n")
        #expect(state.opened == Self.hostile && state.question.span == .hour)
        press("\n")
        #expect(state.view == .groups && state.opened == nil)
    }

    @Test func `the picture of a log shows groups, and what an open transaction holds back`() {
        var partition = PartitionDetail(id: 0, replicas: [], inSync: [])
        (partition.logStart, partition.lastStable, partition.highWatermark) = (100, 175, 190)
        let marks: [(Int64, Character)] = [(135, "A"), (5, "B"), (.max, "C")]
        #expect(TopScreen.log(partition, marks, width: 10) == "B==A===??C")
    }
}
