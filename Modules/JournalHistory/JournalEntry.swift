import Systemd

/// An entry of a journal with the fields that are needed here.
public struct JournalEntry: Equatable, Sendable {
    /// Its fields; if a field occurs twice, the first value.
    public let fields: [String: String]
    /// When it was written; microseconds since 1970, by the clock of its machine.
    public let time: Int64

    /// Makes an entry; nil if the time is missing.
    public init?(fields: [String: String]) {
        // The daemon's own time if there is one, because an entry may wait before journald reads
        // it.
        let stamp = fields["_SOURCE_REALTIME_TIMESTAMP"] ?? fields["__REALTIME_TIMESTAMP"]
        guard let time = stamp.flatMap({ Int64($0) }), Self.times.contains(time) else { return nil }
        self.fields = fields
        self.time = time
    }

    /// The text.
    public var message: String { fields["MESSAGE"] ?? "" }
    /// The machine.
    public var host: String { fields["_HOSTNAME"] ?? "?" }
    /// The name of its writer, as journalctl shows it.
    public var identifier: String { fields["SYSLOG_IDENTIFIER"] ?? fields["_COMM"] ?? "?" }

    /// Possible times; the range is so small that sums never overflow.
    private static let times: Range<Int64> = 0..<(1 << 60)

    /// The id of its writer's cluster; nil early in a start, and before release 0.10.26.
    var cluster: String? { fields[LogEntry.clusterField] }
    /// What tells the process that wrote it from all others.
    var writer: [String?] { ["_HOSTNAME", "_BOOT_ID", "_PID"].map { fields[$0] } }
    /// The Raft group in the entry.
    var group: UInt64? { number("MARTLET_GROUP").flatMap { UInt64(exactly: $0) } }
    func number(_ field: String) -> Int64? { fields[field].flatMap { Int64($0) } }
    func isEvent(_ id: MessageID) -> Bool { fields["MESSAGE_ID"] == id.description }
    /// Whether the service manager wrote it about a unit.
    var isOfManager: Bool { fields["_PID"] == "1" && fields["UNIT"] != nil }

    /// Whether it tells of a partition.
    func isAbout(_ topic: String, _ number: Int32) -> Bool {
        fields["MARTLET_TOPIC"] == topic && self.number("MARTLET_PARTITION") == Int64(number)
    }

    /// Whether one process wrote both entries.
    func hasWriter(of other: JournalEntry) -> Bool { writer == other.writer }

    /// Whether it tells of the end of the process that wrote an earlier entry.
    func ends(writerOf earlier: JournalEntry) -> Bool {
        guard isOfManager else {
            let ends: [MessageID] = [.daemonStopped, .daemonFailed, .storageFailed]
            return hasWriter(of: earlier) && ends.contains(where: isEvent)
        }
        return host == earlier.host && fields["UNIT"] == earlier.fields["_SYSTEMD_UNIT"]
            && message.contains("Main process exited")
    }
}
