public import Model

/// What martlet-activatord reads from `/etc/martlet/activators/NAME.yaml`.
public struct ActivatorSettings: Equatable, Sendable {
    /// The file's name without `.yaml`; messages start instances of `NAME@.service`.
    public var name: String
    /// `topic`: whose messages start units; required.
    public var topic: String
    /// `group`: the share group; default: the name.
    public var group: String
    /// `max_concurrent`: how many units run at a time; 1 to 1,000, default 1.
    public var maxConcurrent: Int
    /// `value_bytes_max`: a message with a larger value is rejected; default 16 MiB.
    public var valueBytesMax: Int
    /// `stop_wait_ms`: how long a stop waits for units that run; default 60,000.
    public var stopWait: Duration
    /// `bootstrap`: the brokers to ask first, separated by commas; required.
    public var bootstrap: [Address]
    /// `tls`; nil for connections that are not encrypted, which is the default.
    public var encryption: ClientSettings.Encryption?
    /// `user`, `password_file`, `token_file` and `mechanism`; nil if nobody logs in.
    public var login: ClientSettings.Login?
    /// `log_level`: default info.
    public var logLevel: LogLevelSetting

    /// The longest name: the daemon's user is `martlet-run-NAME`, and a user has 31 letters.
    public static let nameBytesMax = 19
    /// The longest topic: it is part of the names of units, which have 255 letters.
    public static let topicBytesMax = 190

    /// Reads a file.
    ///
    /// - Throws: everything that is wrong with it, with line numbers.
    public static func load(path: String) throws(SettingsError) -> ActivatorSettings {
        let file = path.split(separator: "/").last ?? ""
        let name = file.hasSuffix(".yaml") ? String(file.dropLast(5)) : ""
        return try SettingsFile.load(path: path) { ActivatorSettings($0, name: name) }
    }

    private init(_ reader: SettingsReader, name: String) {
        self.name = name
        topic = reader.optionalText("topic") ?? ""
        group = reader.text("group", default: name)
        maxConcurrent = reader.integer("max_concurrent", default: 1, in: 1...1_000)
        valueBytesMax = reader.bytes("value_bytes_max", default: 16 << 20, in: 1...256 << 20)
        stopWait = reader.stopWait()
        bootstrap = reader.addresses("bootstrap")
        encryption = reader.encryption()
        login = reader.login()
        logLevel = reader.choice("log_level", default: .info)
        check(reader)
    }

    private func check(_ reader: SettingsReader) {
        let isPlain = name.allSatisfy {
            $0.isASCII && ($0.isLetter || $0.isNumber || "-_".contains($0))
        }
        if !isPlain || !(1...Self.nameBytesMax).contains(name.utf8.count) {
            reader.problems.add(
                nil,
                """
                the file must be called NAME.yaml for NAME@.service, where NAME has 1 to \
                \(Self.nameBytesMax) letters, digits, - and _
                """
            )
        }
        if topic.isEmpty {
            reader.missing("topic", "whose messages start units")
        } else if TopicName(topic) == nil || topic.utf8.count > Self.topicBytesMax {
            reader.problems.add(
                reader.line("topic"),
                "topic must have 1 to \(Self.topicBytesMax) letters, digits, '.', '_' or '-'"
            )
        }
        let isGroup = (1...255).contains(group.utf8.count) && group.utf8.allSatisfy { $0 < 0x80 }
        if let line = reader.line("group"), !isGroup {
            reader.problems.add(line, "group must have 1 to 255 ASCII characters")
        }
        switch login?.secret {
        case .password:
            reader.problems.add(
                reader.line("password"),
                "everybody can read this file: write password_file: credential:NAME instead"
            )
        case nil where login != nil: reader.missing("password_file", "where the password is")
        default: break
        }
    }
}
