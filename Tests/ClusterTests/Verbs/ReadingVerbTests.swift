import ClusterHarness
import Testing

extension ClusterTests {
    /// Verbs that judge what they read, without a cluster.
    @Suite("Verbs that read journals and certificates")
    struct ReadingVerbTests {
        /// Runs a line of the shell in which `$verb` is a verb, in a folder of its own.
        private func run(_ verb: String, _ line: String, input: String? = nil) async throws
            -> CommandResult
        {
            let folder = try Places.makeDirectory("reading")
            defer { Places.remove(folder) }
            let script = "verb='\(try Places.product("martlet-\(verb)"))'; \(line)"
            return try await runCommand("sh", ["-ec", script], input: input, in: folder)
        }

        private static let nobody = "--bootstrap 127.0.0.1:1 --timeout 0.2"
        private static let store = "$verb init --broker 1=b1 --client a --client b --out s"

        @Test func `an audit that has compared nothing is no success`() async throws {
            let audit = try await run("audit", "$verb --file /dev/null \(Self.nobody)")
            #expect(audit.exit == .status(69), "\(audit.report)")
        }

        @Test func `a backup that has written nothing leaves no folder of its own`() async throws {
            let script = """
                mkdir old
                for to in old old/year/day; do $verb a --to $to \(Self.nobody) || echo $?; done
                find old
                """
            let left = try await run("backup", script)
            #expect(left.output == "69\n69\nold\n", "\(left.report)")
        }

        @Test func `a backup that a signal ends early leaves no folder of its own`() async throws {
            let script = """
                mkdir old
                $verb a --to old/year/day --bootstrap 127.0.0.1:1 --timeout 60 2> said &
                until [ -s said ]; do sleep 0.1; done
                kill $!; wait $! || echo $?
                find old
                """
            let left = try await run("backup", script)
            #expect(left.output == "143\nold\n", "\(left.report)")
        }

        @Test(arguments: [
            "martlet", "martlet-topic", "brokerd", "martlet-activatord", "martlet-simulate",
        ])
        func `a help that cannot be written is no success`(_ program: String) async throws {
            let help = "'\(try Places.product(program))' --help"
            let full = try await run("topic", "\(help); \(help) > /dev/full")
            #expect(full.output.lowercased().contains("usage"), "\(full.report)")
            #expect(full.exit == .status(1), "\(full.report)")
            #expect(full.errors.contains("cannot write"), "\(full.report)")
        }

        @Test(arguments: [
            "deny 'app ' --read t", "allow ' app' --read t", "explain 'app ' read t",
            "explain user:app read t",
        ])
        func `a user that only looks like another is refused`(_ words: String) async throws {
            let acl = try await run("acl", "$verb \(words) \(Self.nobody)")
            #expect(acl.exit == .status(64), "\(acl.report)")
            #expect(acl.errors.contains("write 'User:"), "\(acl.report)")
        }

        @Test(arguments: ["deny 'User:app ' --read t", "remove 'app ' --all"])
        func `a user with a blank can still be named`(_ words: String) async throws {
            let acl = try await run("acl", "$verb \(words) \(Self.nobody)")
            #expect(acl.exit == .status(69), "\(acl.report)")
        }

        @Test func `a state that no group can have is refused`() async throws {
            let list = try await run("group", "$verb list --state Stabel \(Self.nobody)")
            #expect(list.exit == .status(64) && list.errors.contains("Stable"), "\(list.report)")
        }

        @Test(arguments: ["--records=5", "--rate=5", "--suite"])
        func `a bench that only reads refuses limits of writing`(_ option: String) async throws {
            let bench = try await run("bench", "$verb --mode consume \(option) \(Self.nobody)")
            #expect(bench.exit == .status(64), "\(bench.report)")
            let name = option.prefix { $0 != "=" }
            #expect(bench.errors.contains("\(name) is about writing"), "\(bench.report)")
        }

        @Test func `the check of settings names the file with a wrong network`() async throws {
            let keys = "controller_id: 1\ncontrollers: [1@127.0.0.1:9190]\npeer_allow_list: [ten]\n"
            let line = "cat > c.yaml; '\(try Places.product("controllerd"))' --config c.yaml"
            let checked = try await run("why", "\(line) --check-config", input: keys)
            #expect(checked.errors.contains("c.yaml: peer_allow_list: "), "\(checked.report)")
        }

        @Test(arguments: ["--broker 1=b1:9092", "--controller 1=b1,10.0.0.1:9190"])
        func `a host with a port gets no certificate`(_ place: String) async throws {
            let line = "$verb init --broker 2=fd00::2 --out s; $verb init \(place) --out s"
            let made = try await run("cert", line)
            #expect(made.output.contains("on fd00::2: "), "\(made.report)")
            #expect(made.exit == .status(64), "\(made.report)")
            #expect(made.errors.contains("without a port"), "\(made.report)")
        }

        @Test func `a status that could not look is no success`() async throws {
            let status = "$verb status --etc . --out s \(Self.nobody)"
            #expect(try await run("cert", status).exit == .status(69))
            for line in [
                "echo junk > s/machines/b1/peer.crt; \(status)", "\(status) 127.0.0.1:1",
            ] {
                let found = try await run("cert", "\(Self.store); \(line)")
                #expect(found.exit == .status(1), "\(found.report)")
            }
        }

        @Test(arguments: [
            // Only the keys of the authority were brought back.
            "rm s/authorities/clients/revoked; ! $verb renew --out s",
            // The list was changed by hand.
            "printf '# mine' >> s/authorities/clients/revoked; $verb revoke b --out s; "
                + "grep '^[0-9a-fA-F]*  # b' s/machines/b1/client-revoked",
            // An old copy of the machine's folder is installed.
            "$verb install s/machines/b1 --etc e || true; $verb install old --etc e || true; "
                + "grep '# a' e/tls/client-revoked",
        ])
        func `no revocation is lost`(_ line: String) async throws {
            let revoke = "\(Self.store); cp -r s/machines/b1 old; $verb revoke a --out s"
            let kept = "grep '# a' s/machines/b1/client-revoked"
            let result = try await run("cert", "\(revoke); \(line); \(kept)", input: "")
            #expect(result.isSuccess, "\(result.report)")
        }

        @Test func `an authority is taken out only on purpose`() async throws {
            let script = """
                \(Self.store); $verb revoke a --out s; $verb init --broker 1=b1 --out new
                rm */machines/b1/*.yaml
                put() { $verb install $1/machines/b1 --etc e $2 $3; }
                count() { test $(cat e/tls/*-ca.crt | grep -c 'BEGIN CERT') = $1; }
                put s; put new --keep-authorities --yes; put new --keep-authorities; count 4
                test $(grep -c '# a' e/tls/client-revoked) = 1
                rm e/tls/client-revoked; put new || true; count 4
                put new --yes; count 2
                """
            let result = try await run("cert", script, input: "")
            #expect(result.isSuccess, "\(result.report)")
        }

        @Test func `settings that are edited while install asks are kept`() async throws {
            let script = """
                \(Self.store); mkdir -p e/tls; echo other > e/tls/peer.key
                printf 'broker_id: 1\\ndata_directory: d\\n' > e/brokerd.yaml
                echo 'controllers: ["1@127.0.0.1:9190"]' >> e/brokerd.yaml
                {
                    until test -s asked; do sleep 0.1; done
                    echo 'authorization: on' >> e/brokerd.yaml; echo yes
                } | $verb install s/machines/b1 --etc e 2> asked
                grep peer_tls e/brokerd.yaml; grep 'authorization: on' e/brokerd.yaml
                """
            let result = try await run("cert", script, input: "")
            #expect(result.isSuccess, "\(result.report)")
        }

        @Test func `MARTLET_OUTPUT counts for a verb that asks no cluster`() async throws {
            let names = try await run("metrics", "MARTLET_OUTPUT=json $verb names", input: "")
            #expect(names.output.hasPrefix("["), "\(names.report)")
        }

        @Test(arguments: ["JSON", "yaml"])
        func `a MARTLET_OUTPUT that names no format is refused`(_ value: String) async throws {
            for (verb, words) in [("metrics", "names"), ("topic", "list \(Self.nobody)")] {
                let list = try await run(verb, "MARTLET_OUTPUT=\(value) $verb \(words)")
                #expect(list.exit == .status(64) && list.output.isEmpty, "\(list.report)")
                #expect(list.errors.contains("text or json, not '\(value)'"), "\(list.report)")
            }
            for option in ["--json", "--help"] {
                let names = try await run(
                    "metrics",
                    "MARTLET_OUTPUT=\(value) $verb names \(option)"
                )
                #expect(names.isSuccess, "\(names.report)")
            }
        }

        @Test func `why does not advise --since for a file, which is read whole`() async throws {
            let why = try await run("why", "$verb t/0 --file -", input: "")
            #expect(why.errors.contains("nobody is known"), "\(why.report)")
            #expect(!why.errors.contains("since"), "\(why.report)")
        }

        @Test(arguments: [false, true])
        func `why names a hanging transaction in JSON, too`(knowsLeader: Bool) async throws {
            let partition = """
                SYSLOG_IDENTIFIER=brokerd
                MARTLET_BROKER=2
                MARTLET_GROUP=1001
                MARTLET_TOPIC=t
                MARTLET_PARTITION=0
                """
            let elected = """
                __REALTIME_TIMESTAMP=1781000000000000
                \(partition)
                MESSAGE_ID=442c587f6ec24498ac7973768f840ea5
                MARTLET_TERM=1
                MESSAGE=leads
                """
            let hanging = """
                __REALTIME_TIMESTAMP=1781000009000000
                \(partition)
                MESSAGE_ID=cbcc754fb3824d789f7da9eed4ff7626
                MESSAGE=transaction x is open
                """
            let journal = (knowsLeader ? "\(elected)\n\n" : "") + "\(hanging)\n\n"
            let why = try await run("why", "$verb t/0 --file - --json", input: journal)
            #expect(why.isSuccess && why.output.hasPrefix("["), "\(why.report)")
            for part in ["\"hanging_transaction\"", "transaction x is open", "1781000009000"] {
                #expect(why.output.contains(part), "\(why.report)")
            }
            #expect(why.output.contains("\"to\" : 2") == knowsLeader, "\(why.report)")
        }

        @Test func `what a client has chosen does not steer the terminal of why`() async throws {
            let journal = """
                __REALTIME_TIMESTAMP=1781000000000000
                SYSLOG_IDENTIFIER=brokerd
                MESSAGE_ID=cbcc754fb3824d789f7da9eed4ff7626
                MARTLET_TOPIC=t
                MARTLET_PARTITION=0
                MESSAGE=transaction x\u{1b}[2J is open

                """
            let why = try await run("why", "$verb t/0 --file -", input: journal)
            #expect(
                why.output.contains(" is open") && !why.output.contains("\u{1b}"),
                "\(why.report)"
            )
        }
    }
}
