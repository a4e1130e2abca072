public import Disk
import NIOCore
import RecordBatch
import Synchronization

/// Keeps the minutes of a history and the events in two files, from a thread of its own.
///
/// Nobody waits for it, and nothing is synced: what cannot be written or read is left out.
/// - Thread: any.
public final class HistoryStore: Sendable {
    private let directory: String
    private let identityFile: String?
    private let files: any FileStore
    private let executor: any DiskExecutor
    private let history: MetricHistory
    private let events: EventLog
    private let failed: @Sendable (DiskError) -> Void
    /// Whether a job waits for the thread; a disk that hangs gets no more of them.
    private let isWaiting = Atomic(false)
    private let isFailing = Atomic(false)

    private var minutesFile: SlotFile {
        SlotFile(path: "\(directory)/minutes", slots: Resolution.minutes.count, slotBytes: 16 << 10)
    }

    private var eventsFile: SlotFile {
        SlotFile(path: "\(directory)/events", slots: EventLog.linesMax, slotBytes: 1 << 10)
    }

    /// Begins to read what is stored into the history and the events.
    ///
    /// - Parameters:
    ///   - directory: made if it is missing.
    ///   - identityFile: nothing is written while this file is missing: a data directory that was
    ///     emptied has to stay empty, or the next start refuses it.
    ///   - failed: hears when writing begins to fail.
    public init(
        directory: String,
        identityFile: String? = nil,
        files: any FileStore,
        executor: any DiskExecutor,
        history: MetricHistory,
        events: EventLog,
        failed: @escaping @Sendable (DiskError) -> Void
    ) {
        (self.directory, self.files, self.executor) = (directory, files, executor)
        (self.history, self.events, self.failed) = (history, events, failed)
        self.identityFile = identityFile
        executor.run { [self] in
            var lines: [[UInt8]] = []
            eventsFile.read(files) { lines.append($0) }
            events.restore(lines)
            minutesFile.read(files) { Sample($0).map(history.restore) }
        }
    }

    /// Has what is new written.
    public func save() {
        guard !isWaiting.exchange(true, ordering: .acquiringAndReleasing) else { return }
        executor.run { [self] in
            isWaiting.store(false, ordering: .releasing)
            write()
        }
    }

    /// Writes what is new, and waits half a second for that at most.
    public func close() async {
        let (ends, end) = AsyncStream<Void>.makeStream()
        executor.run { [self] in
            write()
            end.finish()
        }
        let limit = Task {
            try? await Task.sleep(for: .milliseconds(500))
            end.finish()
        }
        for await _ in ends {}
        limit.cancel()
    }

    private var isEmptied: Bool {
        guard let identityFile else { return false }
        // If that cannot be told, the write fails too, and says why.
        do throws(DiskError) { return try files.kind(of: identityFile) == nil } catch {
            return false
        }
    }

    private func write() {
        guard !isEmptied else { return }
        let lines = events.takeUnsaved()
        let minute = history.takeUnsaved()
        guard !lines.isEmpty || minute != nil else { return }
        do throws(DiskError) {
            if try files.kind(of: directory) == nil { try files.makeDirectory(directory) }
            try eventsFile.write(lines, files)
            try minutesFile.write(minute.map { [($0.number, $0.bytes)] } ?? [], files)
            isFailing.store(false, ordering: .relaxed)
        } catch {
            if !isFailing.exchange(true, ordering: .relaxed) { failed(error) }
        }
    }
}

/// A file with a fixed place for each record, so that it never grows and damage costs one record.
///
/// - Shape: record N lies in slot N modulo the number of slots: a CRC-32C of what follows, the
///   format (1), the length in two bytes, the content.
struct SlotFile {
    let path: String
    let slots: Int
    let slotBytes: Int

    private static let format: UInt8 = 1
    private static let headerBytes = 7

    func write(_ records: [(number: Int64, bytes: [UInt8])], _ files: any FileStore)
        throws(DiskError)
    {
        guard !records.isEmpty else { return }
        let file = try files.open(path, .create)
        for (number, content) in records where Self.headerBytes + content.count <= slotBytes {
            let length = [UInt8(content.count >> 8), UInt8(content.count & 0xff)]
            let checked = [Self.format] + length + content
            var buffer = ByteBuffer(integer: crc32c(checked))
            buffer.writeBytes(checked)
            let position = Int(number % Int64(slots)) * slotBytes
            try file.write(Array(buffer.readableBytesView), at: UInt64(position))
        }
    }

    /// Gives every record that is whole.
    func read(_ files: any FileStore, _ take: ([UInt8]) -> Void) {
        guard let file = try? files.open(path, .read) else { return }
        for slot in 0..<slots {
            let position = UInt64(slot * slotBytes)
            guard let head = try? file.read(Self.headerBytes, at: position) else { continue }
            var buffer = ByteBuffer(bytes: head)
            guard let fields = buffer.readMultipleIntegers(as: (UInt32, UInt8, UInt16).self)
            else { return }
            let (checksum, format, length) = fields
            guard format == Self.format, Self.headerBytes + Int(length) <= slotBytes,
                let checked = try? file.read(3 + Int(length), at: position + 4),
                crc32c(checked) == checksum
            else { continue }
            take(Array(checked.dropFirst(3)))
        }
    }
}
