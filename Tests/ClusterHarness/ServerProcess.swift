import Glibc

/// One controllerd or brokerd of a test: its settings file, its data, its log, its process.
package final class ServerProcess {
    /// `controllerd` or `brokerd`.
    package let program: String
    /// Its number in the cluster.
    package let number: Int
    /// Its data directories; a controller has only one.
    package let dataDirectories: [String]
    /// The first of them.
    package var dataDirectory: String { dataDirectories[0] }
    /// Where its standard error goes, over all restarts.
    package let logFile: String
    /// The port of `/health` and `/metrics`; nil if it has none.
    package let httpPort: Int?
    /// A controller as `ID@HOST:PORT` of its peer listener; empty for a broker.
    package internal(set) var endpoint = ""
    /// Its settings.
    package let settingsFile: String
    private let directory: String
    /// Its client listener's port; 0 for a controller.
    package internal(set) var clientPort: UInt16 = 0
    /// The port on which other daemons reach it.
    package internal(set) var peerPort: UInt16 = 0
    private var process: ChildProcess?
    private var socket: NotifySocket?

    init(
        program: String,
        number: Int,
        in directory: String,
        httpPort: Int?,
        directories: Int = 1,
        settings: ([String]) -> String
    ) throws {
        self.program = program
        self.number = number
        self.directory = directory
        self.httpPort = httpPort
        let name = "\(program)\(number)"
        dataDirectories = (1...directories).map {
            "\(directory)/\(name)" + ($0 == 1 ? "" : ".disk\($0)")
        }
        logFile = "\(directory)/\(name).log"
        settingsFile = "\(directory)/\(name).yaml"
        try writeFile(settingsFile, settings(dataDirectories))
    }

    /// Starts the daemon; it is not ready yet.
    ///
    /// - Parameter passing: listening sockets as systemd passes them, with their names.
    package func start(passing: (name: String, descriptor: Int32)...) throws {
        precondition(process?.poll() != nil || process == nil, "\(program)\(number) runs already")
        // An older one takes its name away when it goes.
        socket = nil
        let socket = try NotifySocket(path: "\(directory)/\(program)\(number).notify")
        var environment = commandEnvironment()
        environment["NOTIFY_SOCKET"] = socket.path
        self.socket = socket
        var command = [try Places.product(program), "--config", settingsFile]
        if !passing.isEmpty {
            environment["LISTEN_FDS"] = "\(passing.count)"
            environment["LISTEN_FDNAMES"] = passing.map { $0.name }.joined(separator: ":")
            // Only the process itself knows the number that it will have.
            command = ["/bin/sh", "-c", "LISTEN_PID=$$ exec \"$@\"", "sh"] + command
        }
        process = try ChildProcess(
            command[0],
            Array(command.dropFirst()),
            environment: environment,
            passing: passing.map { $0.descriptor },
            output: logFile,
            errors: logFile
        )
    }

    /// Adds a line to the settings file.
    package func addSetting(_ line: String) throws {
        try writeFile(settingsFile, readFile(settingsFile) + line + "\n")
    }

    /// Changes a text that stands in the settings file.
    package func changeSetting(_ old: String, to new: String) throws {
        let text = readFile(settingsFile)
        guard text.contains(old) else { throw HarnessError("\(settingsFile) lacks '\(old)'") }
        try writeFile(settingsFile, text.replacing(old, with: new))
    }

    /// Waits for the daemon's READY=1.
    ///
    /// - Returns: where its further messages come in.
    @discardableResult
    package func waitUntilReady(
        within patience: Duration = .seconds(30)
    ) async throws -> NotifySocket {
        guard let socket else { throw HarnessError("\(program)\(number) was not started") }
        try await eventually("\(program)\(number) is ready", within: patience) {
            socket.receive()
            if let exit = process?.poll() {
                throw HarnessError("\(program)\(number) ended: \(exit)\n\(logTail)")
            }
            return socket.isReady
        }
        // It holds the daemon's listening socket, which is not to outlive the daemon.
        self.socket = nil
        return socket
    }

    /// Its process, while one was started.
    package var pid: Int32? { process?.pid }

    /// Whether its process runs.
    package var isRunning: Bool { process.map { $0.poll() == nil } ?? false }

    /// How much memory it holds, in bytes; nil if it does not run.
    package var residentBytes: Int? {
        guard let process, isRunning else { return nil }
        let lines = readFile("/proc/\(process.pid)/status").split(separator: "\n")
        let line = lines.first { $0.hasPrefix("VmRSS:") }
        return line?.split(separator: " ").dropLast().last.flatMap { Int($0) }.map { $0 << 10 }
    }

    /// Sends a signal; SIGKILL also waits until the process is gone.
    package func send(_ signal: Int32) {
        if signal == SIGKILL {
            process?.end()
            // Or clients could still connect to the socket that it keeps, and get no answer.
            socket = nil
        } else {
            process?.send(signal)
        }
    }

    /// Waits until the daemon has ended by itself, and returns how it did.
    package func untilEnded(
        within patience: Duration = .seconds(20)
    ) async throws -> ChildProcess.Exit {
        guard let process else { throw HarnessError("\(program)\(number) was not started") }
        defer { socket = nil }
        return try await eventually("the end of \(program)\(number)", within: patience) {
            // It may wait for the answer to a barrier.
            socket?.receive()
            return process.poll()
        }
    }

    /// Asks the daemon to end and returns how it did.
    package func stop(within patience: Duration = .seconds(20)) async throws -> ChildProcess.Exit {
        guard let process else { throw HarnessError("\(program)\(number) was not started") }
        process.send(SIGTERM)
        do {
            return try await untilEnded(within: patience)
        } catch {
            process.end()
            throw HarnessError("\(program)\(number) did not stop\n\(logTail)")
        }
    }

    /// What the daemon answers to an HTTP request, the status code before it: `200 {"healthy":...`;
    /// nil without an answer.
    package func page(_ path: String) async throws -> String? {
        guard let httpPort else { return nil }
        let read = """
            import sys, urllib.error, urllib.request
            try: answer = urllib.request.urlopen(sys.argv[1], timeout=5)
            except urllib.error.HTTPError as error: answer = error
            print(answer.status, answer.read().decode())
            """
        let address = "http://127.0.0.1:\(httpPort)\(path)"
        // Not in its own directory, whose disk may be full.
        let answer = try await runCommand(Places.python, ["-c", read, address], in: "/tmp")
        return answer.isSuccess ? answer.output : nil
    }

    /// What `/metrics` says of a name without labels; nil without a name or an answer.
    package func metric(_ name: String) async throws -> Double? {
        guard let answer = try await page("/metrics") else { return nil }
        let line = answer.split(separator: "\n").first { $0.hasPrefix("\(name) ") }
        return line?.split(separator: " ").last.flatMap { Double($0) }
    }

    /// The last lines of its log.
    package var logTail: String {
        readFile(logFile).split(separator: "\n").suffix(25).joined(separator: "\n")
    }
}
