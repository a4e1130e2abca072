import Model
import RaftLog

/// The records of a replica that are deleted, and may still be in its files.
struct DeletedRecords {
    private let inspector: LogInspector
    private let group: InspectedGroup
    /// The first offset that stays.
    private var end: Offset = 0

    /// Reads the committed commands of a log; a trim stands behind the records that it deletes.
    init(of group: InspectedGroup, in inspector: LogInspector) {
        (self.inspector, self.group) = (inspector, group)
        var index = group.firstIndex
        while index <= group.lastCommitted,
            let rows = try? inspector.rows(of: group, from: index, count: 512), !rows.isEmpty
        {
            for row in rows where row.isCommand && row.index <= group.lastCommitted {
                guard let bytes = try? inspector.payload(of: row, in: group),
                    case .trim(let offset)? = LogCommand(row, bytes)
                else { continue }
                end = max(end, offset)
            }
            index = index + UInt64(rows.count)
        }
    }

    /// Whether a problem is about a batch that cannot be read, and that nobody will ask for.
    func isHarmless(_ problem: LogProblem) -> Bool {
        guard let index = problem.index,
            let row = try? inspector.rows(of: group, from: index, count: 1).first,
            row.isBatch, row.nextOffset <= end
        else { return false }
        do throws(RaftLogError) {
            _ = try inspector.payload(of: row, in: group)
            return false
        } catch {
            // What else is wrong with the entry, such as its running hash, still counts.
            guard case .entryDamaged(let entry) = error else { return false }
            return problem.text == "\(entry.path): \(entry.reason)"
        }
    }
}
