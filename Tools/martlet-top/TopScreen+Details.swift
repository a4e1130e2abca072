import ClusterView
import ToolSupport

// One topic, and one group.
extension TopScreen {
    func topic(_ topic: TopicDetail, room: Int) -> [TextLine] {
        var lines: [TextLine] = [[Piece(topic.summary.name, .bold), "  \(topic.retention ?? "")"]]
        // Each group has a letter, which stands for it in the pictures of the logs.
        let letters = Array(zip(topic.groups, "ABCD"))
        for (group, letter) in letters {
            lines.append([
                "\(letter) \(group.name): lag \(Self.count(group.lag))  ",
                Piece(group.warning ?? "", .bad),
            ])
        }
        var grid = Grid(heads: ["part", ">leader", ">size", ">start", "log", ">end", ""])
        grid.rows = topic.partitions.rows.map { partition in
            let marks = letters.compactMap { group, letter in
                partition.positions.first { $0.group == group.name }.map { ($0.offset, letter) }
            }
            let behind = partition.replicas.filter { !partition.inSync.contains($0) }
            return [
                "\(partition.id)", partition.leader.map { "\($0)" } ?? Piece("none", .bad),
                Piece(Self.rate(partition.bytes.map(Double.init))),
                Piece(Self.count(partition.logStart)),
                Piece(Self.log(partition, marks, width: min(60, max(10, columns - 60))), .chart),
                Piece(Self.count(partition.highWatermark)),
                Piece(behind.isEmpty ? "" : "behind: \(Words.list(behind))", .doubtful),
            ]
        }
        lines.append([])
        let total = topic.partitions.total - topic.partitions.offset
        return lines + fit(grid, total, room - lines.count)
    }

    /// A log from its start to its end: `=` for records, `?` for those behind an open transaction.
    static func log(_ partition: PartitionDetail, _ marks: [(Int64, Character)], width: Int)
        -> String
    {
        guard let start = partition.logStart, let end = partition.highWatermark, end > start else {
            return ""
        }
        func column(_ offset: Int64) -> Int {
            let share = (Double(offset) - Double(start)) / max(1, Double(end) - Double(start))
            return Int(min(1, max(0, share)) * Double(width - 1))
        }
        var cells = [Character](repeating: "=", count: width)
        if let stable = partition.lastStable, stable < end {
            for place in column(stable)..<width { cells[place] = "?" }
        }
        for (offset, letter) in marks.reversed() { cells[column(offset)] = letter }
        return String(cells)
    }

    func group(_ group: GroupDetail, _ history: History?, room: Int) -> [TextLine] {
        let summary = group.summary
        let members = Words.count(summary.members ?? 0, "member")
        var lines: [TextLine] = [
            [Piece(summary.name, .bold), "  \(summary.kind), \(summary.state), \(members)"]
        ]
        lines += Self.wrap(summary.warning ?? "", columns).map { [Piece($0, .bad)] } + [[]]
        var grid = Grid(heads: ["partition", ">at", ">end", ">lag", "", "read by"])
        grid.rows = group.partitions.rows.map { row in
            let lags = history?.series.first {
                $0.topic == row.topic && $0.partition == row.partition
            }
            let member = group.members.first { $0.id == row.member }
            return [
                "\(row.topic)/\(row.partition)", Piece(Self.count(row.committed)),
                Piece(Self.count(row.highWatermark)),
                Piece(Self.count(row.lag), row.missed > 0 ? .bad : .plain),
                chart(overSpan: lags?.values ?? [], width: min(60, max(10, columns - 70))),
                Piece(member.map { "\($0.clientID) at \($0.host)" } ?? row.member ?? ""),
            ]
        }
        let total = group.partitions.total - group.partitions.offset
        return lines + fit(grid, total, room - lines.count)
    }
}
