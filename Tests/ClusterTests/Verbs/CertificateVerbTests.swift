import Certificates
import ClusterHarness
import Glibc
import Testing

extension ClusterTests {
    /// From `martlet cert init` to settings that the daemons take.
    @Suite("martlet cert")
    struct CertificateVerbTests {
        /// A folder to work in, with the verb.
        private struct Desk {
            let folder: String
            var store: String { "\(folder)/store" }

            func cert(_ arguments: String...) async throws -> CommandResult {
                try await runCommand(Places.product("martlet-cert"), arguments, in: folder)
            }

            func done(_ command: String, _ arguments: String...) async throws -> String {
                let answer = try await runCommand(
                    Places.product("martlet-cert"),
                    [command] + arguments + ["--out", store],
                    in: folder
                )
                try #require(answer.isSuccess, "\(answer.report)")
                return answer.output
            }

            /// Makes certificates for the machine b1, and a folder with the settings as shipped.
            func prepareMachine() async throws -> String {
                _ = try await done("init", "--broker", "1=b1", "--controller", "1=b1")
                let etc = "\(folder)/etc"
                try Places.makeFolder(etc)
                let root = "/" + #filePath.split(separator: "/").dropLast(4).joined(separator: "/")
                for (example, file) in [("broker1", "brokerd"), ("controller1", "controllerd")] {
                    let text = readFile("\(root)/configs/\(example).yaml")
                    try writeFile("\(etc)/\(file).yaml", text)
                }
                return etc
            }

            func certificate(_ path: String) throws -> Certificate {
                try Certificate(pem: readFile("\(store)/\(path)"))
            }

            func mode(_ path: String) -> mode_t {
                var status = stat()
                return stat(path, &status) == 0 ? status.st_mode & 0o777 : 0
            }
        }

        private func onDesk(_ body: (Desk) async throws -> Void) async throws {
            let folder = try Places.makeDirectory("cert")
            defer { Places.remove(folder) }
            try await body(Desk(folder: folder))
        }

        @Test func `an init that is refused signs nothing`() async throws {
            try await onDesk { desk in
                let run = try await desk.cert("init", "--broker", "1=b", "--client=a", "--client=b")
                #expect(!run.isSuccess && run.output.isEmpty, "\(run.report)")
            }
        }

        @Test func `revocations at the same time are all kept`() async throws {
            try await onDesk { desk in
                _ = try await desk.done("init", "--broker", "1=b1", "--controller", "1=b1")
                let names = (1...8).map { "app\($0)" }
                for name in names { _ = try await desk.done("init", "--client", name) }
                try await withThrowingTaskGroup(of: Void.self) { group in
                    for name in names { group.addTask { _ = try await desk.done("revoke", name) } }
                    try await group.waitForAll()
                }
                let list = readFile("\(desk.store)/machines/b1/client-revoked")
                for name in names { #expect(list.contains("# \(name)\n"), "\(list)") }
            }
        }

        @Test func `a second run adds machines and clients, and changes no key`() async throws {
            try await onDesk { desk in
                _ = try await desk.done(
                    "init",
                    "--broker",
                    "1=b1.example,10.0.0.1",
                    "--controller",
                    "1=b1.example"
                )
                let machine = "machines/b1.example"
                let peer = try desk.certificate("\(machine)/peer.crt")
                #expect(peer.hosts == ["b1.example", "10.0.0.1"])
                #expect(peer.uris == ["martlet://broker/1", "martlet://controller/1"])
                #expect(try desk.certificate("clients/admin/client.crt").commonName == "admin")
                for key in [
                    "\(machine)/server.key", "\(machine)/peer.key", "clients/admin/client.key",
                    "authorities/clients/ca.key", "authorities/peers/ca.key",
                ] {
                    #expect(desk.mode("\(desk.store)/\(key)") == 0o600, "\(key)")
                }
                let key = readFile("\(desk.store)/\(machine)/peer.key")
                let authority = try desk.certificate("authorities/peers/ca.crt")

                _ = try await desk.done(
                    "init",
                    "--broker",
                    "2=b2.example",
                    "--controller",
                    "2=b1.example",
                    "--client",
                    "app"
                )
                let grown = try desk.certificate("\(machine)/peer.crt")
                #expect(grown.uris == peer.uris + ["martlet://controller/2"])
                #expect(readFile("\(desk.store)/\(machine)/peer.key") == key)
                #expect(try desk.certificate("authorities/peers/ca.crt") == authority)
                #expect(
                    try desk.certificate("machines/b2.example/peer.crt").isSigned(by: authority)
                )
                let settings = readFile("\(desk.store)/clients/admin/client.yaml")
                #expect(settings.contains("b1.example:9094,b2.example:9094"))
                let moved = try await desk.cert("init", "--broker", "1=b3", "--out", desk.store)
                #expect(moved.exit == .status(1), "\(moved.report)")
                #expect(moved.errors.contains("broker 1 is on b1.example"))
                // An authority that is only kept elsewhere is not made a second time.
                let place = "\(desk.store)/authorities/peers"
                #expect(rename(place, "\(desk.folder)/safe") == 0)
                let blind = try await desk.cert("renew", "--out", desk.store)
                #expect(blind.errors.contains("authorities/peers/ca.crt is missing"))
                #expect(access("\(place)/ca.key", F_OK) != 0)
            }
        }

        @Test func `what is renewed keeps its key, and what is revoked is listed everywhere`()
            async throws
        {
            try await onDesk { desk in
                _ = try await desk.done("init", "--broker", "1=b1", "--broker", "2=b2")
                let path = "machines/b1/server.crt"
                let first = try desk.certificate(path)
                let key = readFile("\(desk.store)/machines/b1/server.key")
                #expect(try await desk.done("renew", "--within", "100") == "nothing is due\n")
                _ = try await desk.done("renew", "b1", "--days", "500")
                let second = try desk.certificate(path)
                #expect(second.serial != first.serial)
                #expect(second.validity.notAfter > first.validity.notAfter)
                #expect(readFile("\(desk.store)/machines/b1/server.key") == key)

                _ = try await desk.done("renew", "b1", "--new-keys")
                #expect(readFile("\(desk.store)/machines/b1/server.key") != key)
                let third = try desk.certificate(path)
                let listed = readFile("\(desk.store)/machines/b2/client-revoked")
                for old in [first, second] { #expect(listed.contains(old.serial)) }
                #expect(!listed.contains(third.serial))
                #expect(try await desk.done("revoke", "b1").contains(third.serial))
                let peers = readFile("\(desk.store)/machines/b2/peer-revoked")
                #expect(peers.contains(try desk.certificate("machines/b1/peer.crt").serial))
                // Who was shut out comes back only by name.
                _ = try await desk.done("renew")
                #expect(try desk.certificate(path).serial == third.serial)
                _ = try await desk.done("renew", "b1")
                #expect(try desk.certificate(path).serial != third.serial)
            }
        }

        @Test func `the key of a revoked certificate is not certified again`() async throws {
            try await onDesk { desk in
                _ = try await desk.done("init", "--broker", "1=b1", "--client", "app")
                let paths = ["machines/b1/peer", "machines/b1/server", "clients/app/client"]
                let stolen = try paths.map {
                    try PrivateKey(pem: readFile("\(desk.store)/\($0).key"))
                }
                _ = try await desk.done("revoke", "b1", "app")
                _ = try await desk.done("renew", "b1")
                _ = try await desk.done("init", "--client", "app")
                for (path, key) in zip(paths, stolen) {
                    let new = try desk.certificate("\(path).crt")
                    let own = try PrivateKey(pem: readFile("\(desk.store)/\(path).key"))
                    let (fitsStolen, fitsOwn) = (try key.fits(new), try own.fits(new))
                    #expect(!fitsStolen && fitsOwn, "\(path)")
                }
            }
        }

        @Test func `a wrong name keeps no other one from the machines' lists`() async throws {
            try await onDesk { desk in
                _ = try await desk.done("init", "--broker=1=b1", "--client=a", "--client=b")
                let list = "\(desk.store)/machines/b1/client-revoked"
                let serials = try ["a", "b"].map {
                    try desk.certificate("clients/\($0)/client.crt").serial
                }
                let wrong = try await desk.cert("revoke", "a", "nobody", "b", "--out", desk.store)
                #expect(wrong.exit == .status(1), "\(wrong.report)")
                #expect(wrong.errors.contains("'nobody' has no certificate"), "\(wrong.report)")
                #expect(serials.allSatisfy { readFile(list).contains($0) })
                // As if the run had been interrupted before it wrote the machines' lists.
                try writeFile(list, "")
                _ = try await desk.cert("revoke", "a", "b", "--out", desk.store)
                #expect(serials.allSatisfy { readFile(list).contains($0) })
            }
        }

        @Test func `a machine with a long name is renewed and revoked`() async throws {
            try await onDesk { desk in
                let host = "b1.\(String(repeating: "x", count: 60)).example"
                _ = try await desk.done("init", "--broker", "1=\(host)", "--days", "10")
                let path = "machines/\(host)/peer.crt"
                let first = try desk.certificate(path)
                _ = try await desk.done("renew", "--within", "30")
                #expect(try desk.certificate(path).serial != first.serial)
                _ = try await desk.done("renew", host, "--new-keys")
                let listed = readFile("\(desk.store)/machines/\(host)/peer-revoked")
                #expect(listed.contains(first.serial))
            }
        }

        @Test func `a machine and a client of one name both keep their new certificates`()
            async throws
        {
            try await onDesk { desk in
                _ = try await desk.done("init", "--client", "web")
                _ = try await desk.done("init", "--broker", "1=web")
                let paths = ["machines/web/server.crt", "clients/web/client.crt"]
                let old = try paths.map { try desk.certificate($0).serial }
                _ = try await desk.done("renew", "--new-keys")
                let new = try paths.map { try desk.certificate($0).serial }
                let listed = readFile("\(desk.store)/machines/web/client-revoked")
                for serial in old { #expect(listed.contains(serial)) }
                for serial in new { #expect(!listed.contains(serial)) }
            }
        }

        @Test func `a renewal that fails half-way forgets no revocation`() async throws {
            try await onDesk { desk in
                _ = try await desk.done("init", "--broker", "1=b1", "--days", "10")
                let old = try desk.certificate("machines/b1/peer.crt")
                // Machines come before clients, and a folder here keeps the key from being written.
                let obstacle = "\(desk.store)/clients/admin/client.key.new"
                try Places.makeFolder(obstacle)
                let failed = try await desk.cert(
                    "renew",
                    "--within=30",
                    "--new-keys",
                    "--out",
                    desk.store
                )
                #expect(failed.exit == .status(1), "\(failed.report)")
                Places.remove(obstacle)
                _ = try await desk.done("renew", "--within=30", "--new-keys")
                #expect(readFile("\(desk.store)/machines/b1/peer-revoked").contains(old.serial))
            }
        }

        @Test func `a certificate is due although an older one lasts longer`() async throws {
            try await onDesk { desk in
                _ = try await desk.done("init", "--broker", "1=b1")
                _ = try await desk.done("renew", "--days", "20")
                let said = try await desk.done("renew", "--within", "30")
                for file in ["b1/server.crt", "b1/peer.crt", "admin/client.crt"] {
                    #expect(said.contains(file), "\(said)")
                }
                #expect(try await desk.done("renew", "--within", "30") == "nothing is due\n")
            }
        }

        @Test func `a certificate stays due if its successor was not written`() async throws {
            try await onDesk { desk in
                _ = try await desk.done("init", "--client", "admin", "--days", "10")
                let obstacle = "\(desk.store)/clients/admin/client.crt.new"
                try Places.makeFolder(obstacle)
                let failed = try await desk.cert("renew", "--within=30", "--out", desk.store)
                #expect(failed.exit == .status(1), "\(failed.report)")
                Places.remove(obstacle)
                #expect(try await desk.done("renew", "--within=30").contains("admin/client.crt"))
            }
        }

        @Test func `a serial number is revoked as openssl shows it`() async throws {
            try await onDesk { desk in
                _ = try await desk.done("init", "--client", "app")
                let serial = try desk.certificate("clients/app/client.crt").serial
                let shown = "\(serial.prefix(2)):\(serial.dropFirst(2))".uppercased()
                #expect(try await desk.done("revoke", shown).contains("revoked \(serial)"))
                _ = try await desk.done("init", "--client", "other")
                let other = try desk.certificate("clients/other/client.crt").serial
                #expect(try await desk.done("revoke", "serial=00\(other)").contains(other))
            }
        }

        @Test(arguments: ["", "serial=", "0x", " ", "00:"])
        func `a number that was listed by hand counts as for the daemons`(_ lead: String)
            async throws
        {
            try await onDesk { desk in
                let etc = try await desk.prepareMachine()
                let (folder, path) = ("\(desk.store)/machines/b1", "clients/admin/client.crt")
                try #require(try await desk.cert("install", folder, "--etc", etc).isSuccess)
                let serial = try desk.certificate(path).serial
                let line = "\(lead)\(serial.uppercased())\n"
                try writeFile("\(etc)/tls/client-revoked", line)
                let again = try await desk.cert("install", folder, "--etc", etc)
                #expect(again.errors.contains("lists as revoked"), "\(again.report)")
                try writeFile("\(desk.store)/authorities/clients/revoked", line)
                _ = try await desk.done("renew")
                #expect(try desk.certificate(path).serial == serial)
            }
        }

        @Test func `a key is given up also if an earlier certificate of it is revoked`()
            async throws
        {
            try await onDesk { desk in
                _ = try await desk.done("init", "--client", "app")
                let first = try desk.certificate("clients/app/client.crt")
                let path = "\(desk.store)/clients/app/client.key"
                let stolen = readFile(path)
                _ = try await desk.done("renew")
                let one = try await desk.cert("revoke", first.serial, "--out", desk.store)
                #expect(one.isSuccess && one.errors.contains("app has another"), "\(one.report)")
                _ = try await desk.done("renew")
                let new = readFile(path)
                _ = try await desk.done("renew")
                #expect(new != stolen && readFile(path) == new)
                let all = try await desk.cert("revoke", "app", "--out", desk.store)
                #expect(all.isSuccess && !all.errors.contains("has another"), "\(all.report)")
            }
        }

        @Test(arguments: ["- ", "  - "])
        func `a list of super users with a line for each stays, and is named`(dash: String)
            async throws
        {
            try await onDesk { desk in
                let etc = try await desk.prepareMachine()
                let users = "super_users:\n\(dash)User:ops\n"
                let shipped = readFile("\(etc)/brokerd.yaml")
                try writeFile(
                    "\(etc)/brokerd.yaml",
                    users + shipped.replacing("super_users", with: "#")
                )
                let done = try await desk.cert("install", "\(desk.store)/machines/b1", "--etc", etc)
                #expect(
                    done.isSuccess && done.output.contains("as they are: super_users"),
                    "\(done.report)"
                )
                let isKept = readFile("\(etc)/brokerd.yaml").hasPrefix(users)
                #expect(isKept)
            }
        }

        @Test func `settings get what they lack, and the daemons take them`() async throws {
            try await onDesk { desk in
                let etc = try await desk.prepareMachine()
                let folder = "\(desk.store)/machines/b1"
                let before = readFile("\(etc)/brokerd.yaml")
                let none = try await desk.cert("install", folder, "--etc", "empty")
                #expect(none.exit == .status(1), "\(none.report)")
                #expect(none.output.contains("/empty/tls/server.crt"), "\(none.report)")
                #expect(none.errors.contains("first set broker_id"), "\(none.report)")
                try writeFile("\(etc)/other.yaml", "listeners:\n  client: 127.0.0.1:9093\n")
                let taken = try await desk.cert("install", folder, "--etc", etc)
                #expect(taken.exit == .status(1), "\(taken.report)")
                #expect(taken.errors.contains("would get port 9093"), "\(taken.report)")
                let isUntouched = readFile("\(etc)/brokerd.yaml") == before
                #expect(isUntouched && desk.mode("\(etc)/tls") == 0)
                try writeFile("\(etc)/other.yaml", "listeners:\n  client: 127.0.0.1:9095\n")
                try #require(rename("\(etc)/brokerd.yaml", "\(etc)/linked") == 0)
                try #require(symlink("linked", "\(etc)/brokerd.yaml") == 0)
                let installed = try await desk.cert("install", folder, "--etc", etc)
                #expect(installed.isSuccess, "\(installed.report)")
                #expect(installed.output.contains("systemctl restart"), "\(installed.report)")
                let after = readFile("\(etc)/linked")
                // The texts are too long for a report.
                let comments = before.split(separator: "\n").filter { $0.hasPrefix("#") }
                let isKept = Set(comments).isSubset(of: after.split(separator: "\n"))
                let hasUsers = after.contains("super_users: [\"User:admin\"]")
                let isOptional = after.contains("\n  mode: optional\n")
                #expect(isKept && hasUsers && isOptional)
                #expect(desk.mode("\(etc)/tls") == 0o750)
                #expect(desk.mode("\(etc)/tls/server.key") == 0o640)
                for daemon in ["brokerd", "controllerd"] {
                    let checked = try await runCommand(
                        Places.product(daemon),
                        ["--config", "\(etc)/\(daemon).yaml", "--check-config"],
                        in: desk.folder
                    )
                    #expect(checked.isSuccess, "\(checked.report)")
                }
                // The second time only files are new.
                let again = try await desk.cert("install", folder, "--etc", etc)
                let reload = "systemctl reload brokerd.service controllerd.service\n"
                #expect(again.output.contains(reload), "\(again.report)")
                let isSame = readFile("\(etc)/brokerd.yaml") == after
                #expect(isSame)
                // What an operator has chosen stays, and is named.
                let chosen = after.replacing("mode: optional", with: "mode: on")
                try writeFile("\(etc)/brokerd.yaml", chosen)
                let careful = try await desk.cert("install", folder, "--etc", etc)
                #expect(careful.output.contains("peer_tls.mode"), "\(careful.report)")
                let isChosen = readFile("\(etc)/brokerd.yaml") == chosen
                #expect(isChosen)
                _ = try await desk.done("renew", "--new-keys")
                let other = try await desk.cert("install", folder, "--etc", etc)
                #expect(other.exit == .status(1), "nobody was there to agree: \(other.report)")
                #expect(try await desk.cert("install", folder, "--etc", etc, "--yes").isSuccess)
            }
        }

        @Test func `with credentials the files are root's alone, also after a renewal`()
            async throws
        {
            try await onDesk { desk in
                let etc = try await desk.prepareMachine()
                let units = "\(desk.folder)/units"
                let folder = "\(desk.store)/machines/b1"
                for flag in ["--credentials", "--yes"] {
                    let done = try await desk.cert(
                        "install",
                        folder,
                        "--etc",
                        etc,
                        "--units",
                        units,
                        flag
                    )
                    #expect(done.output.contains("daemon-reload"), "\(done.report)")
                    #expect(desk.mode("\(etc)/tls") == 0o700)
                    #expect(desk.mode("\(etc)/tls/peer.key") == 0o600)
                }
                for daemon in ["brokerd", "controllerd"] {
                    let dropIn = readFile("\(units)/\(daemon).service.d/credentials.conf")
                    let names = readFile("\(etc)/\(daemon).yaml").split(separator: "\n")
                        .filter { $0.contains(": credential:") && !$0.contains("#") }
                        .compactMap { $0.split(separator: ":").last }
                    #expect(names.count == 8, "\(daemon): \(names)")
                    #expect(names.allSatisfy { dropIn.contains("\nLoadCredential=\($0):/") })
                    // As systemd would start it: the check reads every file.
                    let checked = try await runCommand(
                        "env",
                        ["CREDENTIALS_DIRECTORY=\(etc)/tls", Places.product(daemon)]
                            + ["--config", "\(etc)/\(daemon).yaml", "--check-config"],
                        in: desk.folder
                    )
                    #expect(checked.isSuccess, "\(checked.report)")
                }
            }
        }

        @Test func `what ends soon is found in files and at servers`() async throws {
            var shape = ClusterShape()
            shape.brokers = 1
            shape.isSecure = true
            try await TestCluster.run("status", shape) { cluster in
                try await onDesk { desk in
                    _ = try await desk.done("init", "--broker", "1=b1", "--days", "90")
                    func status(_ within: String) async throws -> CommandResult {
                        let port = cluster.brokers[0].peerPort
                        return try await desk.cert(
                            "status",
                            "127.0.0.1:\(port)",
                            "--bootstrap",
                            "127.0.0.1:1",
                            "--etc",
                            desk.folder,
                            "--out",
                            desk.store,
                            "--within",
                            within,
                            "--timeout",
                            "1"
                        )
                    }
                    let calm = try await status("1")
                    #expect(calm.isSuccess, "\(calm.report)")
                    #expect(calm.output.contains("machines/b1/server.crt"))
                    let line = calm.output.split(separator: "\n").first { $0.contains("broker-1") }
                    #expect(line?.hasPrefix("127.0.0.1:") == true, "\(calm.report)")
                    #expect(try await status("30").exit == .status(1), "that of the server")
                    _ = try await desk.done("revoke", "admin")
                    let revoked = try await status("1")
                    #expect(revoked.output.contains("revoked"), "\(revoked.report)")
                    // No daemon is named, and there are no settings that would name one.
                    let all = try await cluster.tool(
                        as: .admin,
                        "cert",
                        ["status", "--etc", desk.folder, "--out", desk.folder, "--within", "1"]
                    )
                    #expect(all.isSuccess, "\(all.report)")
                    for (place, name) in [
                        ("broker 1: peers", "broker-1"), ("broker 1: clients, HTTP", ""),
                        ("controller 1: peers", "controller-1"),
                        ("controller 1: authority of peers", ""),
                    ] {
                        let row = all.output.split(separator: "\n").first { $0.hasPrefix(place) }
                        #expect(row?.contains(" \(name)") == true, "\(place): \(all.report)")
                    }
                }
            }
        }
    }
}
