import CSystemd
import Glibc

/// Where the logger thread writes; may block.
public protocol LogSink: Sendable {
    /// Writes one entry.
    func write(_ entry: LogEntry)
    /// Waits until the reader has taken everything that was written, for so long at most.
    func settle(timeout: Duration)
}

extension LogSink {
    /// Does nothing: most readers get everything, even after the writer has ended.
    public func settle(timeout: Duration) {}
}

/// journald's native protocol: one message with its fields.
public struct JournalSink: LogSink {
    private let identifier: String
    private let identity: [(name: String, value: String)]
    var fallback = StandardErrorSink(descriptor: 2)

    /// Makes the sink.
    /// - Parameters:
    ///   - identifier: the daemon's name.
    ///   - identity: fields that say in every entry which one of its kind the daemon is, such as
    ///     MARTLET_BROKER.
    public init(identifier: String, identity: [String: String] = [:]) {
        self.identifier = identifier
        self.identity = identity.sorted { $0.key < $1.key }.map { (name: $0.key, value: $0.value) }
    }

    /// Sends by sd_journal_sendv; when journald is not there, the line goes to stderr.
    public func write(_ entry: LogEntry) {
        // One flat buffer, then vectors that point into it: values may hold newlines.
        var bytes: [UInt8] = []
        bytes.reserveCapacity(512)
        var ends: [Int] = []
        func add(_ name: String, _ value: String) {
            bytes += name.utf8
            bytes.append(UInt8(ascii: "="))
            bytes += value.utf8
            ends.append(bytes.count)
        }
        add("MESSAGE", entry.message)
        add("PRIORITY", "\(entry.priority)")
        add("SYSLOG_IDENTIFIER", identifier)
        add("CODE_FILE", entry.file)
        add("CODE_LINE", "\(entry.line)")
        add("CODE_FUNC", entry.function)
        add("MARTLET_LOGGER", entry.label)
        for field in identity { add(field.name, field.value) }
        for field in entry.fields { add(field.name, field.value) }
        let result = bytes.withUnsafeMutableBytes { buffer -> Int32 in
            var vectors: [iovec] = []
            vectors.reserveCapacity(ends.count)
            var start = 0
            for end in ends {
                let base = buffer.baseAddress.map { $0 + start }
                vectors.append(iovec(iov_base: base, iov_len: end - start))
                start = end
            }
            return sd_journal_sendv(&vectors, Int32(vectors.count))
        }
        // The library reports success if there is no socket, as in a container without it.
        if result < 0 || access(JournalBarrier.journalSocket, F_OK) != 0 { fallback.write(entry) }
    }

    /// Waits until journald has read every entry up to now, and found out which unit sent it.
    public func settle(timeout: Duration) {
        _ = JournalBarrier.wait(socket: JournalBarrier.journalSocket, timeout: timeout)
    }
}

/// Lines on a descriptor: with time and level for people, as `<N>text` for systemd.
public struct StandardErrorSink: LogSink {
    /// Milliseconds since 1970.
    typealias Clock = @Sendable () -> Int64

    private let descriptor: Int32
    private let clock: Clock?

    /// Makes the sink on stderr for a daemon that systemd does not run.
    public init() { self.init(descriptor: 2, clock: Self.wallClock) }

    /// - Parameter clock: nil for systemd, which notes time and level itself.
    init(descriptor: Int32, clock: Clock? = nil) {
        self.descriptor = descriptor
        self.clock = clock
    }

    /// Writes one line; fields with lower-case keys follow the message as `key=value`.
    public func write(_ entry: LogEntry) { Self.write(line(entry), to: descriptor) }

    func line(_ entry: LogEntry) -> String {
        let head = clock.map { "\(Self.time($0())) \(entry.level) " } ?? "<\(entry.priority)>"
        return head + Self.text(entry) + "\n"
    }

    private static func wallClock() -> Int64 {
        var time = timespec()
        clock_gettime(CLOCK_REALTIME, &time)
        return Int64(time.tv_sec) * 1000 + Int64(time.tv_nsec) / 1_000_000
    }

    /// `2026-12-17T10:00:00.123Z`: machines in several time zones are read together.
    private static func time(_ milliseconds: Int64) -> String {
        var (seconds, parts) = (time_t(milliseconds / 1000), tm())
        guard gmtime_r(&seconds, &parts) != nil else { return "?" }
        var buffer = [CChar](repeating: 0, count: 64)
        let count = strftime(&buffer, buffer.count, "%Y-%m-%dT%H:%M:%S", &parts)
        let text = String(
            decoding: buffer.prefix(count).map(UInt8.init(bitPattern:)),
            as: UTF8.self
        )
        return "\(text).\(String(milliseconds % 1000 + 1000).dropFirst())Z"
    }

    /// Writes text to stderr as it is, for a person at a terminal.
    public static func writePlain(_ text: String) { write(text, to: 2) }

    private static func write(_ text: String, to descriptor: Int32) {
        let line = Array(text.utf8)
        var written = 0
        while written < line.count {
            let count = line.withUnsafeBytes { bytes in
                Glibc.write(
                    descriptor,
                    bytes.baseAddress.map { $0 + written },
                    bytes.count - written
                )
            }
            if count < 0 && errno == EINTR { continue }
            guard count > 0 else { return }
            written += count
        }
    }

    private static func text(_ entry: LogEntry) -> String {
        var line = printable(entry.message)
        for field in entry.fields where field.isShown {
            line += " \(printable(field.key))=\(printable(field.value))"
        }
        return line
    }

    /// Text from outside must not start a new line or send control codes to a terminal.
    private static func printable(_ text: String) -> String {
        guard text.utf8.contains(where: { $0 < 0x20 || $0 >= 0x7f }) else { return text }
        var clean = ""
        for scalar in text.unicodeScalars {
            let properties = scalar.properties
            let isCode = properties.generalCategory == .control || properties.isBidiControl
            clean.unicodeScalars.append(isCode ? " " : scalar)
        }
        return clean
    }
}

/// Whether stderr goes to journald, which then also takes native messages.
public enum JournalStream {
    /// Compares `JOURNAL_STREAM` with the descriptor's device and inode, as sd_journal_stream_fd
    /// asks.
    public static func isConnected(descriptor: Int32 = 2) -> Bool {
        guard let value = getenv("JOURNAL_STREAM") else { return false }
        return matches(String(cString: value), descriptor: descriptor)
    }

    static func matches(_ value: String, descriptor: Int32) -> Bool {
        let parts = value.split(separator: ":")
        guard parts.count == 2, let device = UInt64(parts[0]), let inode = UInt64(parts[1]) else {
            return false
        }
        var status = stat()
        guard fstat(descriptor, &status) == 0 else { return false }
        return UInt64(status.st_dev) == device && UInt64(status.st_ino) == inode
    }
}
