public import Model

/// One of `check_backs`: who is asked whether a half message is to be delivered.
public struct CheckBackSettings: Equatable, Sendable {
    /// How it is asked.
    public enum Target: Equatable, Sendable {
        /// `url`: by HTTP, at an address and a path that may have a query.
        case http(Address, path: String)
        /// `command`: by a program and its arguments; the first word is a full path.
        case command([String])
    }

    /// The name by which topics know it.
    public var name: String
    /// How it is asked.
    public var target: Target
    /// `timeout_ms`: how long one answer may take; 10 ms to a minute, default 5 s.
    public var timeout: Duration

    /// Describes a check-back.
    public init(name: String, target: Target, timeout: Duration) {
        self.name = name
        self.target = target
        self.timeout = timeout
    }
}

extension SettingsReader {
    private static let checkBacksMax = 16

    /// How many delayed messages a broker holds.
    func delayedMessagesMax() -> Int {
        integer("delayed_messages_max", default: 5_000_000, in: 1_000...20_000_000)
    }

    /// The check-backs, in the order of the file.
    func checkBacks() -> [CheckBackSettings] {
        let groups = namedGroups("check_backs")
        if groups.count > Self.checkBacksMax {
            problems.add(line("check_backs"), "check_backs are more than \(Self.checkBacksMax)")
        }
        return groups.compactMap { name, group in group.checkBack(name) }
    }

    private func checkBack(_ name: String) -> CheckBackSettings? {
        let (url, command) = (optionalText("url"), list("command", countMax: 64).map(\.text))
        let timeout = milliseconds("timeout_ms", default: 5_000, in: 10...60_000)
        func refuse(_ sentence: String) -> CheckBackSettings? {
            problems.add(firstLine, "check_backs.\(name)\(sentence)")
            return nil
        }
        guard TopicName(name) != nil else {
            return refuse(" must have a name of letters, digits, '.', '_' and '-'")
        }
        guard (url == nil) != command.isEmpty else { return refuse(" needs either url or command") }
        guard let url else {
            guard command[0].hasPrefix("/") else {
                return refuse(".command must begin with the full path of a program")
            }
            return CheckBackSettings(name: name, target: .command(command), timeout: timeout)
        }
        guard let target = Self.target(url) else {
            return refuse(
                ".url must be like http://127.0.0.1:8080/check; for https use a command with curl"
            )
        }
        return CheckBackSettings(name: name, target: target, timeout: timeout)
    }

    private static func target(_ url: String) -> CheckBackSettings.Target? {
        let scheme = "http://"
        guard url.hasPrefix(scheme), url.utf8.allSatisfy({ $0 > 32 && $0 < 127 }),
            !url.contains(where: { $0 == "#" })
        else { return nil }
        let rest = url.dropFirst(scheme.count)
        let host = rest.prefix { $0 != "/" && $0 != "?" }
        guard !host.contains(where: { $0 == "@" }),
            let address = Address(host) ?? Address("\(host):80")
        else { return nil }
        let path = String(rest.dropFirst(host.count))
        return .http(address, path: path.hasPrefix("/") ? path : "/" + path)
    }
}
