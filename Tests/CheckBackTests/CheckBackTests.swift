import Glibc
import Model
import Settings
import Testing

@testable import CheckBack

@Suite(.timeLimit(.minutes(2))) struct CheckBackTests {
    private func ask(_ target: CheckBackSettings.Target, timeout: Duration = .seconds(50)) async
        -> String
    {
        let runner = CheckBackRunner(CheckBackSettings(name: "c", target: target, timeout: timeout))
        return await withCheckedContinuation { continuation in
            runner.ask([("name", "a b&c"), ("attempt", "2")]) { result in
                switch result {
                case .success(let word): continuation.resume(returning: word)
                case .failure(let error): continuation.resume(returning: "failed: \(error)")
                }
            }
        }
    }

    private func shell(_ script: String) -> CheckBackSettings.Target {
        .command(["/bin/sh", "-c", script])
    }

    @Test func `a program gets the values, and nothing of the daemon`() async {
        #expect(
            await ask(shell(#"[ "$MARTLET_NAME" = "a b&c" ] && echo " x$MARTLET_ATTEMPT y""#))
                == "x2"
        )
        let file = open("/dev/null", O_RDONLY)
        let copy = fcntl(file, F_DUPFD, 200)
        defer { _ = (close(file), close(copy)) }
        #expect(
            await ask(shell("[ -e /proc/self/fd/\(copy) ] || echo \"closed$HOME\"")) == "closed"
        )
    }

    @Test func `a question fails if the system gives no thread`() async {
        let settings = CheckBackSettings(name: "c", target: shell("true"), timeout: .seconds(50))
        let runner = CheckBackRunner(settings, startThread: { nil })
        let result: Result<String, CheckBackError> = await withCheckedContinuation { continuation in
            runner.ask([]) { continuation.resume(returning: $0) }
        }
        #expect(result == .failure(CheckBackError("the system gives no thread: see TasksMax=")))
    }

    @Test func `a program may open its output by name`() async {
        #expect(await ask(shell("echo commit >/dev/stdout")) == "commit")
    }

    @Test func `a process that a program leaves behind does not hold up its answer`() async {
        #expect(await ask(shell("sleep 600 & echo commit")) == "commit")
        #expect(await ask(shell("sleep 600 & echo commit; exit 3")).hasSuffix("status 3"))
    }

    @Test func `a program that fails, hangs or talks without end has not answered`() async {
        #expect(await ask(shell("echo commit; exit 3")) == "failed: /bin/sh ended with status 3")
        #expect(await ask(shell("yes commit")) == "failed: its answer was too long")
        #expect(await ask(.command(["/nowhere"])).contains("could not be started"))
        let short = Duration.milliseconds(50)
        #expect(await ask(shell("echo commit; sleep 600"), timeout: short).hasSuffix("in time"))
        #expect(
            await ask(shell("echo commit; exec sleep 600 >&-"), timeout: short).hasPrefix("failed")
        )
    }

    /// Asks a server that gives this answer and keeps the connection; also returns the request.
    private func ask(serverWith answer: String, timeout: Duration = .seconds(50)) async -> (
        String, String
    ) {
        let listener = socket(AF_INET, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
        defer { close(listener) }
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_addr.s_addr = inet_addr("127.0.0.1")
        var size = socklen_t(MemoryLayout<sockaddr_in>.size)
        withUnsafeMutablePointer(to: &address) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                _ = (
                    bind(listener, $0, size), listen(listener, 1), getsockname(listener, $0, &size)
                )
            }
        }
        let server = Address(host: "127.0.0.1", port: .init(UInt16(bigEndian: address.sin_port)))
        async let word = ask(.http(server, path: "/check?shop=1"), timeout: timeout)
        var waiting = pollfd(fd: listener, events: Int16(POLLIN), revents: 0)
        while poll(&waiting, 1, 0) <= 0 { try? await Task.sleep(for: .milliseconds(1)) }
        let connection = accept(listener, nil, nil)
        defer { close(connection) }
        var request = [UInt8](repeating: 0, count: 1_000)
        let count = recv(connection, &request, request.count, 0)
        send(connection, answer, answer.utf8.count, Int32(MSG_NOSIGNAL))
        return (await word, String(decoding: request.prefix(max(0, count)), as: UTF8.self))
    }

    @Test func `only a whole answer with status 200 counts`() async {
        let rest = "\r\nContent-Length: 7\r\n\r\ncommit\n"
        let (word, request) = await ask(serverWith: "HTTP/1.1 200 OK" + rest)
        #expect(word == "commit")
        #expect(request.hasPrefix("GET /check?shop=1&name=a%20b%26c&attempt=2 HTTP/1.0"))
        #expect(await ask(serverWith: "HTTP/1.1 302 Found" + rest).0.hasSuffix("status 302"))
        let part = "HTTP/1.1 200 OK" + rest.dropLast()
        #expect(await ask(serverWith: part, timeout: .milliseconds(300)).0.hasPrefix("failed"))
        #expect(
            await ask(.http(Address(host: "127.0.0.1", port: 1), path: "/")).hasPrefix("failed")
        )
    }
}
