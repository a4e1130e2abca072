import Disk
import Model
import Raft
import Synchronization
import Testing

@testable import RaftLog

/// Rows are made again although entries that are no batches lie among them.
@Suite struct RowCopyTests {
    private func path(_ ending: String) -> String {
        let name = Harness.identity(1001).directoryName
        return SegmentPath.of("\(Harness.root)/partitions/\(name)", 1, ending)
    }

    /// An only copy with batches in the first and the last of some terms.
    ///
    /// - Parameter hasNotes: whether each term has a note and a trim after its empty first entry.
    private func closed(terms: [UInt64], hasNotes: Bool) throws -> (MemoryFiles, [Entry]) {
        let harness = try Harness()
        let log = try harness.create(1001, isAlone: true)
        for number in terms {
            let term = Term(number)
            try harness.append(log, term: term, [nil], commit: log.lastIndex + 1)
            let commands: [LogCommand] = hasNotes ? [.note([UInt8(number), 2, 3]), .trim(0)] : []
            for command in commands {
                let entry = Entry(term: term, index: log.lastIndex + 1, payload: command.payload)
                let hard = HardState(term: term, vote: log.hardState.vote, commit: entry.index)
                try harness.submit([
                    try log.prepare(entries: EntryList([entry]), hardState: hard, snapshot: nil)
                ])
            }
            guard number == terms.first || number == terms.last else { continue }
            let batches: [BatchPayload?] = [makeBatch(records: 2, seed: number)]
            try harness.append(log, term: term, batches, commit: log.lastIndex + 1)
        }
        let entries = try harness.readAll(log)
        try harness.close()
        return (harness.files, entries)
    }

    private func entries(in files: MemoryFiles) throws -> [Entry] {
        let harness = try Harness(files)
        return try harness.readAll(try #require(harness.groups[1001]))
    }

    @Test(arguments: [([1, 4, 9], true), ([1, 2, 3, 4], false)] as [([UInt64], Bool)])
    func `a missing file of rows costs nothing`(terms: [UInt64], hasNotes: Bool) throws {
        let (files, written) = try closed(terms: terms, hasNotes: hasNotes)
        try files.remove(path("entries"))
        #expect(try entries(in: files) == written)
    }

    @Test func `a first election without a leader costs nothing`() throws {
        let (files, written) = try closed(terms: [2, 3, 4, 5], hasNotes: false)
        try files.remove(path("entries"))
        #expect(try entries(in: files) == written)
    }

    @Test func `a long gap is not made anew for each read`() throws {
        let first = try Harness()
        let log = try first.create(1001, isAlone: true)
        let count = SegmentReader.rowsAtOnce + 3
        let notes = (1...count).map {
            Entry(term: 1, index: LogIndex(UInt64($0)), payload: LogCommand.note([1]).payload)
        }
        let hard = HardState(term: 1, vote: log.hardState.vote, commit: notes[count - 1].index)
        try first.submit([
            try log.prepare(entries: EntryList(notes), hardState: hard, snapshot: nil)
        ])
        try first.close()
        var rows = try #require(first.files.contents(of: path("entries")))
        let length = (count - 2) * EntryRow.diskBytes
        let start = SegmentHeader.bytes + EntryRow.diskBytes
        rows.replaceSubrange(start..<start + length, with: [UInt8](repeating: 0, count: length))
        #expect(first.files.replaceContents(of: path("entries"), with: rows))
        let span = GroupView.Span(first: 1, last: notes[count - 1].index, firstOffset: 0)
        let store = try #require(try Harness(first.files).directory.writer.store(of: 1001))
        let view = store.view.withLock { $0 }
        let reader = SegmentReader(view: view, files: FileCache(files: first.files, countMax: 4))
        #expect(try reader.rows(from: 2, count: 1, in: span).first?.isCommand == true)
        // Nothing could be made without the copies.
        #expect(first.files.replaceContents(of: path("side"), with: []))
        reader.files.forget(key: reader.source(span, "side").key)
        #expect(try reader.rows(from: 9, count: 1, in: span).first?.isCommand == true)
    }

    @Test func `short gaps are not made anew for each read`() throws {
        let (files, _) = try closed(terms: [1, 4, 9], hasNotes: true)
        let notes: [LogIndex] = [2, 6, 9]
        for index in notes {
            let position = Int(SegmentPath.rowPosition(index, first: 1))
            #expect(files.flipBit(of: path("entries"), at: position * 8))
        }
        let span = GroupView.Span(first: 1, last: 11, firstOffset: 0)
        let store = try #require(try Harness(files).directory.writer.store(of: 1001))
        let view = store.view.withLock { $0 }
        let reader = SegmentReader(view: view, files: FileCache(files: files, countMax: 4))
        let rows = try reader.rows(from: 1, count: 11, in: span)
        #expect(rows.filter(\.isCommand).map(\.index.rawValue) == [2, 3, 6, 7, 9, 10])
        // Nothing could be made without the copies.
        #expect(files.replaceContents(of: path("side"), with: []))
        reader.files.forget(key: reader.source(span, "side").key)
        #expect(try reader.rows(from: 1, count: 11, in: span) == rows)
    }

    @Test func `no single damaged row costs an entry`() throws {
        for place in 0..<11 {
            let (files, written) = try closed(terms: [1, 4, 9], hasNotes: true)
            let position = SegmentHeader.bytes + place * EntryRow.diskBytes
            #expect(files.flipBit(of: path("entries"), at: position * 8))
            #expect(try entries(in: files) == written, "row \(place)")
        }
    }

    @Test func `copies are found behind a payload that a crash has cut short`() throws {
        let (files, written) = try closed(terms: [1, 4, 9], hasNotes: true)
        let notes = written.filter { LogCommand($0.payload.copyBytes()) != nil }
        let old = try #require(files.contents(of: path("side")))
        let rows = try #require(files.contents(of: path("entries")))
        // The first payload ends after one byte. Then all are written again, as by a start.
        var side = Array(old[...(SegmentHeader.bytes + RowCopy.bytes)])
        for entry in notes {
            let place = Int(SegmentPath.rowPosition(entry.index, first: 1))
            var row = rows[place...].withUnsafeBytes { EntryRow(fields: $0, index: entry.index) }
            side += RowCopy.make(of: &row, at: UInt64(side.count), group: 1001)
            side += entry.payload.copyBytes()
        }
        #expect(notes.count == 6 && files.replaceContents(of: path("side"), with: side))
        try files.remove(path("entries"))
        #expect(try entries(in: files) == written)
    }
}
