import Disk
import Model
import Raft
import Synchronization

/// The damaged entries of a group that were found so far, in the file `damaged` of its directory.
///
/// A start reads no entry before the newest saved state. Without this record it would not know of
/// damage there until somebody reads it.
///
/// - Shape: magic 8, version 4, count 4, then the first and the last index 8 each, CRC-32C 4.
/// - Thread: any.
final class KnownDamage: Sendable {
    private struct State {
        var ranges: [ClosedRange<LogIndex>] = []
        /// Whether a job that writes the file waits for its turn.
        var isQueued = false
    }

    static let name = "damaged"
    static let version: UInt32 = 1
    /// `MRTLTDMG` in the file's byte order.
    private static let magic: UInt64 = 0x474d_4454_4c54_524d
    /// More than these are found again when they are read again.
    private static let countMax = 1024

    private let state = Mutex(State())

    /// Adds damage; whether a job must be started that writes the file.
    func add(_ range: ClosedRange<LogIndex>) -> Bool {
        change { ranges in
            guard !ranges.contains(range), ranges.count < Self.countMax else { return false }
            ranges.append(range)
            return true
        }
    }

    /// Forgets what is whole again; whether a job must be started that writes the file.
    func remove(_ indexes: ClosedRange<LogIndex>) -> Bool {
        change { ranges in
            let count = ranges.count
            ranges.removeAll { indexes.overlaps($0) }
            return ranges.count < count
        }
    }

    private func change(_ body: (inout [ClosedRange<LogIndex>]) -> Bool) -> Bool {
        state.withLock { state in
            guard body(&state.ranges), !state.isQueued else { return false }
            state.isQueued = true
            return true
        }
    }

    /// The bytes to write now; nil if nothing is damaged.
    ///
    /// - Parameter start: the entry before the first one; what is not after it is forgotten.
    func takeBytes(after start: LogIndex) -> [UInt8]? {
        let ranges = state.withLock { state in
            state.isQueued = false
            state.ranges.removeAll { $0.upperBound <= start }
            return state.ranges
        }
        return ranges.isEmpty ? nil : Self.encoded(ranges)
    }

    /// Takes over what the file says; the answer is all of it.
    func load(_ bytes: [UInt8]) -> [ClosedRange<LogIndex>] {
        let ranges = Self.decoded(bytes) ?? []
        state.withLock { $0.ranges = ranges }
        return ranges
    }

    static func encoded(_ ranges: [ClosedRange<LogIndex>]) -> [UInt8] {
        var writer = ByteWriter()
        writer.put(magic)
        writer.put(version)
        writer.put(UInt32(ranges.count))
        for range in ranges {
            writer.put(range.lowerBound.rawValue)
            writer.put(range.upperBound.rawValue)
        }
        writer.putCRC()
        return writer.bytes
    }

    /// What a file says; nil if it is not whole, or of a later version.
    static func decoded(_ bytes: [UInt8]) -> [ClosedRange<LogIndex>]? {
        guard bytes.count >= 20 else { return nil }
        var crc = ByteReader(bytes[(bytes.count - 4)...])
        guard (try? crc.take(UInt32.self)) == Checksum.crc(Array(bytes[..<(bytes.count - 4)]))
        else { return nil }
        do {
            var reader = ByteReader(bytes[..<(bytes.count - 4)])
            guard try reader.take(UInt64.self) == magic, try reader.take(UInt32.self) == version
            else { return nil }
            var ranges: [ClosedRange<LogIndex>] = []
            for _ in 0..<(try reader.takeCount(bytesMin: 16)) {
                let first = LogIndex(try reader.take(UInt64.self))
                let last = LogIndex(try reader.take(UInt64.self))
                guard first <= last else { return nil }
                ranges.append(first...last)
            }
            return ranges
        } catch { return nil }
    }
}

extension LogDirectory {
    /// The damage that was found in earlier lives of this directory and is still there.
    ///
    /// - Thread: meant for the start; blocks.
    public func knownDamage(of log: GroupLog) -> [DamagedEntry] {
        guard let store = writer.store(of: log.identity.group) else { return [] }
        let path = "\(store.directory)/\(KnownDamage.name)"
        guard (try? writer.files.kind(of: path)) == .file,
            let file = try? writer.files.open(path, .read),
            let size = try? file.size(), let bytes = try? file.read(Int(clamping: size), at: 0)
        else { return [] }
        let reader = segments(store)
        return store.knownDamage.load(bytes).compactMap { range in
            if let damage = reader.damage(in: range) { return damage }
            // It was repaired, cut or forgotten.
            if store.knownDamage.remove(range) { writeKnownDamage(of: store) }
            return nil
        }
    }

    /// Has the next start know of a damaged entry.
    func remember(_ damage: DamagedEntry, of store: GroupStore) {
        if store.knownDamage.add(damage.index...damage.last) { writeKnownDamage(of: store) }
    }

    /// Has the next start know that entries are whole.
    func forgetDamage(_ rows: [EntryRow], of store: GroupStore) {
        guard let first = rows.first?.index, let last = rows.last?.index, first <= last else {
            return
        }
        if store.knownDamage.remove(first...last) { writeKnownDamage(of: store) }
    }

    private func writeKnownDamage(of store: GroupStore) {
        let (writer, files) = (writer, writer.files)
        writer.backgroundStep { () throws(DiskError) in
            let (group, start) = store.view.withLock { ($0.identity.group, $0.start.index) }
            let bytes = store.knownDamage.takeBytes(after: start)
            // Another replica may have been put in its place meanwhile, with the same directory.
            guard writer.store(of: group) === store else { return }
            do throws(DiskError) {
                if let bytes {
                    try files.replace(KnownDamage.name, in: store.directory, with: bytes)
                } else {
                    try files.remove("\(store.directory)/\(KnownDamage.name)")
                }
            } catch {
                // Nothing depends on it; and the group may be deleted by now.
                guard error.isOutOfRoom || error.isMissing else { throw error }
            }
        }
    }
}

extension SegmentReader {
    /// The damage at entries that were found to be damaged before; nil if there is none any more.
    fileprivate func damage(in range: ClosedRange<LogIndex>) -> DamagedEntry? {
        guard let span = view.span(holding: range.upperBound),
            let row = try? rows(from: range.upperBound, count: 1, in: span).first
        else { return nil }
        if row.flags.contains(.damaged) {
            let reason = "its payload was found to be wrong before"
            let ending: String = row.flags.contains(.side) ? "side" : "log"
            return DamagedEntry(row, path: source(span, ending).path, reason: reason)
        }
        do throws(RaftLogError) { _ = try payload(of: row, in: span) } catch {
            if case .entryDamaged(let damage) = error { return damage }
        }
        return nil
    }
}
