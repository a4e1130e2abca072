import Glibc
public import JournalHistory

/// Where a journal is read.
public enum JournalSource: CustomStringConvertible {
    /// This machine's, with those that were gathered here.
    case local(since: String)
    /// Another machine's, by ssh.
    case host(String, since: String)
    /// The journal files of a folder.
    case directory(String, since: String)
    /// What `journalctl --output=export` has written.
    case file(String)

    /// Its name in messages.
    public var description: String {
        switch self {
        case .local: "this machine's journal"
        case .host(let host, _): "the journal of \(host)"
        case .directory(let path, _): path
        case .file(let path): path == "-" ? "stdin" : path
        }
    }

    /// Gives every entry to `take`.
    ///
    /// - Parameter anyUnit: whether daemons are known by the name that they give, not by units.
    public func read(anyUnit: Bool = false, _ take: (JournalEntry) -> Void) throws {
        switch self {
        case .local(let since): try run(Self.journalctl(since, anyUnit) + ["--merge"], take)
        case .directory(let path, let since):
            try run(Self.journalctl(since, anyUnit) + ["--directory=\(path)"], take)
        case .host(let host, let since):
            try run(Self.ssh(host, since: since, anyUnit: anyUnit), take)
        case .file(let path):
            let descriptor = path == "-" ? STDIN_FILENO : open(path, O_RDONLY | O_CLOEXEC)
            guard descriptor >= 0 else {
                throw ToolFailure(.refused, "\(path): \(String(cString: strerror(errno)))")
            }
            defer { if path != "-" { close(descriptor) } }
            Self.readAll(descriptor, take)
        }
    }

    /// The journals of some machines by ssh; of this one if there are none.
    ///
    /// - Parameter since: in journalctl's words, or a time as ``TimeText`` reads it.
    public static func all(ofHosts hosts: [String], since: String) -> [JournalSource] {
        let since = journalTime(since)
        return hosts.isEmpty ? [.local(since: since)] : hosts.map { .host($0, since: since) }
    }

    /// A time in journalctl's words: it knows dates in another form only, and no milliseconds.
    public static func journalTime(_ text: String) -> String {
        guard text.hasPrefix("@") else { return text }
        return milliseconds(text, now: 0).map { "@\($0 / 1_000)" } ?? text
    }

    /// Reads a time as ``TimeText`` does, but a number of up to 11 digits as journalctl does: as
    /// seconds.
    ///
    /// - Returns: milliseconds since 1970; nil for other words, and after the year 5000.
    public static func milliseconds(_ text: String, now: Int64) -> Int64? {
        let secondsMax: Int64 = 99_999_999_999
        if let seconds = TimeText.number(text), seconds <= secondsMax { return seconds * 1_000 }
        guard let time = TimeText.milliseconds(text, now: now), time / 1_000 <= secondsMax else {
            return nil
        }
        return time
    }

    /// By itself, ssh waits two minutes for a machine that is off, and for ever for one that hangs.
    static func ssh(_ host: String, since: String, anyUnit: Bool = false) -> [String] {
        // The other side's shell reads the command once more.
        let command = quoted(journalctl(since, anyUnit))
        return ["ssh", "-oConnectTimeout=10", "-oServerAliveInterval=10", host, command]
    }

    private static func journalctl(_ since: String, _ anyUnit: Bool) -> [String] {
        // journalctl fails if it has only patterns and none of them fits a unit.
        let units = ["--unit=brokerd.service", "--unit=brokerd*", "--unit=controllerd*"]
        // Any process can give itself such a name, while journald vouches for the unit.
        let names = ["--identifier=brokerd", "--identifier=controllerd"]
        let start = ["journalctl", "--no-pager", "--quiet", "--output=export", "--since=\(since)"]
        return start + (anyUnit ? names : units)
    }

    private static func readAll(_ descriptor: Int32, _ take: (JournalEntry) -> Void) {
        var export = JournalExport()
        var buffer = [UInt8](repeating: 0, count: 1 << 16)
        while true {
            let count = Glibc.read(descriptor, &buffer, buffer.count)
            if count < 0, errno == EINTR { continue }
            guard count > 0 else { break }
            export.append(buffer[..<count])
            while let entry = export.next() { take(entry) }
        }
        if let entry = export.end() { take(entry) }
    }

    /// Runs a program and reads its stdout; its stderr is the terminal's.
    private func run(_ arguments: [String], _ take: (JournalEntry) -> Void) throws {
        // ssh would take what is piped in for `--file -`.
        guard let pipe = popen(Self.quoted(arguments) + " </dev/null", "re") else {
            throw ToolFailure(.refused, "no shell can be run: \(String(cString: strerror(errno)))")
        }
        Self.readAll(fileno(pipe), take)
        let status = pclose(pipe)
        guard status == 0 else {
            throw ToolFailure(
                .refused,
                "\(self) cannot be read: \(arguments[0]) ended with status \(status >> 8 & 0xff)"
            )
        }
    }

    /// A command line of which a shell makes these very arguments.
    static func quoted(_ arguments: [String]) -> String {
        arguments.map { argument -> String in
            // By scalars: a quote with a combining mark is another character, but not to a shell.
            let parts: [String] = argument.unicodeScalars.map { $0 == "'" ? #"'\''"# : String($0) }
            return "'\(parts.joined())'"
        }.joined(separator: " ")
    }
}
