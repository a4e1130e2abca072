import Glibc
import Settings
import ToolSupport

/// The settings file of a daemon, to which keys can be added.
struct DaemonFile {
    private let path: String
    private let settings: SettingsText
    private let isBroker: Bool
    /// The systemd unit that reads this file: `brokerd.service`, `brokerd@2.service`.
    let unit: String

    /// Finds the settings of the daemon that a fragment is for, such as `brokerd-1.yaml`; nil for
    /// none.
    ///
    /// They stand in `brokerd.yaml`, or in `brokerd-1.yaml` where several brokers share a machine.
    init?(for fragment: String, in etc: String) throws {
        let parts = fragment.dropLast(".yaml".count).split(separator: "-")
        guard parts.count == 2 else { return nil }
        isBroker = parts[0] == "brokerd"
        let key = isBroker ? "broker_id" : "controller_id"
        for path in ["\(etc)/\(parts[0]).yaml", "\(etc)/\(fragment)"] {
            guard let text = try SmallFiles.read(path) else { continue }
            let found = SettingsText(text)
            guard found.value(key) == String(parts[1]) else { continue }
            (self.path, settings) = (path, found)
            let isInstance = isBroker && path.hasSuffix("/\(fragment)")
            unit = isInstance ? "\(parts[0])@\(parts[1]).service" : "\(parts[0]).service"
            return
        }
        return nil
    }

    /// Adds the keys that are missing or off, or says which ones there are to add.
    ///
    /// - Returns: whether the file has changed, or has to be changed by hand.
    func add(_ wanted: SettingsText, filesAt prefix: String) throws -> Bool {
        var new = settings
        let outcome = new.add(wanted, filesAt: prefix)
        if !outcome.kept.isEmpty {
            let names = outcome.kept.joined(separator: ", ")
            Terminal.put("\(path) has other values, which stay as they are: \(names)\n")
        }
        guard !outcome.changed.isEmpty else { return false }
        if let problem = try problem(with: new.text) {
            Terminal.say("martlet cert install: \(path) stays as it is: \(problem)")
            Terminal.put("\nIt needs:\n\(wanted.text)\n")
            return true
        }
        try write(new.text, to: path)
        Terminal.put("\(path) has got \(outcome.changed.joined(separator: ", "))\n")
        return true
    }

    /// Warns of the ports that this file has got and that other settings in a folder use too.
    func warnOfSharedPorts(_ wanted: SettingsText, in etc: String) throws {
        let chosen = SettingsText(try SmallFiles.read(path) ?? "").ports.intersection(wanted.ports)
        // Several names may be links to one file.
        var seen: Set<String> = [SmallFiles.whole(path)]
        for name in SmallFiles.names(in: etc) where name.hasSuffix(".yaml") {
            let other = "\(etc)/\(name)"
            guard seen.insert(SmallFiles.whole(other)).inserted,
                let text = try? SmallFiles.read(other)
            else { continue }
            for port in SettingsText(text).ports.intersection(chosen).sorted() {
                Terminal.say(
                    "martlet cert install: warning: port \(port) of \(path) is also used by "
                        + "\(other); change one of them, or only one of the two daemons can start"
                )
            }
        }
    }

    /// What a daemon would say of the new settings.
    private func problem(with text: String) throws -> String? {
        let trial = "\(path).trial"
        try write(text, to: trial)
        defer { unlink(trial) }
        do throws(SettingsError) {
            if isBroker {
                _ = try BrokerSettings.load(path: trial)
            } else {
                _ = try ControllerSettings.load(path: trial)
            }
            return nil
        } catch {
            return error.description.replacing(".trial", with: "")
        }
    }

    /// Writes a file with the mode and the owner of the settings.
    private func write(_ text: String, to target: String) throws {
        var status = stat()
        guard stat(path, &status) == 0 else {
            throw ToolFailure(.refused, "cannot read \(path): \(String(cString: strerror(errno)))")
        }
        try SmallFiles.write(
            text,
            to: target,
            mode: status.st_mode & 0o777,
            owner: geteuid() == 0 ? .init(user: status.st_uid, group: status.st_gid) : nil
        )
    }
}
