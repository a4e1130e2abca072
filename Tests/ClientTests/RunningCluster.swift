import ClusterHarness
import Testing

/// The cluster that the tests of a suite share.
struct ClusterInUse: Sendable {
    let bootstrap: String
    let directory: String
    /// The files of a secure cluster's certificates, and where its clients log in.
    var secure: (folder: String, login: String)?

    @TaskLocal static var current: ClusterInUse?
}

/// Starts a cluster before the first test of a suite and ends it after the last.
struct RunningCluster: SuiteTrait, TestScoping {
    var isSecure = false

    func provideScope(
        for test: Test,
        testCase: Test.Case?,
        performing function: @Sendable () async throws -> Void
    ) async throws {
        var shape = ClusterShape()
        shape.brokerSettings["message_bytes_max"] = "1048576"
        shape.brokerSettings["rack"] = "rack-%N"
        shape.brokerSettings["check_backs"] =
            "{echo: {command: [/bin/sh, -c, 'echo $MARTLET_NAME | cut -d- -f1']}}"
        let keys = try Places.makeDirectory("keys")
        defer { Places.remove(keys) }
        if isSecure {
            shape.isSecure = true
            shape.tokenKeys = "\(keys)/oauth.jwks"
            try await Self.run("make_token.py", [keys])
        }
        try await TestCluster.run("clients", shape) { cluster in
            var current = ClusterInUse(
                bootstrap: cluster.bootstrap,
                directory: cluster.directory
            )
            if let certificates = cluster.certificates {
                let folder = certificates.folder
                try certificates.writeClient("carol")
                for name in ["oauth.token", "expired.token"] {
                    try writeFile("\(folder)/\(name)", readFile("\(keys)/\(name)"))
                }
                try await Self.run("secure_setup.py", [cluster.bootstrap, folder])
                current.secure = (folder, cluster.loginBootstrap)
            }
            try await ClusterInUse.$current.withValue(current) { try await function() }
        }
    }

    private static func run(_ script: String, _ arguments: [String]) async throws {
        let folder = #filePath.split(separator: "/").dropLast().joined(separator: "/")
        let result = try await runCommand(
            Places.python,
            ["/\(folder)/scripts/\(script)"] + arguments,
            in: "/tmp"
        )
        guard result.isSuccess else { throw HarnessError("\(script): \(result.report)") }
    }
}

extension Trait where Self == RunningCluster {
    /// A cluster of one controller and three brokers for the whole suite.
    static var runningCluster: Self { RunningCluster() }
    /// The same, where everybody needs a certificate, a password or a token, and rights.
    static var secureCluster: Self { RunningCluster(isSecure: true) }
}
