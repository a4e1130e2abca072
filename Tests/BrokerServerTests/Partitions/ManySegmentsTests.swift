import DequeModule
import Metadata
import Model
import Raft
import Testing

@testable import BrokerServer
@testable import RaftLog

/// Retention in logs that keep more segments than `LogHistory` tells apart.
@Suite struct ManySegmentsTests {
    private static let hour: Int64 = 3_600_000
    private static let kept: Int64 = 1_500

    /// Writes one record and ends a segment in each hour, and deletes what retention says.
    ///
    /// - Returns: the fewest and the most records that the log had once it was full.
    private func run(_ config: ConfigEntry, bytes: (Int64) -> Int) -> ClosedRange<Int64> {
        let retention = Retention(TopicConfigs([config]), place: 0)
        var history = LogHistory()
        var (least, most) = (Int64.max, Int64.min)
        for number in 1...3 * Self.kept {
            let (now, end) = (number * Self.hour, Offset(number))
            history.append(Self.row(at: number - 1, time: now, bytes: bytes(number)))
            history.apply(.endSegment(time: now), at: end)
            if let command = retention.command(for: history, now: now, noticed: now) {
                history.apply(command, at: end)
            }
            guard number > Self.kept else { continue }
            let count = number - history.start.rawValue
            (least, most) = (min(least, count), max(most, count))
        }
        #expect(history.ended.count <= LogHistory.countMax)
        #expect(history.bytes == history.ended.reduce(0) { $0 + $1.bytes })
        // Cleaning needs to know where the newest ones end.
        #expect(
            history.ended.suffix(10).map(\.end.rawValue) == Array(3 * Self.kept - 9...3 * Self.kept)
        )
        return least...most
    }

    private static func row(at offset: Int64, time: Int64, bytes: Int) -> EntryRow {
        EntryRow(
            index: 1,
            term: 1,
            type: .normal,
            flags: [],
            baseOffset: Offset(offset),
            offsetCount: 1,
            maxTimestamp: time,
            length: bytes,
            payloadCRC: 0,
            chain: 0
        )
    }

    @Test func `records go when they are old, also where some hours have most of the bytes`() {
        let counts = run(ConfigEntry("retention.ms", "\(Self.kept * Self.hour)")) {
            $0 % 1_000 < 100 ? 1 << 30 : 100
        }
        #expect(counts.lowerBound >= Self.kept)
        #expect(counts.upperBound <= Self.kept * 106 / 100)
    }

    @Test func `records go when there are too many bytes`() {
        let counts = run(ConfigEntry("retention.bytes", "\(Self.kept << 20)")) { _ in 1 << 20 }
        #expect(counts.lowerBound >= Self.kept)
        #expect(counts.upperBound <= Self.kept * 106 / 100)
    }
}
