import ClusterHarness
import Glibc
import Testing

/// How often something is killed; `MARTLET_TRANSACTION_CYCLES` changes it.
private let cycles = Places.count(
    "MARTLET_TRANSACTION_CYCLES",
    default: Places.setting("MARTLET_ALL") == "1" ? 200 : 5
)
private let folder = "/" + #filePath.split(separator: "/").dropLast().joined(separator: "/")

/// A client library whose workers take inputs from one topic to another in transactions.
enum TransformingLibrary: String, CaseIterable, CustomTestStringConvertible, Sendable {
    case confluent
    case aiokafka
    case java

    var testDescription: String { rawValue }

    /// The workers' names; aiokafka has one for each partition.
    fileprivate var workers: [String] { self == .aiokafka ? ["0", "1", "2"] : ["one", "two"] }

    fileprivate func start(_ worker: String, on cluster: TestCluster) throws -> ChildProcess {
        let log = "\(cluster.directory)/\(worker).log"
        let arguments = [cluster.bootstrap, "in", "out", worker, log]
        let command =
            self == .java
            ? [
                "-cp", "\(folder)/../../.build/clients/java/*",
                "\(folder)/java/ExactlyOnceWorker.java",
            ]
            : ["\(folder)/scripts/exactly_once.py", rawValue]
        return try ChildProcess(
            self == .java ? "java" : Places.python,
            command + arguments,
            environment: commandEnvironment(),
            output: "\(cluster.directory)/\(worker).out",
            errors: "\(cluster.directory)/\(worker).out"
        )
    }
}

/// Workers of which each has a successor as soon as it has ended, for whatever reason.
private final class Workers {
    private let cluster: TestCluster
    private let library: TransformingLibrary
    private var processes: [String: ChildProcess] = [:]
    /// Former ones that do not know yet that another one has taken their place.
    private var zombies: [ChildProcess] = []

    init(_ library: TransformingLibrary, on cluster: TestCluster) throws {
        (self.library, self.cluster) = (library, cluster)
        try tend()
    }

    /// Starts whoever does not run.
    func tend() throws {
        for name in library.workers where processes[name]?.poll() != nil || processes[name] == nil {
            processes[name] = try library.start(name, on: cluster)
        }
    }

    private func lastCommit(of worker: String) -> Int64 {
        let lines = readFile("\(cluster.directory)/\(worker).log").split(separator: "\n")
        let last = lines.last { $0.hasPrefix("C ") }
        return last?.split(separator: " ").dropFirst().first.flatMap { Int64($0) } ?? 0
    }

    /// Waits until every worker has committed something that it did after a time.
    func untilCommitted(after time: Int64) async throws {
        do {
            try await eventually("every worker commits again", within: .seconds(120)) {
                try tend()
                return library.workers.allSatisfy { lastCommit(of: $0) > time }
            }
        } catch {
            let said = library.workers.map {
                readFile("\(cluster.directory)/\($0).out").suffix(2_000)
            }
            throw HarnessError("\(error)\n\(said.joined(separator: "\n"))")
        }
    }

    func kill(_ number: Int) {
        processes[library.workers[number % library.workers.count]]?.send(SIGKILL)
    }

    /// Lets a worker stand still until another one has taken its place, and go on then.
    func replace(_ number: Int) async throws {
        let name = library.workers[number % library.workers.count]
        guard let old = processes[name] else { return }
        old.send(SIGSTOP)
        processes[name] = nil
        zombies.append(old)
        try await untilCommitted(after: monotonicMilliseconds())
        old.send(SIGCONT)
    }

    /// Ends all; who is in a transaction may leave it open.
    func end() {
        for process in zombies + processes.values { process.end() }
    }
}

extension TestCluster {
    /// Kills the broker that leads a partition, and starts it again after `meanwhile`.
    func killLeader(
        of topic: String,
        _ number: Int,
        meanwhile: () async throws -> Void
    ) async throws {
        let partitions = try await partitionsInSync(topic)
        let victim = broker(partitions[number % partitions.count].leader)
        victim.send(SIGKILL)
        try await meanwhile()
        try victim.start()
        try await victim.waitUntilReady()
    }

    /// Creates topics of three partitions with three copies.
    fileprivate func createTopics(_ names: String...) async throws {
        for name in names {
            let code = """
                import sys
                sys.path.insert(0, sys.argv[1])
                from with_confluent import create
                create(sys.argv[2], sys.argv[3], 3)
                """
            let result = try await runCommand(
                Places.python,
                ["-c", code, "\(folder)/scripts", bootstrap, name],
                in: directory
            )
            try #require(result.isSuccess, "\(result.report)")
        }
    }
}

@Suite(
    "Transactions while everything dies",
    .serialized,
    .enabled(if: Places.isSlowWanted, "needs MARTLET_SLOW=1")
)
struct ExactlyOnceTests {
    private static func transform(_ library: TransformingLibrary) async throws {
        try await TestCluster.run("once-\(library)") { cluster in
            try await cluster.createTopics("in", "out")
            let feeder = try ChildProcess(
                Places.python,
                [
                    "\(folder)/scripts/exactly_once.py", "feed", cluster.bootstrap, "in",
                    "\(cluster.directory)/feed.log",
                ],
                environment: commandEnvironment(),
                output: "\(cluster.directory)/feed.out",
                errors: "\(cluster.directory)/feed.out"
            )
            let workers = try Workers(library, on: cluster)
            defer { workers.end() }
            try await workers.untilCommitted(after: 0)
            for cycle in 0..<cycles {
                // Only what is committed after the death shows that the workers go on.
                let commits = { try await workers.untilCommitted(after: monotonicMilliseconds()) }
                let number = cycle / 5
                switch cycle % 5 {
                case 0: try await cluster.killLeader(of: "out", number, meanwhile: commits)
                case 1:
                    workers.kill(number)
                    try await commits()
                case 2:
                    let topic = "__transaction_state"
                    try await cluster.killLeader(of: topic, number, meanwhile: commits)
                case 3: try await workers.replace(number)
                default:
                    let topic = "__consumer_offsets"
                    try await cluster.killLeader(of: topic, number, meanwhile: commits)
                }
            }
            feeder.send(SIGTERM)
            let exit = try await feeder.waitForExit(within: .seconds(130))
            try #require(exit == .status(0), "\(readFile("\(cluster.directory)/feed.out"))")
            let verdict = "\(cluster.directory)/verdict.out"
            let judge = try ChildProcess(
                Places.python,
                ["\(folder)/scripts/exactly_once.py", "judge", cluster.bootstrap, "in", "out"],
                environment: commandEnvironment(),
                output: verdict,
                errors: verdict
            )
            // What was fed last must come out, too.
            let end = try await eventually("a verdict", within: .seconds(300)) {
                try workers.tend()
                return judge.poll()
            }
            try #require(end == .status(0), "\(readFile(verdict))")
            print("\(library): \(cycles) cycles, \(readFile(verdict))", terminator: "")
        }
    }

    @Test(arguments: [TransformingLibrary.confluent, .aiokafka])
    func `each input comes out once`(library: TransformingLibrary) async throws {
        try await Self.transform(library)
    }

    @Test(.enabled(if: areOtherClientsWanted, "needs MARTLET_ALL=1"))
    func `each input comes out once with the official Java client`() async throws {
        try await Self.transform(.java)
    }

    @Test func `transactions append to lists, and nobody sees what cannot be`() async throws {
        try await TestCluster.run("appends") { cluster in
            try await cluster.createTopics("lists")
            let script = "\(folder)/scripts/append_lists.py"
            let logs = (1...3).map { "\(cluster.directory)/appender\($0).log" }
            let appenders = try logs.enumerated().map { number, log in
                try ChildProcess(
                    Places.python,
                    [script, "work", cluster.bootstrap, "lists", "appender\(number)", log],
                    environment: commandEnvironment(),
                    output: "\(log).out",
                    errors: "\(log).out"
                )
            }
            func untilAppended() async throws {
                let before = logs.map { readFile($0).utf8.count }
                try await eventually("every appender goes on", within: .seconds(90)) {
                    for (appender, log) in zip(appenders, logs) {
                        guard appender.poll() != nil else { continue }
                        throw HarnessError("an appender ended: \(readFile("\(log).out"))")
                    }
                    return zip(logs, before).allSatisfy { readFile($0).utf8.count > $1 + 2_000 }
                }
            }
            try await untilAppended()
            for cycle in 0..<min(cycles, 30) {
                let topic = ["lists", "__transaction_state"][cycle % 2]
                try await cluster.killLeader(of: topic, cycle / 2, meanwhile: untilAppended)
            }
            for appender in appenders { appender.send(SIGTERM) }
            for (appender, log) in zip(appenders, logs) {
                let exit = try await appender.waitForExit(within: .seconds(90))
                try #require(exit == .status(0), "\(readFile("\(log).out"))")
            }
            let end = "\(cluster.directory)/end.log"
            let reading = try await runCommand(
                Places.python,
                [script, "read", cluster.bootstrap, "lists", end],
                in: cluster.directory
            )
            try #require(reading.isSuccess, "\(reading.report)")
            let verdict = try await runCommand(
                Places.python,
                ["\(folder)/scripts/check_lists.py"] + logs + [end],
                in: cluster.directory
            )
            try #require(verdict.isSuccess, "\(verdict.report)")
            print(verdict.output, terminator: "")
        }
    }
}
