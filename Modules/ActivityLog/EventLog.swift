import DequeModule
import FoundationEssentials
import NIOCore
import Synchronization
public import Systemd

/// The last events that a daemon has logged, for those who cannot read its journal.
///
/// A broker also keeps those of the controller leader here.
/// - Thread: any.
public final class EventLog: Sendable {
    /// How many lines are kept.
    public static let linesMax = 1_000
    /// How many of the last lines may count a new event in.
    private static let openLines = 32
    /// How many elections one line counts.
    private static let electionsMax = 100_000

    private struct Line {
        /// Rises by one with each line; it says where the line lies on disk.
        var number: Int64
        var event: LoggedEvent
        var isSaved = false
        /// The Raft groups whose elections it counts, as long as more may come.
        var elected: Set<Int> = []
    }

    private let source: String
    private let run: Int64
    private let lines = Mutex<Deque<Line>>([])

    /// Keeps nothing yet.
    ///
    /// - Parameters:
    ///   - source: the daemon, such as `broker 2`.
    ///   - run: tells this process from others of the same daemon.
    public init(source: String, run: Int64) { (self.source, self.run) = (source, run) }

    /// Keeps a line of the log if a time line shows it.
    @Sendable public func note(_ entry: LogEntry) {
        note(entry, at: Int64(Date().timeIntervalSince1970 * 1_000))
    }

    func note(_ entry: LogEntry, at time: Int64) {
        guard let id = entry.value(of: "MESSAGE_ID"), let kind = EventKind.of(id),
            entry.value(of: AuditEvent.changeField) == nil
        else { return }
        // The controllers tell of their own election in other words.
        let isElection = kind.id == .leaderElected || kind.id == .leaderLost
        if isElection, source.hasPrefix("controller") { return }
        var event = LoggedEvent()
        (event.source, event.run, event.messageID) = (source, run, id)
        (event.time, event.lastTime) = (max(0, time), max(0, time))
        event.priority = Int8(clamping: entry.priority)
        event.text = String(entry.message.prefix { $0 != "\n" })
        event.topic = entry.value(of: "MARTLET_TOPIC") ?? ""
        event.reason = entry.value(of: "MARTLET_REASON") ?? ""
        event.peer =
            entry.value(of: "MARTLET_FORMER_LEADER").map { "broker \($0)" }
            ?? entry.value(of: "MARTLET_PEER") ?? ""
        event.cut()
        let group =
            kind.id == .leaderElected ? entry.value(of: "MARTLET_GROUP").flatMap { Int($0) } : nil
        lines.withLock { lines in
            var place = lines.indices.suffix(kind.isCounted ? Self.openLines : 0).last {
                let open = lines[$0].event
                // Shards read the clock before they get here, so a time may be a little older.
                return open.run == run && open.isLike(event)
                    && (-1_000...EventKind.pauseMax).contains(event.time - open.lastTime)
            }
            // The count of elections is shown as one of partitions, so none is counted twice.
            if let group, let open = place,
                lines[open].elected.contains(group)
                    || lines[open].elected.count >= Self.electionsMax
            {
                (lines[open].elected, place) = ([], nil)
            }
            if let place {
                lines[place].event.add(event)
                lines[place].isSaved = false
            } else {
                Self.append(event, to: &lines)
            }
            if let group { lines[place ?? lines.count - 1].elected.insert(group) }
        }
    }

    private static func append(_ event: LoggedEvent, to lines: inout Deque<Line>) {
        if lines.count >= openLines { lines[lines.count - openLines].elected = [] }
        lines.append(Line(number: (lines.last?.number ?? -1) + 1, event: event))
        if lines.count > linesMax { lines.removeFirst() }
    }

    /// The events that went on until a time or longer, in the order in which they came here.
    public func events(since time: Int64) -> [LoggedEvent] {
        lines.withLock { $0 }.map(\.event).filter { $0.lastTime >= time }
    }

    // MARK: Events of another daemon

    /// The same as texts, for ``adopt(_:)`` in another daemon.
    @Sendable public func texts(since time: Int64) -> [String] { events(since: time).map(\.base64) }

    /// Keeps the events of another daemon; one that is here already gets its new count.
    ///
    /// - Returns: the time of the newest one.
    public func adopt(_ texts: [String]) -> Int64? {
        let events = texts.suffix(Self.linesMax).compactMap { LoggedEvent(base64: $0) }
        lines.withLock { lines in
            for event in events {
                let place = lines.lastIndex {
                    $0.event.time == event.time && $0.event.run == event.run
                        && $0.event.isLike(event) && $0.event.text == event.text
                }
                guard let place else {
                    Self.append(event, to: &lines)
                    continue
                }
                guard event.count > lines[place].event.count else { continue }
                (lines[place].event, lines[place].isSaved) = (event, false)
            }
        }
        return events.map(\.lastTime).max()
    }

    // MARK: On disk

    /// The lines that are new or have changed since the last call.
    func takeUnsaved() -> [(number: Int64, bytes: [UInt8])] {
        let unsaved = lines.withLock { lines in
            lines.indices.filter { !lines[$0].isSaved }.map { place in
                lines[place].isSaved = true
                return lines[place]
            }
        }
        return unsaved.map { line in
            var buffer = ByteBuffer()
            buffer.writeInteger(line.number)
            line.event.write(to: &buffer)
            return (line.number, Array(buffer.readableBytesView))
        }
    }

    /// Puts stored lines before those that were logged since the start; none of which is stored.
    func restore(_ records: [[UInt8]]) {
        let stored = records.compactMap { bytes -> Line? in
            var buffer = ByteBuffer(bytes: bytes)
            guard let number = buffer.readInteger(as: Int64.self), (0..<1 << 62).contains(number),
                let event = LoggedEvent(reading: &buffer)
            else { return nil }
            return Line(number: number, event: event, isSaved: true)
        }.sorted { $0.number < $1.number }
        lines.withLock { lines in
            let new = lines
            lines = Deque(stored.suffix(Self.linesMax))
            for line in new { Self.append(line.event, to: &lines) }
        }
    }
}
