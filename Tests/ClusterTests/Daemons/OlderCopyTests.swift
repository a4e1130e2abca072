import ClusterHarness
import Glibc
import Testing

extension ClusterTests {
    @Suite("Older copies of data directories that are put back")
    struct OlderCopyTests {
        @Test
        func `a broker on an older copy ends with 78, and on an empty directory it is filled`()
            async throws
        {
            try await TestCluster.run("older") { cluster in
                try await cluster.create("orders", partitions: 3)
                let load = try await Load(on: cluster, topic: "orders", partitions: 3, writers: 2)
                let broker = cluster.broker(2)
                // As a snapshot of the disk shows it: everything at the same moment.
                broker.send(SIGSTOP)
                try await cluster.copy(broker.dataDirectory, to: "snapshot")
                broker.send(SIGCONT)
                let before = load.acknowledged
                _ = try await cluster.partitionsInSync("orders")
                try await eventually("load") { load.acknowledged > before + 500 }
                #expect(try await broker.stop() == .status(0))
                Places.remove(broker.dataDirectory)
                try await cluster.copy("\(cluster.directory)/snapshot", to: "brokerd2")
                // What each start writes makes the copy no newer.
                for _ in 0..<3 {
                    try broker.start()
                    #expect(try await broker.untilEnded() == .status(78), "\(broker.logTail)")
                }
                try await broker.untilLogged("lacks what broker 2 had written")
                Places.remove(broker.dataDirectory)
                try broker.start()
                try await broker.waitUntilReady()
                _ = try await cluster.partitionsInSync("orders")
                print(try await load.endAndCheck(), terminator: "")
                try await cluster.requireEqualReplicas(of: "orders", partitions: 3)
            }
        }

        @Test func `the only broker goes on with a backup once somebody has accepted it`()
            async throws
        {
            var shape = ClusterShape()
            shape.brokers = 1
            try await TestCluster.run("backup", shape) { cluster in
                let broker = cluster.broker(1)
                try await cluster.verb("topic", ["create", "orders", "--partitions", "1"])
                try await cluster.verb("produce", ["orders", "-q"], input: "old\n")
                #expect(try await broker.stop() == .status(0))
                try await cluster.copy(broker.dataDirectory, to: "backup")
                // Each start is another term, of which the backup knows nothing.
                for round in 0..<3 {
                    try broker.start()
                    try await broker.waitUntilReady()
                    try await cluster.verb("produce", ["orders", "-q"], input: "new\n")
                    try await cluster.verb("topic", ["create", "new\(round)", "--partitions", "1"])
                    broker.send(SIGKILL)
                }
                // The same backup may be needed again.
                for isFirst in [true, false] {
                    Places.remove(broker.dataDirectory)
                    try await cluster.copy("\(cluster.directory)/backup", to: "brokerd1")
                    if isFirst {
                        try broker.start()
                        #expect(try await broker.untilEnded() == .status(78), "\(broker.logTail)")
                        try await broker.untilLogged("martlet cluster accept-copy")
                    }
                    let accepted = try await runCommand(
                        Places.product("martlet-cluster"),
                        ["accept-copy", broker.dataDirectory, "--yes"],
                        in: cluster.directory
                    )
                    try #require(accepted.isSuccess, "\(accepted.report)")
                    #expect(accepted.report.contains("would outvote it"))
                    // Once accepted it is the broker's directory like any other.
                    for _ in 0..<2 {
                        try broker.start()
                        try await broker.waitUntilReady()
                        #expect(try await cluster.orders() == "old\n")
                        // What is newer than the backup has begun anew.
                        try await cluster.verb("produce", ["new2", "-q"], input: "again\n")
                        #expect(try await broker.stop() == .status(0))
                    }
                }
            }
        }

        @Test(arguments: ["1,2", "1,2,3"])
        func `a backup from before a partition grew replaces no newer copy`(brokers: String)
            async throws
        {
            try await TestCluster.run("outgrown\(brokers.count)") { cluster in
                let broker = cluster.broker(1)
                try await cluster.create("orders", partitions: 1)
                try await cluster.verb("cluster", ["reassign", "orders", "--to", "1", "--yes"])
                try await cluster.verb("produce", ["orders", "-q"], input: "old\n")
                broker.send(SIGSTOP)
                try await cluster.copy(broker.dataDirectory, to: "backup")
                broker.send(SIGCONT)
                try await cluster.verb("cluster", ["reassign", "orders", "--to", brokers, "--yes"])
                try await cluster.verb("produce", ["orders", "-q"], input: "new\n")
                #expect(try await broker.stop() == .status(0))
                Places.remove(broker.dataDirectory)
                try await cluster.copy("\(cluster.directory)/backup", to: "brokerd1")
                let accepted = try await runCommand(
                    Places.product("martlet-cluster"),
                    ["accept-copy", broker.dataDirectory, "--yes"],
                    in: cluster.directory
                )
                try #require(accepted.isSuccess, "\(accepted.report)")
                try broker.start()
                try await broker.waitUntilReady()
                if brokers == "1,2" {
                    try await broker.untilLogged("from the time when it was the only one")
                    try await eventually("the recovery", within: .seconds(60)) {
                        let order = ["recover", "orders/0", "--yes"]
                        let program = try Places.product("martlet-topic")
                        let arguments = order + ["--bootstrap", cluster.bootstrap]
                        return try await runCommand(program, arguments, in: cluster.directory)
                            .isSuccess
                    }
                }
                // This ends only when broker 1 has been filled again.
                try await cluster.verb("cluster", ["reassign", "orders", "--to", "1", "--yes"])
                #expect(try await cluster.orders() == "old\nnew\n")
            }
        }
    }
}

extension TestCluster {
    /// Runs a verb that has to succeed; gives its output.
    @discardableResult
    fileprivate func verb(_ name: String, _ arguments: [String], input: String = "") async throws
        -> String
    {
        let result = try await runCommand(
            Places.product("martlet-\(name)"),
            arguments + ["--bootstrap", bootstrap],
            input: input,
            in: directory
        )
        try #require(result.isSuccess, "\(result.report)")
        return result.output
    }

    fileprivate func orders() async throws -> String {
        try await verb("consume", ["orders", "-e", "--format", "%s\\n"])
    }

    /// Copies a directory with everything in it to a place below the cluster's.
    fileprivate func copy(_ source: String, to name: String) async throws {
        let arguments = ["-a", source, "\(directory)/\(name)"]
        let result = try await runCommand("cp", arguments, in: directory)
        try #require(result.isSuccess, "\(result.report)")
    }
}
