import Glibc
// Every verb says numbers in these words.
@_exported public import Wording

/// The terminal, as far as the tools care.
public enum Terminal {
    /// Writes a line to stderr, with escapes for what would steer a terminal.
    ///
    /// Commands in it name the cluster: see ``AdvisedCommands``.
    public static func say(_ line: String) {
        write(printable(lines: AdvisedCommands.naming(in: line)) + "\n", to: STDERR_FILENO)
    }

    /// Writes text to stdout at once, past any buffer.
    public static func put(_ text: String) { write(text, to: STDOUT_FILENO) }

    /// Writes all bytes to a descriptor; gives up quietly when nobody reads any more.
    ///
    /// - Returns: false if that has failed; `errno` says why.
    @discardableResult
    public static func write(_ bytes: some Collection<UInt8>, to descriptor: Int32) -> Bool {
        let all = Array(bytes)
        var position = 0
        while position < all.count {
            let count = all.withUnsafeBytes {
                Glibc.write(
                    descriptor,
                    $0.baseAddress?.advanced(by: position),
                    all.count - position
                )
            }
            if count < 0, errno == EINTR { continue }
            if count < 0, errno == EAGAIN {
                // Whoever shares the descriptor has made it non-blocking.
                var output = pollfd(fd: descriptor, events: Int16(POLLOUT), revents: 0)
                poll(&output, 1, -1)
                continue
            }
            guard count > 0 else { return false }
            position += count
        }
        return true
    }

    /// Writes what a verb was asked for; false if nobody reads any more, as after `| head`.
    ///
    /// That is no failure. No signal ends the verb then: NIO ignores SIGPIPE from its first socket.
    public static func deliver(_ bytes: [UInt8], to descriptor: Int32) throws(ToolFailure) -> Bool {
        if write(bytes, to: descriptor) { return true }
        let code = errno
        if code == EPIPE { return false }
        throw ToolFailure(.refused, "cannot write: \(String(cString: strerror(code)))")
    }

    /// Writes text to a descriptor.
    public static func write(_ text: String, to descriptor: Int32) {
        write(Array(text.utf8), to: descriptor)
    }

    /// Whether a person watches stderr, who may see a line change.
    public static var isWatched: Bool {
        isatty(STDERR_FILENO) == 1 && environment("TERM") != "dumb"
    }

    /// Asks a person; anything but yes, and nobody being there, is a no.
    ///
    /// For commands that have `--yes`: where nobody can answer, it is named.
    public static func confirm(_ question: String) -> Bool {
        // The text that the question is about may still be in stdout's buffer.
        fflush(nil)
        write("\(printable(lines: question)) [y/N] ", to: STDERR_FILENO)
        guard let answer = readLine()?.lowercased() else {
            say("\nNobody is there to answer; --yes does it without asking.")
            return false
        }
        return answer == "y" || answer == "yes"
    }

    /// The width of the terminal behind stderr; 80 if it does not say.
    public static var columns: Int {
        var size = winsize()
        guard ioctl(STDERR_FILENO, UInt(TIOCGWINSZ), &size) == 0, size.ws_col > 20 else {
            return 80
        }
        return Int(size.ws_col)
    }

    /// A variable of the environment, if it is set and not empty.
    public static func environment(_ name: String) -> String? {
        guard let value = getenv(name), value.pointee != 0 else { return nil }
        return String(cString: value)
    }

    /// The user's home folder; systemd sets no `HOME` for a unit without `User=`.
    static func home(named: String? = Terminal.environment("HOME")) -> String? {
        if let named { return named }
        guard let folder = getpwuid(geteuid())?.pointee.pw_dir else { return nil }
        return String(cString: folder)
    }

    /// Milliseconds since 1970.
    public static var wallClockMilliseconds: Int64 {
        var time = timespec()
        clock_gettime(CLOCK_REALTIME, &time)
        return Int64(time.tv_sec) * 1000 + Int64(time.tv_nsec) / 1_000_000
    }
}

/// Lines whose columns stand below each other.
public struct TextTable {
    private var rows: [[String]] = []
    private let rightAligned: Set<Int>
    /// A longer cell does not widen its column, or one name could make every line huge.
    private static let widthMax = 300

    /// Starts with the columns' heads; numbers look best aligned to the right.
    public init(_ heads: [String], rightAligned: Set<Int> = []) {
        rows = [heads]
        self.rightAligned = rightAligned
    }

    /// Adds a line; what would steer a terminal is escaped.
    public mutating func add(_ row: [String]) { rows.append(row.map { printable($0) }) }

    /// All lines, without blanks at their ends.
    public var text: String {
        var widths: [Int] = []
        for row in rows {
            for (column, cell) in row.enumerated() {
                if column == widths.count { widths.append(0) }
                let width = cell.count
                if width <= Self.widthMax { widths[column] = max(widths[column], width) }
            }
        }
        return rows.map { row in
            var line = ""
            for (column, cell) in row.enumerated() {
                let blanks = String(repeating: " ", count: max(0, widths[column] - cell.count))
                line += (column == 0 ? "" : "  ")
                line += rightAligned.contains(column) ? blanks + cell : cell + blanks
            }
            while line.last == " " { line.removeLast() }
            return line + "\n"
        }.joined()
    }
}
