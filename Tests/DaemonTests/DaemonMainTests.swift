import Foundation
import Settings
import Testing

@testable import Daemon

@Suite struct DaemonMainTests {
    /// Runs a broker's command line; what would serve is never reached by any of these.
    private func status(_ arguments: String...) async -> Daemon.ExitStatus {
        let plan = DaemonMain.plan(
            "testd",
            arguments: ["/usr/sbin/testd"] + arguments,
            endAtOnce: { _ in },
            serve: { (start: DaemonStart<BrokerSettings>) in
                Issue.record("\(start.name) serves")
                return .software
            }
        )
        switch plan {
        case .end(let status): return status
        case .serve(let serve): return await serve()
        }
    }

    /// Not `async`, on purpose: a daemon without threads never gets beyond its first `await`.
    @Test func `a shortage is found before anything has to wait`() {
        let plan = DaemonMain.plan(
            "testd",
            arguments: ["/usr/sbin/testd", "--config", configuration("broker1.yaml")],
            needs: { (_: BrokerSettings) -> ProcessNeeds in
                var needs = ProcessNeeds()
                (needs.openFiles, needs.threads) = (.max, 0)
                return needs
            },
            endAtOnce: { _ in },
            serve: { (_: DaemonStart<BrokerSettings>) in .software }
        )
        var status: Daemon.ExitStatus?
        if case .end(let found) = plan { status = found }
        #expect(status == Daemon.ExitStatus.failure)
    }

    private func configuration(_ name: String) -> String {
        let root = #filePath.split(separator: "/").dropLast(3).joined(separator: "/")
        return "/\(root)/configs/\(name)"
    }

    @Test func `a question is answered, and a wrong command line refused`() async {
        #expect(await status("--version") == .success)
        #expect(await status("--help") == .success)
        #expect(await status() == .usage)
        #expect(await status("--config", "b.yaml", "--verbose") == .usage)
    }

    @Test func `the check tells right settings from wrong ones`() async {
        let right = configuration("broker1.yaml")
        #expect(await status("--config", right, "--check-config") == .success)
        // A controller's settings are no broker's.
        let wrong = configuration("controller1.yaml")
        #expect(await status("--config", wrong, "--check-config") == .config)
        #expect(await status("--config", "/none.yaml", "--check-config") == .config)
    }

    @Test func `the check takes several data directories, but not one inside another`()
        async throws
    {
        let text = try String(contentsOfFile: configuration("broker1.yaml"), encoding: .utf8)
            .replacing("\ndata_directory:", with: "\n# data_directory:")
            .replacing("\n# data_directories:", with: "\ndata_directories:")
        let path = FileManager.default.temporaryDirectory.path + "/\(UUID()).yaml"
        defer { try? FileManager.default.removeItem(atPath: path) }
        try text.write(toFile: path, atomically: false, encoding: .utf8)
        #expect(try BrokerSettings.load(path: path).dataDirectories.count == 2)
        #expect(await status("--config", path, "--check-config") == .success)
        let nested = text.replacing("/srv/disk2/martlet", with: "/srv/disk1/martlet/more")
        try nested.write(toFile: path, atomically: false, encoding: .utf8)
        #expect(await status("--config", path, "--check-config") == .config)
    }

    @Test func `the check refuses a port for the network without TLS, unless that is written`()
        async throws
    {
        let text = try String(contentsOfFile: configuration("broker1.yaml"), encoding: .utf8)
            .replacing("  client: 127.0.0.1:9092", with: "  client: 10.0.0.1:9092")
        let path = FileManager.default.temporaryDirectory.path + "/\(UUID()).yaml"
        defer { try? FileManager.default.removeItem(atPath: path) }
        try text.write(toFile: path, atomically: false, encoding: .utf8)
        #expect(await status("--config", path, "--check-config") == .config)
        #expect(try BrokerSettings.load(path: path).risks.count == 1, "a start only warns")
        let written = text.replacing("insecure_clients: false", with: "insecure_clients: true")
        try written.write(toFile: path, atomically: false, encoding: .utf8)
        #expect(await status("--config", path, "--check-config") == .success)
    }

    @Test(
        arguments: [
            "rack: ${RACK}", "rack: \"{{ rack }}\"", "data_directory: /srv/${DISK}/martlet",
            "data_directories: [/srv/a, \"/srv/{{ disk }}\"]",
        ]
    )
    func `the check refuses what a template has left`(line: String) async throws {
        let least = "broker_id: 1\ncontrollers: [\"1@127.0.0.1:9190\"]\n"
        let path = FileManager.default.temporaryDirectory.path + "/\(UUID()).yaml"
        defer { try? FileManager.default.removeItem(atPath: path) }
        try (least + line + "\n").write(toFile: path, atomically: false, encoding: .utf8)
        #expect(await status("--config", path, "--check-config") == .config)
        #expect(try BrokerSettings.load(path: path).templateRemains.count == 1, "a start warns")
        try (least + "rack: a$b{c}\n").write(toFile: path, atomically: false, encoding: .utf8)
        #expect(await status("--config", path, "--check-config") == .success)
    }

    @Test func `a daemon does not start with settings that it cannot read`() async {
        #expect(await status("--config", "/none.yaml") == .config)
    }

    @Test func `the command line's data directory wins over the file's`() throws {
        let path = configuration("broker1.yaml")
        let arguments = DaemonArguments(
            ["--config", path, "--data-directory", "/srv/data"],
            program: "testd",
            version: "1"
        )
        #expect(try BrokerSettings.load(path: path).dataDirectory != "/srv/data")
        #expect(try BrokerSettings.load(arguments).dataDirectory == "/srv/data")
    }
}
