import ActivityLog
public import KafkaClient
import KafkaProtocol
import Model

extension ClusterViewer {
    /// Numbers over time.
    ///
    /// They are added up over the brokers that answer: while one is away, its part is missing.
    public func history(
        of subject: HistorySubject,
        span: HistorySpan = .minutes
    ) async throws(KafkaClientError) -> History {
        try await within(Self.timeLimit, on: executor) { [self] () throws(KafkaClientError) in
            let survey = try await currentSurvey()
            var brokers = survey.cluster.brokers
            var names = Measure.ofBrokers.map { SeriesName($0) }
            switch subject {
            case .cluster: break
            case .broker(let id): brokers = brokers.filter { $0.id == id }
            case .topic(let name):
                _ = try await find(name)
                names = Measure.ofTopics.map { SeriesName($0, topic: name) }
            case .group(let name): return try await lags(of: name, span, survey)
            }
            let table = await series(names, span.resolution, count: span.count, of: brokers)
            if let refusal = table.refusal { throw refusal }
            return table.history(
                names.map {
                    Series(
                        name: $0.measure.rawValue,
                        unit: $0.measure.unit,
                        values: table.joined($0)
                    )
                }
            )
        }
    }

    private func lags(
        of group: String,
        _ span: HistorySpan,
        _ survey: Survey
    ) async throws(KafkaClientError) -> History {
        let found = try await state(of: group, kind: nil, survey)
        let lags = LagSeries(group: group, Array(found.silent.union(found.positions.keys))) {
            survey.topic($0)?.partitions.count
        }
        let brokers = survey.cluster.brokers
        let table = await series(lags.names, span.resolution, count: span.count, of: brokers)
        return table.history(lags.series(table))
    }

    /// Asks brokers for the last values of series.
    nonisolated func series(
        _ names: [SeriesName],
        _ resolution: Resolution,
        count: Int,
        of brokers: [BrokerDescription]
    ) async -> SeriesTable {
        var request = DescribeActivityRequest()
        request.byMinute = resolution == .minutes
        request.valueCount = Int32(min(count + SeriesTable.slack, resolution.count))
        request.series = names.map { name in
            var wanted = DescribeActivityRequest.WantedSeries()
            (wanted.measure, wanted.topicName) = (name.measure.rawValue, name.topic)
            (wanted.groupId, wanted.partitionIndex) = (name.group, name.partition)
            return wanted
        }
        let answers = await ask(names.isEmpty ? [] : brokers, request)
        return SeriesTable(names, Array(answers.values), resolution, count: count, now: Self.now)
    }
}

/// The series of several brokers, brought to the same times.
struct SeriesTable {
    /// By how many steps the last sample of one broker may be behind that of another.
    static let slack = 1

    let count: Int
    /// Why a broker does not tell a series.
    private(set) var refusal: KafkaClientError?
    private let step: Int64
    private let lastTime: Int64
    private var values: [SeriesName: [[Double?]]] = [:]

    init(
        _ names: [SeriesName],
        _ answers: [DescribeActivityResponse],
        _ resolution: Resolution,
        count: Int,
        now: Int64
    ) {
        let step = resolution.step
        // The end is the last time that the brokers have all reached. One whose clock is far from
        // the others' does not decide.
        let times = answers.map(\.lastTime).filter { (1..<1 << 60).contains($0) }.sorted()
        let middle = times.isEmpty ? now / step * step : times[times.count / 2]
        lastTime = times.first { $0 >= middle - step * Int64(Self.slack) } ?? middle
        (self.count, self.step) = (count, step)
        for answer in answers where (0..<1 << 60).contains(answer.lastTime) {
            let ahead = Int((answer.lastTime - lastTime) / step)
            for (name, series) in zip(names, answer.series) {
                if series.errorCode != 0, let error = KafkaError(rawValue: series.errorCode) {
                    refusal = .refused(error, message: nil)
                }
                let (known, first) = (series.values, series.values.count - count - ahead)
                values[name, default: []].append(
                    (first..<first + count).map {
                        known.indices.contains($0) && (0..<1e30).contains(known[$0])
                            ? known[$0] : nil
                    }
                )
            }
        }
    }

    func sum(_ name: SeriesName) -> [Double?] { reduce(name, +) }

    func largest(_ name: SeriesName) -> [Double?] { reduce(name, max) }

    /// One series for all brokers: the sum, or the worst where a sum means nothing.
    func joined(_ name: SeriesName) -> [Double?] {
        switch name.measure {
        case .latencyMedian, .latencyP99: largest(name)
        case .diskFree: reduce(name, min)
        default: sum(name)
        }
    }

    private func reduce(_ name: SeriesName, _ join: (Double, Double) -> Double) -> [Double?] {
        var joined = [Double?](repeating: nil, count: count)
        for series in values[name] ?? [] {
            for (place, value) in series.enumerated() {
                guard let value else { continue }
                joined[place] = joined[place].map { join($0, value) } ?? value
            }
        }
        return joined
    }

    func history(_ series: [Series]) -> History {
        History(start: lastTime - step * Int64(count - 1), step: step, series: series)
    }
}

/// Finds a group's lag over time: where partitions ended, less what it had committed.
struct LagSeries {
    private static let (partitionsMax, topicsMax) = (32, 25)

    private let group: String
    /// The partitions that get a series of their own.
    private let single: [PartitionName]
    /// The topics, with the partitions that the group has offsets for and the number of all.
    private let topics: [(name: String, read: [PartitionName], partitionCount: Int)]

    /// - Parameter partitionCount: how many partitions a topic has; nil if it is not to be seen.
    init(group: String, _ partitions: [PartitionName], partitionCount: (String) -> Int?) {
        self.group = group
        topics = Dictionary(grouping: partitions, by: \.topic).sorted { $0.key < $1.key }
            .compactMap { name, read in
                partitionCount(name).map { (name, read.sorted { $0.partition < $1.partition }, $0) }
            }
        single = Array(
            topics.flatMap(\.read).filter { $0.partition < OffsetNotes.partitionsMax }
                .prefix(Self.partitionsMax)
        )
    }

    /// The series that brokers are asked for.
    var names: [SeriesName] {
        ["", group].flatMap { group in
            single.map {
                SeriesName(.offset, topic: $0.topic, group: group, partition: $0.partition)
            }
                + topics.prefix(Self.topicsMax).flatMap { topic in
                    [Measure.offset, .partitions].map {
                        SeriesName($0, topic: topic.name, group: group)
                    }
                }
        }
    }

    /// The lag of the whole group, and then of single partitions.
    func series(_ table: SeriesTable) -> [Series] {
        var lags: [PartitionName: [Double?]] = [:]
        for name in single {
            var series = SeriesName(.offset, topic: name.topic, partition: name.partition)
            // While a leader moves, two brokers may tell.
            let ends = table.largest(series)
            series.group = group
            lags[name] = zip(ends, table.largest(series)).map(Self.lag)
        }
        var total = [Double?](repeating: topics.isEmpty ? nil : 0, count: table.count)
        for topic in topics {
            let bySums = sums(of: topic.name, topic.partitionCount, table)
            let parts = topic.read.map { lags[$0] }
            for place in total.indices {
                let known = parts.prefix { $0?[place] != nil }.compactMap { $0?[place] }
                let lag = known.count == parts.count ? known.reduce(0, +) : bySums[place]
                total[place] = total[place].flatMap { sum in lag.map { sum + $0 } }
            }
        }
        return [Series(name: "lag", unit: "records", values: total)]
            + single.map {
                Series(
                    name: "lag",
                    unit: "records",
                    topic: $0.topic,
                    partition: $0.partition,
                    values: lags[$0] ?? []
                )
            }
    }

    /// The lag in a topic by the sums of offsets, at the times when both are of all its partitions.
    private func sums(of topic: String, _ all: Int, _ table: SeriesTable) -> [Double?] {
        func whole(_ group: String) -> [Double?] {
            let counts = table.sum(SeriesName(.partitions, topic: topic, group: group))
            return zip(table.sum(SeriesName(.offset, topic: topic, group: group)), counts).map {
                $1 == Double(all) ? $0 : nil
            }
        }
        return zip(whole(""), whole(group)).map(Self.lag)
    }

    private static func lag(_ end: Double?, _ committed: Double?) -> Double? {
        guard let end, let committed else { return nil }
        return max(0, end - committed)
    }
}

extension HistorySpan {
    fileprivate var resolution: Resolution { self == .minutes ? .seconds : .minutes }
    fileprivate var count: Int { self == .hour ? 60 : resolution.count }
}

extension Measure {
    fileprivate static let ofTopics: [Measure] = [.recordsIn, .bytesIn, .bytesOut, .logBytes]
    fileprivate static let ofBrokers: [Measure] = [
        .recordsIn, .bytesIn, .bytesOut, .latencyMedian, .latencyP99, .logBytes, .diskFree,
        .connections, .underReplicated,
    ]

    fileprivate var unit: String {
        switch self {
        case .recordsIn: "records/s"
        case .bytesIn, .bytesOut: "bytes/s"
        case .latencyMedian, .latencyP99: "ms"
        case .logBytes, .diskFree, .diskTotal: "bytes"
        case .connections, .underReplicated, .offset, .partitions: "count"
        }
    }
}
