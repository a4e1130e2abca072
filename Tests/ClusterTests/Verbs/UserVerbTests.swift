import ClusterHarness
import Testing

extension ClusterTests {
    /// Users and rights as people make them; what they are good for, the tests of security show.
    @Suite("martlet user and martlet acl")
    struct UserVerbTests {
        private static var oneBroker: ClusterShape {
            var shape = ClusterShape()
            shape.brokers = 1
            return shape
        }

        /// Runs a verb, again as long as the cluster does not know that all daemons can do this.
        private static func run(
            _ cluster: TestCluster,
            _ verb: String,
            _ arguments: String...,
            input: String = ""
        ) async throws -> CommandResult {
            for _ in 0..<100 {
                let answer = try await runCommand(
                    Places.product("martlet-\(verb)"),
                    arguments + ["--bootstrap", cluster.bootstrap],
                    input: input,
                    in: cluster.directory
                )
                guard answer.errors.contains("Martlet 0.8.0") else { return answer }
                try await Task.sleep(for: .milliseconds(200))
            }
            throw HarnessError("the cluster does not use level 8")
        }

        @Test func `advised commands quote the name of a user`() async throws {
            try await TestCluster.run("user-advice", Self.oneBroker) { cluster in
                let name = "a;b"
                _ = try await Self.run(cluster, "user", "create", name, input: "secret\n")
                let twice = try await Self.run(cluster, "user", "create", name, input: "other\n")
                #expect(twice.errors.contains(" 'a;b'` changes"), "\(twice.report)")
                let none = try await Self.run(cluster, "acl", "remove", name, "--read", "t")
                #expect(none.errors.contains(" 'a;b'` shows"), "\(none.report)")
                _ = try await Self.run(cluster, "acl", "allow", name, "--read", "t")
                let deleted = try await Self.run(cluster, "user", "delete", name)
                #expect(deleted.errors.contains("--all 'a;b'\n"), "\(deleted.report)")
            }
        }

        @Test func `a password that is not UTF-8 is refused`() async throws {
            try await TestCluster.run("user-bytes", Self.oneBroker) { cluster in
                _ = try await Self.run(cluster, "user", "create", "app", input: "secret\n")
                let write = #"printf '\320\301\322\n' > password"#
                _ = try await runCommand("sh", ["-c", write], input: nil, in: cluster.directory)
                let refused = try await cluster.attempt("user", "passwd app < password")
                #expect(refused.exit == .status(64), "\(refused.report)")
                #expect(refused.errors.contains("not UTF-8"), "\(refused.report)")
            }
        }

        @Test func `users are made, listed, changed and deleted`() async throws {
            try await TestCluster.run("user-verb", Self.oneBroker) { cluster in
                let created = try await Self.run(
                    cluster,
                    "user",
                    "create",
                    "app",
                    input: "secret\n"
                )
                #expect(created.output == "created user 'app'\n", "\(created.report)")
                let twice = try await Self.run(cluster, "user", "create", "app", input: "other\n")
                #expect(twice.exit == .status(1), "\(twice.report)")
                #expect(twice.errors.contains("passwd \(cluster.choice) app"), "\(twice.report)")
                let empty = try await Self.run(cluster, "user", "create", "b", input: "\n")
                #expect(empty.exit == .status(64), "\(empty.report)")
                let other = try await Self.run(cluster, "user", "passwd", "app", input: "other\n")
                #expect(other.isSuccess && other.errors.isEmpty, "\(other.report)")
                let half = try await Self.run(
                    cluster,
                    "user",
                    "passwd",
                    "app",
                    "--mechanism=SCRAM-SHA-512",
                    input: "third\n"
                )
                #expect(half.errors.contains("still works with SCRAM-SHA-256"), "\(half.report)")
                let list = try await Self.run(cluster, "user", "list", "--long")
                #expect(list.output.contains("SCRAM-SHA-256, SCRAM-SHA-512"), "\(list.report)")
                let absent = try await Self.run(cluster, "user", "delete", "app", "nobody")
                #expect(absent.errors.contains("nothing was changed"), "\(absent.report)")
                #expect(absent.errors.contains("no user 'nobody'"), "\(absent.report)")
                let id = try await Self.run(
                    cluster,
                    "acl",
                    "allow",
                    "app",
                    "--transactional-id",
                    "t"
                )
                #expect(id.output.hasPrefix("app may write transactional-id:t\n"), "\(id.report)")
                let deleted = try await Self.run(cluster, "user", "delete", "app")
                #expect(deleted.output == "deleted user 'app'\n", "\(deleted.report)")
                #expect(try await Self.run(cluster, "user", "list").output == "")
            }
        }

        @Test func `what is done while a password is typed is not undone`() async throws {
            try await TestCluster.run("user-prompt", Self.oneBroker) { cluster in
                // No pipe holds so much, so the second command begins while the first one reads.
                let script = """
                    { head -c 2000000 /dev/zero | tr '\\0' x
                      echo secret | "$0" "$2" app --bootstrap "$3" >&2
                      echo; } | "$0" "$1" app --bootstrap "$3"
                    """
                func overtake(_ slow: String, by quick: String) async throws -> CommandResult {
                    let tool = try Places.product("martlet-user")
                    let words = [tool, slow, quick, cluster.bootstrap]
                    return try await runCommand(
                        "sh",
                        ["-c", script] + words,
                        in: cluster.directory
                    )
                }
                let first = try await Self.run(cluster, "user", "create", "b", input: "secret\n")
                try #require(first.isSuccess, "\(first.report)")
                let twice = try await overtake("create", by: "create")
                #expect(twice.exit == .status(1), "\(twice.report)")
                #expect(twice.errors.contains("a user 'app' already"), "\(twice.report)")
                let gone = try await overtake("passwd", by: "delete")
                #expect(gone.exit == .status(1), "\(gone.report)")
                #expect(gone.errors.contains("no user 'app'"), "\(gone.report)")
                #expect(try await Self.run(cluster, "user", "list").output == "b\n")
            }
        }

        @Test func `of many who make a user at the same time one succeeds`() async throws {
            try await TestCluster.run("user-race", Self.oneBroker) { cluster in
                let first = try await Self.run(cluster, "user", "create", "b", input: "secret\n")
                try #require(first.isSuccess, "\(first.report)")
                let script = """
                    for n in 1 2 3 4 5 6; do echo secret | "$0" create app --bootstrap "$1" & done
                    wait
                    """
                let words = [try Places.product("martlet-user"), cluster.bootstrap]
                let all = try await runCommand("sh", ["-c", script] + words, in: cluster.directory)
                #expect(all.output == "created user 'app'\n", "\(all.report)")
                #expect(all.errors.contains("a user 'app' already"), "\(all.report)")
            }
        }

        @Test func `a dump hides the secrets of users, and changes no record of a client`()
            async throws
        {
            try await TestCluster.run("dump-secrets", Self.oneBroker) { cluster in
                func dump(_ directory: String) async throws -> String {
                    try await runCommand(
                        Places.product("martlet-log"),
                        ["dump", directory, "--values"],
                        in: cluster.directory
                    ).output
                }
                // With this letter in it, the whole record is printed in hexadecimal.
                let name = "a\u{200b}b"
                let made = try await Self.run(cluster, "user", "create", name, input: "word\n")
                try #require(made.isSuccess, "\(made.report)")
                try await cluster.succeed("topic", "create orders")
                _ = try await Self.run(cluster, "produce", "orders", input: "my_secret:1f\n")
                let records = try await dump(cluster.broker(1).dataDirectory)
                #expect(records.contains("\"my_secret:1f\""))
                let changes = try await dump(cluster.controllers[0].dataDirectory)
                // "(secret)" and "secret:"
                #expect(changes.contains("2873656372657429"))
                #expect(!changes.contains("7365637265743a"))
            }
        }

        @Test func `who may only create topics is told that they are created`() async throws {
            try await TestCluster.run("create-only", Self.oneBroker) { cluster in
                let rule = try await Self.run(cluster, "acl", "allow", "ANONYMOUS", "--create", "*")
                try #require(rule.isSuccess, "\(rule.report)")
                try await Self.checkRights(in: cluster)
                let said = try await cluster.succeed("topic", "create a b")
                #expect(said.contains("created topic 'a'") && said.contains("created topic 'b'"))
            }
        }

        @Test func `who may only change settings is told that they are changed`() async throws {
            try await TestCluster.run("alter-only", Self.oneBroker) { cluster in
                try await cluster.succeed("topic", "create a b")
                let rule = "allow ANONYMOUS --operation alter-configs --on a b"
                try await cluster.succeed("acl", rule)
                try await Self.checkRights(in: cluster)
                let change = "alter a b --config min.insync.replicas=1"
                let said = try await cluster.succeed("topic", change)
                #expect(said == "topic 'a' is changed\ntopic 'b' is changed\n")
            }
        }

        @Test func `who sees all groups gets those that it may describe`() async throws {
            try await TestCluster.run("some-groups", Self.oneBroker) { cluster in
                try await cluster.succeed("topic", "create a")
                for group in ["other", "own"] {
                    try await cluster.succeed("group", "reset \(group) a --to earliest --yes")
                }
                let rule = "allow ANONYMOUS --operation describe --on cluster '*' group:own"
                try await cluster.succeed("acl", rule)
                try await Self.checkRights(in: cluster)
                try await eventually("one group is shown, and the other is counted") {
                    let said = try await cluster.attempt("group", "describe")
                    return said.isSuccess && said.output.hasPrefix("group        own\n")
                        && said.errors.contains("left out: 1 group that")
                }
            }
        }

        /// Restarts the only broker, so that rules count for ANONYMOUS.
        private static func checkRights(in cluster: TestCluster) async throws {
            let broker = cluster.broker(1)
            #expect(try await broker.stop() == .status(0))
            try broker.addSetting("authorization: true\nsuper_users: [\"User:admin\"]")
            try broker.start()
            try await broker.waitUntilReady()
        }

        @Test func `a rule is removed however its address is written`() async throws {
            try await TestCluster.run("acl-hosts", Self.oneBroker) { cluster in
                for host in ["::1", "0:0:0:0:0:0:0:1", "::ffff:10.0.0.1", "10.0.0.2"] {
                    let made = try await Self.run(
                        cluster,
                        "acl",
                        "allow",
                        "app",
                        "--read=t",
                        "--host=\(host)"
                    )
                    try #require(made.isSuccess, "\(made.report)")
                }
                let both = try await cluster.succeed("acl", "remove app --read t --host ::1")
                #expect(both.split(separator: "\n").count == 2, "\(both)")
                let mapped = try await cluster.succeed("acl", "remove app --read t --host 10.0.0.1")
                #expect(mapped == "removed: app may read t from ::ffff:10.0.0.1\n")
                let none = try await cluster.attempt("acl", "remove app --read t --host 10.0.0.1")
                #expect(none.errors.contains("no such rule: read t"), "\(none.report)")
                let rest = try await cluster.succeed("acl", "remove app --all")
                #expect(rest == "removed: app may read t from 10.0.0.2\n")
            }
        }

        @Test func `rules are made, explained and removed`() async throws {
            try await TestCluster.run("acl-verb", Self.oneBroker) { cluster in
                let allowed = try await Self.run(
                    cluster,
                    "acl",
                    "allow",
                    "app",
                    "--write",
                    "orders",
                    "--read",
                    "events-*",
                    "--group",
                    "billing"
                )
                #expect(
                    allowed.output == """
                        app may read events-*
                        app may read group:billing
                        app may write orders

                        """,
                    "\(allowed.report)"
                )
                let denied = try await Self.run(cluster, "acl", "deny", "*", "--read", "events-2")
                #expect(denied.output == "everybody may not read events-2\n", "\(denied.report)")
                let questions = [
                    ("write orders", "yes: app may write orders"),
                    ("describe orders", "yes: app may write orders"),
                    ("read orders", "no: no rule lets app read orders"),
                    ("read events-1", "yes: app may read events-*"),
                    ("read events-2", "no: everybody may not read events-2"),
                ]
                for (question, answer) in questions {
                    let words = question.split(separator: " ").map(String.init)
                    let given = try await Self.run(
                        cluster,
                        "acl",
                        "explain",
                        "app",
                        words[0],
                        words[1]
                    )
                    #expect(given.output == answer + "\n", "\(given.report)")
                    #expect(given.isSuccess == answer.hasPrefix("yes"))
                }
                let list = try await Self.run(cluster, "acl", "list", "app", "--on", "orders")
                #expect(list.output.split(separator: "\n").count == 2, "\(list.report)")
                try await cluster.succeed("acl", "allow other --read a b")
                try await cluster.succeed("acl", "allow maker --operation create --on cluster")
                try await cluster.succeed("acl", "deny maker --create orders")
                let maker = try await cluster.succeed("acl", "explain maker create orders")
                #expect(maker == "yes: maker may create cluster\n")
                try await cluster.succeed("acl", "allow wide --write 'pay*' payments-eu pa")
                let wide = try await cluster.succeed("acl", "list wide --on 'payments-*'")
                #expect(wide.contains("pay*") && wide.contains("payments-eu"), "\(wide)")
                #expect(!wide.contains(" pa "), "\(wide)")
                let every = try await cluster.succeed("acl", "list wide --on '*'")
                #expect(every.contains("pay*") && every.contains(" pa "), "\(every)")
                let typo = try await cluster.attempt("acl", "remove other --read a bb")
                #expect(!typo.isSuccess && typo.errors.contains("read bb"), "\(typo.report)")
                let removed = try await Self.run(cluster, "acl", "remove", "app", "--all")
                #expect(removed.output.split(separator: "\n").count == 3, "\(removed.report)")
                let again = try await Self.run(cluster, "acl", "remove", "app", "--all")
                #expect(again.exit == .status(1), "\(again.report)")
            }
        }

        @Test func `a denial that would hold for nothing is refused`() async throws {
            try await TestCluster.run("acl-nothing", Self.oneBroker) { cluster in
                let many = try await Self.run(cluster, "acl", "deny", "a*", "--read", "orders")
                #expect(many.exit == .status(64), "\(many.report)")
                for user in ["user:app", "USER:app", "Group:staff", "User:"] {
                    let wrong = try await cluster.attempt("acl", "deny \(user) --read orders")
                    #expect(wrong.exit == .status(64), "\(wrong.report)")
                }
                // Names may have colons, and a rule that was made by mistake can be taken back.
                try await cluster.succeed("acl", "deny system:app --read orders")
                try await cluster.succeed("acl", "deny User:user:app --read orders")
                try await cluster.succeed("acl", "remove user:app --all")
                for name in ["a,b", "'*-secret'", "'**'"] {
                    let words = "deny app --operation read --on \(name)"
                    let wrong = try await cluster.attempt("acl", words)
                    #expect(wrong.exit == .status(64), "\(wrong.report)")
                }
            }
        }

        @Test func `a name that is probably mistyped does not pass in silence`() async throws {
            try await TestCluster.run("odd-names", Self.oneBroker) { cluster in
                _ = try await Self.run(cluster, "acl", "allow", "app", "--read", "orders")
                for words in ["--group a,b", "--transactional-id '*-test'"] {
                    let odd = try await cluster.attempt("acl", "deny app \(words)")
                    #expect(odd.isSuccess && odd.errors.contains("warning"), "\(odd.report)")
                }
                let usual = try await cluster.attempt("acl", "deny app --group a 'b-*' '*'")
                #expect(usual.isSuccess && !usual.errors.contains("warning"), "\(usual.report)")
                let limit = "--limit=producer_byte_rate=1"
                let quota = try await Self.run(cluster, "cluster", "quota", "--user", "app ", limit)
                #expect(quota.errors.contains("with a blank"), "\(quota.report)")
                let user = try await cluster.attempt("user", "create user:app")
                #expect(user.errors.contains("leave out 'user:'"), "\(user.report)")
            }
        }

        @Test func `a signal at the question for a password ends the verb`() async throws {
            try await TestCluster.run("user-question", Self.oneBroker) { cluster in
                let typed = try await cluster.script(
                    script("type_password.py"),
                    [Places.product("martlet-user"), cluster.bootstrap]
                )
                #expect(typed.isSuccess, "\(typed.report)")
            }
        }

        @Test func `produce names the right that its user lacks`() async throws {
            try await TestCluster.run("produce-right", Self.oneBroker) { cluster in
                try await cluster.succeed("topic", "create a --partitions 1")
                _ = try await Self.run(cluster, "acl", "allow", "ANONYMOUS", "--read", "a")
                let broker = cluster.broker(1)
                #expect(try await broker.stop() == .status(0))
                try broker.addSetting("authorization: true\nsuper_users: [\"User:admin\"]")
                try broker.start()
                try await broker.waitUntilReady()
                let refused = try await cluster.attempt("produce", "a", input: "x\n")
                #expect(refused.exit == .status(1), "\(refused.report)")
                #expect(refused.errors.contains("the right to write"), "\(refused.report)")
            }
        }
    }
}
