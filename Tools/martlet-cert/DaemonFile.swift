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

    /// Whether other machines may reach the daemon by IPv6.
    var listensOnIPv6: Bool { settings.listensOnIPv6 }

    /// Adds the keys that are missing or off, or says which ones there are to add.
    ///
    /// - Returns: whether the file has changed.
    func add(_ wanted: SettingsText, filesAt prefix: String, in folder: String) throws -> Bool {
        var new = settings
        let outcome = new.add(wanted, filesAt: prefix, in: folder)
        if !outcome.kept.isEmpty {
            let names = outcome.kept.joined(separator: ", ")
            Terminal.put("\(path) has other values, which stay as they are: \(names)\n")
        }
        for key in outcome.kept where key.hasSuffix(".revoked") {
            Terminal.say(
                "\(key) in \(path) names another file than the list that was installed. "
                    + "Only what stands in that file is refused."
            )
        }
        for key in outcome.kept where key == "tls" || key == "peer_tls" {
            Terminal.say(
                "This tool cannot look into \(key) in \(path). The list that was installed counts "
                    + "only if \(key).revoked names it."
            )
        }
        guard !outcome.changed.isEmpty else { return false }
        if let problem = try problem(with: new.text) {
            Terminal.put("\n\(path) needs:\n\(wanted.text)\n")
            throw ToolFailure(
                .refused,
                "\(path) stays as it is: \(problem)",
                advice: "Mend that or add the lines above by hand, and run this again."
            )
        }
        // A link stays a link: whoever manages the settings looks at the file behind it.
        try write(new.text, to: SmallFiles.whole(path))
        Terminal.put("\(path) has got \(outcome.changed.joined(separator: ", "))\n")
        return true
    }

    /// The ports that this file would get and that settings in a folder use already, in words.
    func sharedPorts(_ wanted: SettingsText, in etc: String) -> [String] {
        var new = settings
        let folder = DaemonFragment.folder
        let outcome = new.add(wanted, filesAt: "\(folder)/", in: folder)
        guard outcome.changed.contains("client_listeners") else { return [] }
        // Several names may be links to one file.
        var seen: Set<String> = []
        return SmallFiles.names(in: etc).filter { $0.hasSuffix(".yaml") }.flatMap {
            name -> [String] in
            let other = "\(etc)/\(name)"
            guard seen.insert(SmallFiles.whole(other)).inserted,
                let text = try? SmallFiles.read(other)
            else { return [] }
            // Another run may just have given this very file its ports.
            let isOwn = SmallFiles.whole(other) == SmallFiles.whole(path)
            let used = (isOwn ? settings : SettingsText(text)).ports
            return used.intersection(wanted.ports).sorted().map {
                "\(path) would get port \($0), which \(other) uses"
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
