import Foundation
import Testing

/// The units as `Tools/install` puts them in place, judged by systemd's own tools.
@Suite struct UnitFileTests {
    /// The units that run something.
    static let services = ["brokerd.service", "brokerd@.service", "controllerd.service"]
    /// The exposure that a daemon may have; redis has 1.2, etcd 9.2.
    static let exposureMax = 1.2

    /// A stand-in for `martlet-topic` that describes itself.
    static let verb = """
        #!/bin/sh
        echo '{"command": {"commandName": "topic", "abstract": "Makes topics.", "arguments": []}}'

        """

    let repository = Repository.here

    /// A root with the installed units, stand-ins for the binaries, and systemd's own units.
    private func withInstalledRoot(_ body: (URL) throws -> Void) throws {
        let files = FileManager.default
        let root = files.temporaryDirectory.appendingPathComponent("martlet-\(UUID().uuidString)")
        defer { try? files.removeItem(at: root) }
        let bin = root.appendingPathComponent("bin")
        try files.createDirectory(at: bin, withIntermediateDirectories: true)
        for name in [
            "brokerd", "controllerd", "martlet", "martlet-activatord", "systemctl",
            "systemd-sysusers",
        ] {
            try files.copyItem(
                at: URL(fileURLWithPath: "/bin/true").resolvingSymlinksInPath(),
                to: bin.appendingPathComponent(name)
            )
        }
        // A verb says what it does, for the manual; one of these two is somebody else's.
        let scripts = [
            "martlet-topic": Self.verb, "martlet-extra": Self.verb,
            "verbs": "#!/bin/sh\necho martlet-topic\n",
        ]
        for (name, text) in scripts {
            let script = bin.appendingPathComponent(name)
            try text.write(to: script, atomically: true, encoding: .utf8)
            try files.setAttributes([.posixPermissions: 0o755], ofItemAtPath: script.path)
        }
        // ExecReload's shell, which every system has.
        try files.copyItem(
            at: URL(fileURLWithPath: "/bin/sh").resolvingSymlinksInPath(),
            to: bin.appendingPathComponent("sh")
        )
        let install = try run([
            "env", "DESTDIR=\(root.path)", "Tools/install", "--bin", bin.path,
        ])
        try #require(install.status == 0, "\(install.output)")
        let units = root.appendingPathComponent("usr/lib/systemd/system")
        let copy = try run(["cp", "-rn", "/usr/lib/systemd/system/.", units.path])
        try #require(copy.status == 0, "\(copy.output)")
        try body(root)
    }

    @Test func `the units are verified without a word`() throws {
        try withInstalledRoot { root in
            let names = [
                "brokerd.service", "brokerd@1.service", "controllerd.service", "martlet.target",
                "martlet.slice", "martlet-activatord@compress.service",
            ]
            let verify = try run(
                ["systemd-analyze", "verify", "--man=no", "--root=\(root.path)"] + names
            )
            #expect(verify.status == 0)
            #expect(verify.output == "")
        }
    }

    @Test func `our verbs are links to one executable, and others are files`() throws {
        try withInstalledRoot { root in
            let folder = root.appendingPathComponent("usr/lib/martlet").path
            let files = FileManager.default
            #expect(
                try files.destinationOfSymbolicLink(atPath: "\(folder)/martlet-topic") == "verbs"
            )
            for name in ["verbs", "martlet-extra"] {
                let type = try files.attributesOfItem(atPath: "\(folder)/\(name)")[.type]
                #expect(type as? FileAttributeType == .typeRegular, "\(name)")
            }
        }
    }

    @Test func `everything is installed where Debian expects it`() throws {
        try withInstalledRoot { root in
            for path in [
                "usr/sbin/brokerd", "usr/sbin/controllerd", "usr/bin/martlet",
                "usr/lib/martlet/martlet-topic", "usr/lib/sysusers.d/martlet.conf",
                "usr/lib/tmpfiles.d/martlet.conf", "usr/lib/systemd/catalog/martlet.catalog",
                "usr/lib/systemd/system/brokerd.service.d/credentials.conf",
                "usr/lib/systemd/system-preset/90-martlet.preset", "usr/share/man/man8/brokerd.8",
                "usr/share/man/man1/martlet-topic.1", "usr/share/man/man5/martlet.yaml.5",
                "usr/share/bash-completion/completions/martlet",
                "usr/share/zsh/vendor-completions/_martlet",
                "usr/share/fish/vendor_completions.d/martlet.fish",
                "etc/martlet/brokerd.yaml", "etc/martlet/controllerd.yaml",
                "usr/share/doc/martlet/broker2.yaml",
                "usr/sbin/martlet-activatord", "usr/share/man/man8/martlet-activatord.8",
                "usr/share/polkit-1/rules.d/60-martlet.rules", "etc/martlet/activators",
                "usr/share/doc/martlet/examples/compress@.service",
            ] {
                let found = FileManager.default.fileExists(
                    atPath: root.appendingPathComponent(path).path
                )
                #expect(found, "\(path) is missing")
            }
            let settings = root.appendingPathComponent("etc/martlet/brokerd.yaml")
            let text = try String(contentsOf: settings, encoding: .utf8)
            #expect(text.contains("\ndata_directory: /var/lib/martlet/broker\n"))
            #expect(text.contains("\ndefault_replication_factor: auto\n"))
        }
    }

    @Test func `the first settings have the defaults that they name`() throws {
        try withInstalledRoot { root in
            for name in ["brokerd", "controllerd"] {
                let file = root.appendingPathComponent("etc/martlet/\(name).yaml")
                let text = try String(contentsOf: file, encoding: .utf8)
                let keys = text.matches(of: /default: ([^\s,]+).*\n(\w+): (.*)/)
                #expect(keys.count > 10)
                for (_, usual, key, value) in keys.map(\.output) where key != "peer_allow_list" {
                    #expect(value == usual, "\(key) of \(name)")
                }
            }
        }
    }

    @Test func `settings that exist are left alone`() throws {
        try withInstalledRoot { root in
            let settings = root.appendingPathComponent("etc/martlet/brokerd.yaml")
            try "mine\n".write(to: settings, atomically: true, encoding: .utf8)
            let again = try run([
                "env", "DESTDIR=\(root.path)", "Tools/install", "--bin", "\(root.path)/bin",
            ])
            #expect(again.status == 0, "\(again.output)")
            #expect(try String(contentsOf: settings, encoding: .utf8) == "mine\n")
        }
    }

    @Test func `a run that fails leaves no half-made settings`() throws {
        try withInstalledRoot { root in
            let script = """
                sed() { [[ $* != *data_directory* ]] && command sed "$@"; }; export -f sed
                DESTDIR="$0/stage" Tools/install --bin "$0/bin"
                """
            let result = try run(["bash", "-c", script, root.path])
            #expect(result.status == 1)
            let folder = "\(root.path)/stage/etc/martlet"
            #expect(FileManager.default.fileExists(atPath: folder))
            #expect(!FileManager.default.fileExists(atPath: "\(folder)/brokerd.yaml"))
        }
    }

    @Test func `paths begin where the caller stands, and no option is passed over`() throws {
        try withInstalledRoot { root in
            let tool = repository.root.appendingPathComponent("Tools/install").path
            let command = ["DESTDIR=stage", tool, "--bin", "bin"]
            #expect(try run(command + ["--prefix", "/opt"], in: root).status == 64)
            let result = try run(command, in: root)
            #expect(result.status == 0, "\(result.output)")
            #expect(FileManager.default.fileExists(atPath: "\(root.path)/stage/usr/sbin/brokerd"))
        }
    }

    @Test(arguments: services + ["martlet-activatord@.service"])
    func `a daemon is exposed by 1.2 at most`(unit: String) throws {
        let path = repository.root.appendingPathComponent("systemd/\(unit)").path
        let result = try run([
            "systemd-analyze", "security", "--offline=true", "--no-pager", path,
        ])
        let line = try #require(
            result.output.split(separator: "\n").last { $0.contains("Overall exposure level") }
        )
        // What follows the number is a face, whose shape depends on the locale.
        let after = try #require(line.split(separator: ":").dropFirst().first)
        let exposure = try #require(after.split(separator: " ").first.flatMap { Double($0) })
        #expect(exposure <= Self.exposureMax, "\(line)")
    }

    @Test(arguments: services) func `a daemon's unit says what operators rely on`(
        unit: String
    ) {
        let lines = Set(repository.lines("systemd/\(unit)").map(String.init))
        for line in [
            "Type=notify", "NotifyAccess=main", "User=martlet", "WatchdogSec=15s",
            "RestartPreventExitStatus=64 74 78", "Restart=on-failure", "Slice=martlet.slice",
            // Without netlink a daemon does not know its own machine's addresses.
            "RestrictAddressFamilies=AF_INET AF_INET6 AF_UNIX AF_NETLINK",
        ] { #expect(lines.contains(line), "\(unit) lacks \(line)") }
    }
}
