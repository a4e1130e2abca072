import ClusterHarness
import Glibc
import KafkaClient
import Model
import Testing

extension ClusterTests {
    @Suite("Machines that are lost for ever, and daemons that are not who they say")
    struct RecoveryTests {
        @Test func `the only controller is lost, and a new one goes on with everything`()
            async throws
        {
            try await TestCluster.run("refound") { cluster in
                try await cluster.create("orders", partitions: 3)
                let load = try await Load(on: cluster, topic: "orders", partitions: 3, writers: 2)
                let controller = cluster.controllers[0]
                let command =
                    ["recover-controllers", "--config", controller.settingsFile]
                    + cluster.brokers.map(\.dataDirectory)
                let early = try await cluster.run("martlet-cluster", command + ["--yes"])
                #expect(early.errors.contains("controller 1 seems to run"), "\(early.report)")
                controller.send(SIGKILL)
                _ = try await controller.untilEnded()
                Places.remove(controller.dataDirectory)
                let few = try await cluster.run("martlet-cluster", command.dropLast() + ["--yes"])
                try #require(few.errors.contains("--without-broker"), "\(few.report)")
                let unsure = try await cluster.run("martlet-cluster", command)
                #expect(unsure.exit == .status(1), "nobody has said yes: \(unsure.report)")
                let recovered = try await cluster.run("martlet-cluster", command + ["--yes"])
                try #require(recovered.isSuccess, "\(recovered.report)")
                print(recovered.output, terminator: "")
                #expect(recovered.output.contains("chown -R martlet: "))
                let again = try await cluster.run("martlet-cluster", command + ["--yes"])
                #expect(again.exit == .status(1), "it is not empty any more")
                try controller.start()
                try await controller.waitUntilReady()
                try await cluster.untilControllers([1])
                try await cluster.create("later", partitions: 3)
                _ = try await load.untilWritten(after: monotonicMilliseconds())
                print(try await load.endAndCheck(), terminator: "")
                try await cluster.requireEqualReplicas(of: "orders", partitions: 3)
            }
        }

        @Test func `two of three copies are lost, and the last one goes on`() async throws {
            var shape = ClusterShape()
            shape.brokers = 5
            try await TestCluster.run("last", shape) { cluster in
                try await cluster.create("orders", partitions: 1)
                let load = try await Load(on: cluster, topic: "orders", partitions: 1, writers: 1)
                let before = load.acknowledged
                try await eventually("load") { load.acknowledged > before + 500 }
                let partition = try #require(try await cluster.partitionsInSync("orders").first)
                let homes = partition.replicas.map(\.id)
                // The leader has all that was acknowledged; another one might lack some.
                let last = partition.leader
                for id in homes where id != last {
                    cluster.broker(id).send(SIGKILL)
                    Places.remove(cluster.broker(id).dataDirectory)
                }
                try await eventually("the cluster misses two brokers") {
                    try await cluster.metadata().brokers.count == 3
                }
                let target = (1...5).filter { !homes.contains($0) } + [last]
                for order in [
                    ["--to", target.map(String.init).joined(separator: ",")], ["--cancel"],
                ] {
                    // Without a leader nothing moves, and nobody waits for it for ever.
                    let moved = try await cluster.run(
                        "martlet-cluster",
                        ["reassign", "orders/0", "--bootstrap", cluster.bootstrap] + order
                    )
                    #expect(moved.exit == .status(1), "\(moved.report)")
                    #expect(moved.errors.contains("orders-0 has no leader"), "\(moved.report)")
                }
                try await Self.commit(1 << 40, of: "orders", toGroup: "ahead", cluster)
                try await Self.untilGroupsAnswer(cluster)
                let recovered = try await cluster.run(
                    "martlet-topic",
                    ["recover", "orders/0", "--yes", "--bootstrap", cluster.bootstrap]
                )
                try #require(recovered.isSuccess, "\(recovered.report)")
                print(recovered.output, terminator: "")
                #expect(recovered.output.contains("(does not answer)"))
                #expect(recovered.output.contains("group 'ahead' is at offset \(1 << 40)"))
                _ = try await load.untilWritten(after: monotonicMilliseconds())
                try await Self.requireSetBack(by: recovered.output, cluster)
                let undo = try await cluster.attempt("cluster", "reassign orders/0 --cancel")
                #expect(undo.errors.contains("has nothing to go back to"), "\(undo.report)")
                let back = try #require(homes.first { $0 != last })
                try await Self.requireNoVote(of: back, besides: last, cluster)
                let living = [last] + (1...5).filter { !homes.contains($0) }
                print(try await cluster.reassign("orders/0", to: living), terminator: "")
                _ = try await load.untilWritten(after: monotonicMilliseconds())
                print(try await load.endAndCheck(), terminator: "")
            }
        }

        @Test func `one command recovers more partitions than it takes at a time`() async throws {
            try await TestCluster.run("several") { cluster in
                try await cluster.create("orders", partitions: 9)
                for id in [2, 3] { cluster.broker(id).send(SIGKILL) }
                try await eventually("the cluster misses two brokers") {
                    try await cluster.metadata().brokers.count == 1
                }
                _ = try await cluster.untilStatus("9 without leader")
                let output = try await cluster.succeed("topic", "recover orders --yes")
                for number in 0..<9 {
                    #expect(output.contains("orders-\(number) goes on with broker 1"), "\(output)")
                }
            }
        }

        @Test func `a recovery ends with 1 while groups cannot be asked`() async throws {
            var shape = ClusterShape()
            shape.brokerSettings["offsets_topic_partitions"] = "1"
            try await TestCluster.run("unasked", shape) { cluster in
                try await cluster.create("orders", partitions: 1)
                try await cluster.succeed("produce", "orders", input: "x\n")
                try await Self.commit(20, of: "orders", toGroup: "ahead", cluster)
                _ = try await cluster.partitionsInSync("orders")
                // Only the leader is sure to have that offset.
                let offsets = try await cluster.partitionsInSync("__consumer_offsets")
                let last = try #require(offsets.first).leader
                for id in 1...3 where id != last { cluster.broker(id).send(SIGKILL) }
                try await eventually("the cluster misses two brokers") {
                    try await cluster.metadata().brokers.count == 1
                }
                _ = try await cluster.untilStatus("2 without leader")
                for _ in 0..<2 {
                    let run = try await cluster.attempt("topic", "recover orders --yes")
                    #expect(run.exit == .status(1), "\(run.report)")
                    #expect(run.errors.contains("not all groups are set back"), "\(run.report)")
                }
                try await cluster.succeed("topic", "recover __consumer_offsets --yes")
                try await Self.untilGroupsAnswer(cluster)
                let output = try await cluster.succeed("topic", "recover orders --yes")
                #expect(output.contains("group 'ahead' is set back"), "\(output)")
            }
        }

        private static func untilGroupsAnswer(_ cluster: TestCluster) async throws {
            try await eventually("all groups can be asked") {
                let client = makeClient(cluster)
                let found = try? await client.groupsAndGap()
                await client.close()
                return found?.mayLackSome == false
            }
        }

        /// One lost broker comes back empty; its copy gets no vote while the other one is away.
        private static func requireNoVote(
            of back: Int,
            besides last: Int,
            _ cluster: TestCluster
        ) async throws {
            try cluster.broker(back).start()
            try await cluster.broker(back).waitUntilReady()
            try await eventually("broker \(last) is needed") {
                try await cluster.attempt("cluster", "can-stop \(last)").exit == .status(1)
            }
            try await eventually("no quorum needs broker \(back)") {
                let answer = try await cluster.attempt("cluster", "can-stop \(back)")
                return answer.output.hasPrefix("yes: no partition")
            }
        }

        /// The doctor has nothing against a group that was set back, and sends another one there.
        private static func requireSetBack(by output: String, _ cluster: TestCluster) async throws {
            let words = "group 'ahead' is set back to offset "
            let line = try #require(output.split(separator: "\n").first { $0.hasPrefix(words) })
            let end = line.dropFirst(words.count).prefix { $0.isNumber }
            try await commit(1 << 40, of: "orders", toGroup: "too late", cluster)
            let doctor = try await cluster.attempt("cluster", "doctor")
            let command = "martlet group reset \(cluster.choice) 'too late' orders/0 --to \(end)\n"
            #expect(doctor.output.contains(command), "\(doctor.report)")
            #expect(!doctor.output.contains("'ahead'"), "\(doctor.report)")
            try await commit(
                1 << 40,
                of: "orders",
                toGroup: RetriedLetters.group,
                note: "0",
                cluster
            )
            let again = try await cluster.succeed("topic", "recover orders --yes")
            #expect(again.contains("'too late' is set back to offset \(end) "), "\(again)")
            // The note says from where half messages still wait.
            let client = makeClient(cluster)
            let retried = try await client.offsets(ofGroup: RetriedLetters.group)
            await client.close()
            #expect(retried.values.map { "\($0.offset) \($0.note)" } == ["\(end) 0"])
        }

        private static func commit(
            _ offset: Int64,
            of topic: String,
            toGroup group: String,
            note: String = "",
            _ cluster: TestCluster
        ) async throws {
            let client = makeClient(cluster)
            let offsets = [PartitionName(topic, 0): GroupOffset(offset: offset, note: note)]
            #expect(try await client.commit(offsets, toGroup: group).isEmpty)
            await client.close()
        }

        private static func makeClient(_ cluster: TestCluster) -> ClusterClient {
            let addresses = cluster.bootstrap.split(separator: ",").map { Address(String($0)) }
            return ClusterClient(bootstrap: addresses.compactMap(\.self))
        }

        @Test func `a second broker with a number ends with 78, and a command lets it in`()
            async throws
        {
            try await TestCluster.run("impostor") { cluster in
                try await cluster.create("orders", partitions: 3)
                let impostor = try cluster.makeImpostor(of: 2)
                try impostor.start()
                #expect(try await impostor.untilEnded() == .status(78), "\(impostor.logTail)")
                #expect(!readFile(impostor.logFile).contains("is ready"))
                // Not when the real one is away, either.
                cluster.broker(2).send(SIGKILL)
                try await eventually("broker 2 is offline") {
                    try await cluster.metadata().brokers.count == 2
                }
                try impostor.start()
                #expect(try await impostor.untilEnded() == .status(78), "\(impostor.logTail)")
                try await impostor.untilLogged("martlet cluster replace-broker 2")
                let released = try await cluster.run(
                    "martlet-cluster",
                    ["replace-broker", "2", "--no-wait", "--bootstrap", cluster.bootstrap]
                )
                try #require(released.isSuccess, "\(released.report)")
                let said = "\(cluster.directory)/replace-broker.out"
                let waiting = try ChildProcess(
                    Places.product("martlet-cluster"),
                    ["replace-broker", "2", "--bootstrap", cluster.bootstrap],
                    environment: commandEnvironment(),
                    output: said,
                    errors: "/dev/null"
                )
                defer { waiting.end() }
                try await eventually("the command names the next step while it waits") {
                    readFile(said).contains("may be started elsewhere now")
                }
                try impostor.start()
                try await impostor.waitUntilReady()
                _ = try await cluster.partitionsInSync("orders")
                impostor.send(SIGKILL)
            }
        }
    }
}

extension TestCluster {
    fileprivate func run(_ tool: String, _ arguments: [String]) async throws -> CommandResult {
        try await runCommand(Places.product(tool), arguments, in: directory)
    }
}
