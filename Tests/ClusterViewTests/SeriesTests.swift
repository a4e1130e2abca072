import ActivityLog
import KafkaClient
import KafkaProtocol
import Testing

@testable import ClusterView

@Suite struct SeriesTests {
    /// A table of three values, from brokers that each tell the step of their last one and series.
    private func table(
        _ names: [SeriesName],
        _ brokers: [(last: Int64, series: [SeriesName: [Double]])]
    ) -> SeriesTable {
        let answers = brokers.map { last, known in
            var answer = DescribeActivityResponse()
            answer.lastTime = last * 2_000
            answer.series = names.map {
                var series = DescribeActivityResponse.SeriesValues()
                series.values = known[$0] ?? []
                return series
            }
            return answer
        }
        return SeriesTable(names, answers, .seconds, count: 3, now: 0)
    }

    @Test func `series end where all brokers have come, whatever one wrong clock says`() {
        let name = SeriesName(.bytesIn)
        let table = table(
            [name],
            [
                (100, [name: [1, 2, 3, 4]]), (101, [name: [20, -1, 40, 50]]),
                (101, [name: [.nan, 400, 500]]), (7, [name: [9_000]]),
            ]
        )
        #expect(table.sum(name) == [22, 3, 444])
        #expect(table.history([]).start == 98 * 2_000)
    }

    @Test func `lag is the end less the commit, for the group and for its partitions`() {
        let lags = LagSeries(group: "g", [PartitionName("t", 0), PartitionName("t", 1)]) { _ in 3 }
        func name(_ group: String, _ number: Int32) -> SeriesName {
            SeriesName(.offset, topic: "t", group: group, partition: number)
        }
        let table = table(
            lags.names,
            [
                (9, [name("", 0): [10, 20, 30], name("", 1): [-1, 5, 5]]),
                (9, [name("g", 0): [4, 21, 22], name("g", 1): [0, 1, 2]]),
            ]
        )
        #expect(lags.series(table).map(\.values) == [[nil, 4, 11], [6, 0, 8], [nil, 4, 3]])
    }

    @Test func `the lag in a large topic is known when every partition is counted once`() {
        let lags = LagSeries(group: "g", (0..<100).map { PartitionName("t", $0) }) { _ in 100 }
        func sums(_ group: String, _ sum: Double, _ counts: [Double]) -> [SeriesName: [Double]] {
            [
                SeriesName(.offset, topic: "t", group: group): [sum, sum, sum],
                SeriesName(.partitions, topic: "t", group: group): counts,
            ]
        }
        let table = table(
            lags.names,
            [
                (9, sums("", 600, [60, 60, 60])), (9, sums("", 400, [40, 41, 40])),
                (9, sums("g", 700, [99, 100, 100])),
            ]
        )
        #expect(lags.series(table)[0].values == [nil, nil, 300])
        #expect(lags.series(table).count == 33)
    }
}
