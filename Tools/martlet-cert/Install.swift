import ArgumentParser
import Certificates
import Glibc
import Settings
import ToolSupport

struct Install: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "install",
        abstract: "Puts a machine's certificates in place, and their settings.",
        usage: "martlet cert install <folder> [--peers on] [--credentials] ...",
        discussion: """
            Run it as root on the machine, with the folder that `martlet cert init` has made for \
            it. The files go to /etc/martlet/tls, where only root and the daemons can read them. A \
            daemon's settings get the keys that they lack; what was chosen there stays as it is. \
            Only the first run makes admin a super user.

            The settings must be called brokerd.yaml and controllerd.yaml, or brokerd-N.yaml and \
            controllerd-N.yaml with the daemon's number. If there are none, it prints what they \
            need and ends with 1. New listeners need a restart; new certificates only a reload.

            Daemons talk to each other with and without certificates at first (peer_tls.mode: \
            optional), so that they can be restarted one after another. Once all have \
            certificates, set it to on; a new cluster can begin so: --peers on.

            With --credentials the files belong to root alone, and systemd hands the daemons \
            copies at their start. New certificates then need a restart, not only a reload. Later \
            runs keep to that.
            """
    )

    /// How daemons talk to each other.
    enum Peers: String, CaseIterable, ExpressibleByArgument {
        case optional
        case on
    }

    @Argument(help: "The folder for this machine: martlet-certificates/machines/HOST.")
    var folder: String

    @Option(
        help: ArgumentHelp("Where the daemons' settings are.", valueName: "dir")
    )
    var etc = "/etc/martlet"

    @Option(help: "What peer_tls.mode becomes, if it is not set yet.")
    var peers = Peers.optional

    @Flag(help: "Hand the files to the daemons as credentials of their systemd units.")
    var credentials = false

    @Option(help: ArgumentHelp("Where the units' drop-ins go.", valueName: "dir"))
    var units = "/etc/systemd/system"

    @Flag(help: "Also keep the installed authorities, and what is revoked here.")
    var keepAuthorities = false

    @Flag(help: "Replace keys, authorities and lists of revoked ones without asking.")
    var yes = false

    /// `--etc` as a whole path, because the daemons do not run in the current folder.
    private var settingsFolder: String {
        etc.hasPrefix("/") ? etc : SmallFiles.whole("\(SmallFiles.whole("."))/\(etc)")
    }

    func validate() throws {
        guard !etc.isEmpty else { throw ValidationError("--etc needs a folder") }
        guard !units.isEmpty else { throw ValidationError("--units needs a folder") }
    }

    func perform() async throws {
        var files = try Self.files(in: folder)
        for (name, text) in files where name.hasSuffix("-revoked") {
            try RevokedList.check(text, from: "\(folder)/\(name)")
        }
        try refuseSharedPorts(try daemons())
        let tls = "\(settingsFolder)/tls"
        if keepAuthorities { files = try files.map { try Self.joined($0, withThatIn: tls) } }
        try askAboutAuthorities(files, in: tls)
        let others = try files.filter { name, text in
            guard name.hasSuffix(".key"), let old = try SmallFiles.read("\(tls)/\(name)") else {
                return false
            }
            return old != text
        }
        if !others.isEmpty, !yes {
            let names = others.map(\.name).joined(separator: " and ")
            guard Terminal.confirm("\(tls) holds other keys as \(names). Replace them?") else {
                throw ToolFailure(.refused, "nothing was changed")
            }
        }
        if !yes { try askAboutRevoked(files, in: tls) }
        try await Interruption.finishFirst { [files] in try install(files, in: tls) }
    }

    private func install(_ files: [(name: String, text: String)], in tls: String) throws {
        // Settings that were edited while a question waited must not be written over.
        let daemons = try self.daemons()
        try refuseSharedPorts(daemons)
        // Otherwise a renewal would open the keys to the daemons' group again.
        let asCredentials =
            try credentials
            || daemons.contains { try $0.file.map { try dropIn(of: $0).isInstalled } ?? false }
        let owner = asCredentials ? nil : Self.owner()
        let (folderMode, fileMode): (mode_t, mode_t) =
            asCredentials ? (0o700, 0o600) : (0o750, 0o640)
        try SmallFiles.makeFolder(tls, mode: folderMode, owner: owner)
        // Two runs at once would take each other's unfinished files, and mix their keys.
        try SmallFiles.lock(tls)
        // One that was there may have been closed to the daemons.
        try SmallFiles.setAccess(to: tls, mode: folderMode, owner: owner)
        // Keys first: a daemon that reads a pair half-way keeps what it has.
        for (name, text) in files.sorted(by: {
            $0.name.hasSuffix(".key") && !$1.name.hasSuffix(".key")
        }) {
            try SmallFiles.write(text, to: "\(tls)/\(name)", mode: fileMode, owner: owner)
        }
        Terminal.put("installed \(files.count) files in \(tls)\n")
        if asCredentials {
            for case let daemon? in daemons.map(\.file) {
                try dropIn(of: daemon).write(files.map(\.name))
            }
        }
        let isChanged = try installSettings(daemons, in: tls, asCredentials: asCredentials)
        guard daemons.isEmpty || daemons.contains(where: { $0.file != nil }) else {
            throw ToolFailure(
                .refused,
                "no settings were changed: \(etc) has no brokerd.yaml, brokerd-N.yaml, "
                    + "controllerd.yaml or controllerd-N.yaml for these daemons",
                advice: "On a new machine, first set broker_id and controller_id there to the "
                    + "numbers above, and run this again. Else name the settings' folder with "
                    + "--etc, or add the lines above by hand and restart. Do that also for files "
                    + "that this tool cannot edit: JSON, or indented keys."
            )
        }
        let names = Self.unitNames(of: daemons)
        let restart = "systemctl restart \(names)"
        if asCredentials {
            Terminal.put("now: systemctl daemon-reload, and \(restart)\n")
        } else if isChanged {
            Terminal.put("now restart the daemons here: \(restart)\n")
        } else {
            Terminal.put("now: systemctl reload \(names)\n")
        }
    }

    /// A file with the authorities, or the revoked numbers, that only the installed one has.
    private static func joined(
        _ file: (name: String, text: String),
        withThatIn tls: String
    ) throws -> (name: String, text: String) {
        var more = try authorities(in: tls, missingFrom: file).map(\.pem)
        if file.name.hasSuffix("-revoked"), let old = try SmallFiles.read("\(tls)/\(file.name)") {
            let known = Set(RevokedList.lines(of: file.text))
            for line in RevokedList.lines(of: old) where !known.contains(line) {
                more.append("\(line)\n")
            }
        }
        return (file.name, more.joined() + file.text)
    }

    /// The installed authorities that a new file would take away.
    private static func authorities(
        in tls: String,
        missingFrom file: (name: String, text: String)
    ) throws -> [Certificate] {
        let path = "\(tls)/\(file.name)"
        guard file.name.hasSuffix("-ca.crt"), let old = try SmallFiles.read(path) else { return [] }
        let new = (try? Certificate.all(pem: file.text)) ?? []
        let installed = try certificates(of: path) { try Certificate.all(pem: old) }
        return installed.filter { !new.contains($0) }
    }

    /// Asks before the daemons or clients of another authority are shut out.
    private func askAboutAuthorities(_ files: [(name: String, text: String)], in tls: String) throws
    {
        // A damaged file may be replaced.
        let names = files.filter {
            (try? Self.authorities(in: tls, missingFrom: $0))?.isEmpty == false
        }
        .map(\.name)
        guard !names.isEmpty else { return }
        Terminal.say(
            "\(folder) lacks authorities that \(tls) has in \(names.joined(separator: " and ")). "
                + "All that they have signed will be refused here; --keep-authorities keeps them."
        )
        guard yes || Terminal.confirm("Take them out?") else {
            throw ToolFailure(.refused, "nothing was changed")
        }
    }

    /// Asks before an old copy of the folder lets revoked certificates in again.
    private func askAboutRevoked(_ files: [(name: String, text: String)], in tls: String) throws {
        var lacking: Set<String> = []
        for (name, text) in files where name.hasSuffix("-revoked") {
            let installed = RevokedList.serials(in: try SmallFiles.read("\(tls)/\(name)") ?? "")
            lacking.formUnion(installed.subtracting(RevokedList.serials(in: text)))
        }
        guard !lacking.isEmpty else { return }
        let count = Words.count(lacking.count, "certificate")
        Terminal.say(
            "\(folder) may be an old copy: it lacks \(count) that \(tls) lists as revoked."
        )
        guard Terminal.confirm("Let them in again?") else {
            throw ToolFailure(.refused, "nothing was changed")
        }
    }

    private func dropIn(of daemon: DaemonFile) -> CredentialsDropIn {
        CredentialsDropIn(
            folder: "\(units)/\(daemon.unit).d",
            files: "\(SmallFiles.whole(etc))/tls"
        )
    }

    /// What is to be copied; refuses a folder that is not complete.
    private static func files(in folder: String) throws -> [(name: String, text: String)] {
        for name in ["server", "peer"] {
            guard let certificate = try SmallFiles.read("\(folder)/\(name).crt"),
                let key = try SmallFiles.read("\(folder)/\(name).key")
            else {
                throw ToolFailure(
                    .refused,
                    "\(folder) lacks \(name).crt or \(name).key",
                    advice: "`martlet cert init` makes such folders, one for each machine."
                )
            }
            let isPair = try certificates(of: "\(folder)/\(name).crt") {
                try PrivateKey(pem: key).fits(Certificate(pem: certificate))
            }
            guard isPair else {
                throw ToolFailure(.refused, "\(folder)/\(name).key belongs to another certificate")
            }
        }
        return try SmallFiles.names(in: folder).compactMap { name in
            let isWanted = [".crt", ".key", "-revoked"].contains { name.hasSuffix($0) }
            guard isWanted, let text = try SmallFiles.read("\(folder)/\(name)") else { return nil }
            return (name, text)
        }
    }

    /// Root and the daemons' group; nil, which leaves the files to whoever runs this, without root.
    private static func owner() -> SmallFiles.Owner? {
        guard geteuid() == 0 else { return nil }
        guard let group = getgrnam("martlet") else {
            Terminal.say(
                "martlet cert install: there is no group 'martlet': only root can read them"
            )
            return nil
        }
        return SmallFiles.Owner(user: 0, group: group.pointee.gr_gid)
    }

    // MARK: Settings

    /// A daemon of the machine: the name and the text of its fragment, and its settings, if it has
    /// some here.
    private typealias Daemon = (name: String, fragment: String, file: DaemonFile?)

    private func daemons() throws -> [Daemon] {
        try SmallFiles.names(in: folder).filter { $0.hasSuffix(".yaml") }.compactMap { name in
            guard let text = try SmallFiles.read("\(folder)/\(name)") else { return nil }
            return (name, text, try DaemonFile(for: name, in: etc))
        }
    }

    /// The daemons' units as words for systemctl.
    private static func unitNames(of daemons: [Daemon]) -> String {
        let names = daemons.map { $0.file?.unit ?? "\($0.name.prefix { $0 != "-" }).service" }
        return names.isEmpty ? "brokerd controllerd" : Set(names).sorted().joined(separator: " ")
    }

    /// Refuses new listeners on ports that are taken: one of the two daemons could not start.
    private func refuseSharedPorts(_ daemons: [Daemon]) throws {
        let shared = daemons.flatMap {
            $0.file?.sharedPorts(SettingsText($0.fragment), in: etc) ?? []
        }
        guard !shared.isEmpty else { return }
        throw ToolFailure(
            .refused,
            "nothing was changed: \(shared.joined(separator: "; "))",
            advice: "Free these ports. Or copy client_listeners from \(folder)/brokerd-N.yaml into "
                + "the settings, with other ports: the next run keeps them."
        )
    }

    /// Adds what the daemons' settings lack, or prints it.
    ///
    /// - Returns: whether a file was changed, or has to be changed by hand.
    private func installSettings(
        _ daemons: [Daemon],
        in tls: String,
        asCredentials: Bool
    ) throws -> Bool {
        let prefix = asCredentials ? "credential:" : "\(tls)/"
        var isChanged = false
        for (name, text, file) in daemons {
            // `cert init` cannot tell from a host's name that clients will come by IPv6.
            let everywhere = file?.listensOnIPv6 == true ? "\"[::]:" : "\"0.0.0.0:"
            let fragment = SettingsText(
                text.replacing("\"0.0.0.0:", with: everywhere)
                    .replacing("\(DaemonFragment.folder)/", with: prefix)
                    .replacing("mode: optional", with: "mode: \(peers.rawValue)")
            )
            guard let file else {
                Terminal.put("\n\(etc) has no settings for \(name). They need:\n\(fragment.text)\n")
                isChanged = true
                continue
            }
            if try file.add(fragment, filesAt: prefix, in: tls) { isChanged = true }
        }
        return isChanged
    }
}
