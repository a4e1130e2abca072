import ArgumentParser
import Model
import Raft
import RaftLog
import ToolSupport

struct Dump: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "dump",
        abstract: "Prints a line for every entry: index term type offset count length chain.",
        discussion: """
            Batches that log cleaning has left of older entries come first, with the word \
            'cleaned' in the place of the index. With --json each line is an object of its own: \
            first each group, then its entries.

            Where the index of a log is damaged, its entries are called 'unreadable'. The batches \
            that are still whole there follow them, with the word 'found' in the place of the \
            index. Only Kafka's checksum speaks for these: an offset may be wrong, and a record \
            of a damaged batch may have been made to look like a batch.
            """
    )

    @Argument(help: ArgumentHelp("A data directory.", valueName: "dir"))
    var directory: String

    @Option(help: ArgumentHelp("Only this Raft group.", valueName: "number"))
    var group: UInt64?

    @Flag(help: "Also print the records of each batch: offset, timestamp, key and value.")
    var values = false

    @OptionGroup var output: OutputOptions

    func perform() async throws {
        let inspector = try inspect(directory)
        var groups = inspector.groups
        if let group {
            groups = groups.filter { $0.identity.group == RaftGroupID(group) }
            guard !groups.isEmpty else {
                throw ToolFailure(.refused, "'\(inspector.path)' has no group \(group)")
            }
        }
        for problem in inspector.problems { Terminal.say("martlet log dump: \(problem)") }
        var isSound = inspector.problems.isEmpty
        for group in groups {
            let printer = EntryPrinter(group, isJSON: output.isJSON)
            try printer.begin()
            if group.suspicion != nil { isSound = false }
            if try !dumpCleaned(group, of: inspector, printer) { isSound = false }
            if try !dump(group, of: inspector, printer) { isSound = false }
        }
        if !isSound { throw ExitCode(ToolStatus.refused.rawValue) }
    }

    /// Prints a group's entries; false when some could not be read.
    private func dump(
        _ group: InspectedGroup,
        of inspector: LogInspector,
        _ printer: EntryPrinter
    ) throws -> Bool {
        var isSound = true
        var index = group.firstIndex
        while index <= group.lastIndex {
            let rows: [EntryRow]
            do throws(RaftLogError) {
                // Where many cannot be read, one of them is wrong: then one by one.
                if let many = try? inspector.rows(of: group, from: index, count: 512) {
                    rows = many
                } else {
                    rows = try inspector.rows(of: group, from: index, count: 1)
                }
            } catch {
                try printer.unreadable(index, error)
                try dumpFound(endingAt: index, isCleaned: false, group, of: inspector, printer)
                isSound = false
                index = index + 1
                continue
            }
            for row in rows {
                var records: Result<[UInt8], RaftLogError>?
                if values, row.isBatch {
                    records = Result { () throws(RaftLogError) in
                        try inspector.payload(of: row, in: group)
                    }
                }
                if try !printer.put(row, records) { isSound = false }
            }
            index = index + UInt64(rows.count)
        }
        return isSound
    }

    /// Prints the batches that cleaning has left before the first entry, without an index.
    private func dumpCleaned(
        _ group: InspectedGroup,
        of inspector: LogInspector,
        _ printer: EntryPrinter
    ) throws -> Bool {
        var number: LogIndex = 1
        var isSound = true
        while true {
            let rows: [EntryRow]
            do throws(RaftLogError) {
                if let many = try? inspector.cleanedRows(of: group, from: number, count: 512) {
                    rows = many
                } else {
                    rows = try inspector.cleanedRows(of: group, from: number, count: 1)
                }
            } catch {
                try printer.unreadable(nil, error)
                try dumpFound(endingAt: number, isCleaned: true, group, of: inspector, printer)
                guard number.rawValue < UInt64(group.cleanedBatchCount) else { return false }
                isSound = false
                number = number + 1
                continue
            }
            guard let last = rows.last else { return isSound }
            for row in rows {
                var records: Result<[UInt8], RaftLogError>?
                if values {
                    records = Result { () throws(RaftLogError) in
                        try inspector.cleanedBatch(row, of: group)
                    }
                }
                if try !printer.put(row, records, as: .cleaned) { isSound = false }
            }
            number = last.index + 1
        }
    }

    /// Prints the whole batches of unreadable rows, behind the last of these rows.
    private func dumpFound(
        endingAt index: LogIndex,
        isCleaned: Bool,
        _ group: InspectedGroup,
        of inspector: LogInspector,
        _ printer: EntryPrinter
    ) throws {
        do {
            let all = try inspector.rowlessBatches(of: group, endingAt: index, isCleaned: isCleaned)
            for var batches in all {
                while let (row, bytes) = try batches.next() {
                    let records: Result<[UInt8], RaftLogError> = .success(bytes)
                    _ = try printer.put(row, values ? records : nil, as: .found)
                }
            }
        } catch let error as RaftLogError {
            try printer.unreadable(nil, error)
        }
    }
}
