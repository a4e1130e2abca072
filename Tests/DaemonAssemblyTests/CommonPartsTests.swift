import Certificates
import Console
import Disk
import Dispatch
import Foundation
import InterBroker
import InterBrokerProtocol
import Logging
import Model
import NIOCore
import NIOPosix
import RaftLog
import Settings
import Systemd
import TLS
import Testing

@testable import Daemon
@testable import DaemonAssembly

@Suite(.timeLimit(.minutes(1))) final class CommonPartsTests {
    private let folder = FileManager.default.temporaryDirectory
        .appendingPathComponent("martlet-assembly-\(UUID().uuidString)")
    private let pipeline = LogPipeline(sink: StandardErrorSink(), level: .critical)

    private var file: String { folder.appendingPathComponent("controllerd.yaml").path }
    private var data: String { folder.appendingPathComponent("data").path }

    init() throws {
        try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
    }

    deinit {
        pipeline.close()
        try? FileManager.default.removeItem(at: folder)
    }

    /// The parts of a controller that reads its settings from `file`.
    private func makeParts(_ lines: String = "") throws -> CommonParts<ControllerSettings> {
        try write(lines)
        let arguments = DaemonArguments(["--config", file], program: "testd", version: "1")
        let settings = try ControllerSettings.load(arguments)
        let start = DaemonStart(
            name: "testd",
            settings: settings,
            pipeline: pipeline,
            arguments: arguments
        )
        return CommonParts(start, role: .controller, id: 1, threads: .controller())
    }

    private func write(_ lines: String) throws {
        let least = """
            controller_id: 1
            controllers: ["1@127.0.0.1:9190"]
            data_directory: \(data)
            disk_reserve_bytes: 0

            """
        try Data((least + lines).utf8).write(to: URL(fileURLWithPath: file))
    }

    /// Opens the data directory as a daemon does, without any group.
    private func open(_ common: CommonParts<ControllerSettings>) async throws -> RaftParts {
        try common.makeDataDirectory()
        let loop = common.group.next()
        return try await loop.submit {
            let (directory, logs) = try common.openLog(cluster: nil, remedy: "; start anew")
            #expect(logs.isEmpty)
            let manager = common.makeManager(directory, on: loop)
            let transport = common.connect(manager, clusterID: { nil }, addressOf: { _ in nil })
            common.startTicking(manager)
            return RaftParts(manager, transport)
        }.get()
    }

    @Test func `a data directory is given back when the daemon stops`() async throws {
        let common = try makeParts()
        let raft = try await open(common)
        #expect(await raft.moveLeadersAway(within: .seconds(1)) == false)
        await raft.close()
        let again = try await open(try makeParts())
        #expect(again.directory.directoryID == raft.directory.directoryID)
        await again.close()
    }

    @Test func `a stop waits for a slow disk only until its deadline`() async throws {
        let common = try makeParts()
        let raft = try await open(common)
        let disk = DispatchSemaphore(value: 0)
        common.threads.writer.run { disk.wait() }
        let isClosed = await raft.close(until: ContinuousClock.now)
        disk.signal()
        #expect(!isClosed)
        // The folder must not be removed under the checkpoint.
        while true {
            if (try? RealFiles().lock(data)) != nil { break }
            try await Task.sleep(for: .milliseconds(10))
        }
        let again = try await open(try makeParts())
        let isClosedInTime = await again.close(until: ContinuousClock.now + .seconds(600))
        #expect(isClosedInTime)
    }

    @Test func `a write to a halted log does not decide the exit status`() async {
        let control = DaemonControl()
        control.logFailed(RaftLogError.halted)
        control.fail(.failure, reason: "a further disk has failed")
        var first: DaemonFailure?
        for await event in control.events {
            if case .fail(let failure) = event { first = failure }
            break
        }
        #expect(first?.status == .failure)
    }

    @Test func `a remedy is named where the whole directory is lost, and only there`() async throws
    {
        let common = try makeParts()
        let raft = try await open(common)
        let reason = "cannot open the log: another process holds the data directory \(data)"
        await #expect(throws: DaemonFailure(status: .storage, reason: reason)) {
            _ = try await self.open(try self.makeParts())
        }
        await raft.close()
        let identity = try #require(
            try FileManager.default.contentsOfDirectory(atPath: data).first { name in
                (try? String(contentsOfFile: "\(data)/\(name)", encoding: .utf8))?
                    .contains("\(raft.directory.directoryID)") == true
            }
        )
        try Data("nothing".utf8).write(to: URL(fileURLWithPath: "\(data)/\(identity)"))
        await #expect {
            _ = try await self.open(try self.makeParts())
        } throws: { error in
            let failure = error as? DaemonFailure
            return failure?.status == .storage && failure?.reason.hasSuffix("; start anew") == true
        }
    }

    @Test(arguments: [true, false])
    func `a copy of a lost identity is asked for before the directory is given up`(
        isRemoved: Bool
    ) async throws {
        try await open(try makeParts()).close()
        let file = URL(fileURLWithPath: "\(data)/directory_id")
        let saved = try Data(contentsOf: file)
        try FileManager.default.createDirectory(
            atPath: "\(data)/partitions/one",
            withIntermediateDirectories: false
        )
        try saved.dropLast(3).write(to: file)
        if isRemoved { try FileManager.default.removeItem(at: file) }
        let failure = await #expect(throws: DaemonFailure.self) {
            _ = try await self.open(try self.makeParts())
        }
        #expect(failure?.reason.contains("put this one file back") == true)
        try FileManager.default.removeItem(atPath: "\(data)/partitions/one")
        try saved.write(to: file)
        try await open(try makeParts()).close()
    }

    @Test(arguments: ["wal", "partitions"])
    func `a folder that is missing is named, with the remedy`(name: String) async throws {
        try await open(try makeParts()).close()
        try FileManager.default.removeItem(atPath: "\(data)/\(name)")
        let reason = "cannot open the log: \(data) is damaged: its folder \(name) is missing"
        await #expect(throws: DaemonFailure(status: .storage, reason: reason + "; start anew")) {
            _ = try await self.open(try self.makeParts())
        }
    }

    @Test func `a file system that does not tell its room is not taken for a full one`() throws {
        // Like ramfs it has no blocks, and no right is needed to mount it.
        try FileManager.default.createSymbolicLink(atPath: data, withDestinationPath: "/proc")
        let common = try makeParts()
        let failure = #expect(throws: DaemonFailure.self) {
            _ = try common.openLog(cluster: nil, remedy: "")
        }
        #expect(failure?.reason.contains("does not say how much room it has") == true)
    }

    @Test func `a port that is taken is named with its key`() async throws {
        let other = ConsoleServer(group: MultiThreadedEventLoopGroup.singleton) {
            HealthReport(isHealthy: true, status: "other")
        }
        let taken = try await other.bind(Address(host: "127.0.0.1", port: 0))
        let common = try makeParts("listeners:\n  http: \(taken)\n")
        let console = common.console { HealthReport(isHealthy: true, status: "own") }
        let reason = "cannot listen on \(taken) (listeners.http): Address already in use"
        await #expect(throws: DaemonFailure(status: .failure, reason: reason)) {
            try await console.start()
        }
        await other.close()
        try await console.start()
        await console.stop()
    }

    @Test func `a lost listener ends the daemon so that systemd starts it again`() async throws {
        let common = try makeParts()
        let lost = common.endWithoutListener(on: Address(host: "::1", port: 9), "listeners.peer")
        lost()
        var first: DaemonFailure?
        for await event in common.control.events {
            if case .fail(let failure) = event { first = failure }
            break
        }
        #expect(first?.status == .failure)
        #expect(first?.reason.contains("(listeners.peer) any more") == true)
    }

    @Test func `a reload applies what can be applied at once`() throws {
        let common = try makeParts()
        let reload = common.settingsReload()
        #expect(try reload.reload().description == "no setting has changed")
        try write("log_level: error\npeer_allow_list: [10.0.0.0/8]\nwal_files: 5\n")
        let report = try reload.reload()
        #expect(report.applied == ["peer_allow_list", "log_level"])
        #expect(report.waiting == ["wal_files"])
        #expect(pipeline.level == .error)
        // A wrong entry changes nothing.
        try write("log_level: debug\npeer_allow_list: [ten]\n")
        #expect(throws: DaemonFailure.self) { try reload.reload() }
        #expect(pipeline.level == .error)
    }

    @Test func `a reload refuses another id, unless the data directory is new too`() throws {
        let reload = try makeParts().settingsReload()
        func renumber(directory: String) throws {
            let text = """
                controller_id: 2
                controllers: ["2@127.0.0.1:9190"]
                data_directory: \(directory)
                disk_reserve_bytes: 0

                """
            try Data(text.utf8).write(to: URL(fileURLWithPath: file))
        }
        try renumber(directory: data)
        let failure = #expect(throws: DaemonFailure.self) { try reload.reload() }
        #expect(failure?.reason.hasPrefix("controller_id has changed") == true)
        try renumber(directory: data + "2")
        #expect(try reload.reload().waiting.contains("controller_id"))
    }

    /// Writes a certificate for other daemons with this URI; returns the settings that name it.
    private func writePeerCertificate(_ uri: String) throws -> String {
        let validity = Validity(now: Int64(Date().timeIntervalSince1970), days: 60)
        let authority = try CertificateAuthority(name: "Peers", validity: validity)
        let made = try authority.issue(
            CertificateTemplate(commonName: "daemon", uris: [uri], validity: validity)
        )
        for (name, text) in [
            ("peer.crt", made.certificate.pem), ("peer.key", made.key.pem),
            ("ca.crt", authority.certificate.pem),
        ] {
            try Data(text.utf8).write(to: folder.appendingPathComponent(name))
        }
        return "peer_tls: {mode: on, certificate: \(folder.path)/peer.crt, "
            + "key: \(folder.path)/peer.key, ca: \(folder.path)/ca.crt}\n"
    }

    @Test func `a daemon shows others its own certificate, and takes no other daemon's`()
        async throws
    {
        let plain = try makeParts()
        try await plain.certificateService.start()
        await plain.certificateService.stop()
        #expect(plain.peerTLS == nil && plain.callOptions().tls == nil)

        let common = try makeParts(try writePeerCertificate("martlet://controller/1"))
        try await common.certificateService.start()
        let tls = try #require(common.peerTLS)
        #expect(!tls.isOptional && common.callOptions().tls === tls)
        let serial = tls.identity.certificate.serial
        _ = try writePeerCertificate("martlet://controller/2")
        #expect(common.certificates.reload() == [])
        #expect(tls.identity.certificate.serial == serial)
        _ = try writePeerCertificate("martlet://controller/1")
        #expect(common.certificates.reload() == ["peer"])
        #expect(tls.identity.certificate.serial != serial)
        await common.certificateService.stop()

        // At a start there is no better one. The journal says why all others refuse it.
        let wrong = try makeParts(try writePeerCertificate("martlet://broker/1"))
        try await wrong.certificateService.start()
        #expect(
            wrong.peerTLS?.identity.wrongURI
                == .wrongURI(
                    path: "\(folder.path)/peer.crt",
                    found: ["martlet://broker/1"],
                    expected: "martlet://controller/1"
                )
        )
        _ = try writePeerCertificate("martlet://controller/1")
        #expect(wrong.certificates.reload() == ["peer"])
        #expect(wrong.peerTLS?.identity.wrongURI == nil)
        await wrong.certificateService.stop()
    }

    @Test func `a stop waits for a silent leader only where others need the daemon`() throws {
        let common = try makeParts()
        #expect(common.stopObstacle(nil, answer: nil, isNeeded: false) == nil)
        #expect(common.stopObstacle(nil, answer: nil, isNeeded: true) != nil)
        #expect(
            common.stopObstacle("members change", answer: nil, isNeeded: true) == "members change"
        )
        let recovered = Recovered<Int>()
        #expect(throws: DaemonFailure.self) { try recovered.get() }
        recovered.set(7)
        #expect(try recovered.get() == 7)
    }

    @Test func `the watchdog knows each thread by the name in the catalog`() throws {
        let path = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
            .appendingPathComponent("../../systemd/catalog/martlet.catalog").path
        let words = try String(contentsOfFile: path, encoding: .utf8)
            .split(whereSeparator: \.isWhitespace).joined(separator: " ")
        for threads in [DiskThreads.broker(), .controller()] {
            let names = threads.watched.map(\.name)
            #expect(Set(names).count == names.count)
            for name in names {
                let kind = name.prefix { !$0.isNumber }.trimmingCharacters(in: .whitespaces)
                #expect(words.contains(kind), "\(name) is not explained")
            }
        }
    }
}
