import ArgumentParser
import Glibc
import KafkaClient
import Model
import Settings
import Testing

@testable import ToolSupport

@Suite struct ContextSecurityTests {
    /// A folder with a client file, which a test fills and this deletes.
    private func withFolder(_ body: (String) throws -> Void) throws {
        var name = Array("/tmp/martlet-context-XXXXXX".utf8CString)
        let folder = try #require(mkdtemp(&name).map { String(cString: $0) })
        defer { _ = system("rm -r '\(folder)'") }
        try body(folder)
    }

    private func write(_ text: String, to path: String, mode: mode_t = 0o600) {
        let file = open(path, O_WRONLY | O_CREAT | O_TRUNC, mode)
        Terminal.write(text, to: file)
        close(file)
    }

    /// The options of a client that uses the context `a` with these lines.
    private func options(_ lines: String, in folder: String) throws -> ClientOptions {
        let file = folder + "/client.yaml"
        write("contexts:\n  a:\n    bootstrap: h:1\n    \(lines)\n", to: file)
        let context = try ClientSettings.load(path: file).context("a").get()
        var options = ClientOptions()
        try ContextSecurity(context: context, file: file).apply(to: &options)
        return options
    }

    @Test func `the first line of a file beside the settings is the password`() throws {
        try withFolder { folder in
            write("s3 cret\nnot this\n", to: folder + "/secret")
            let options = try options("user: alice\n    password_file: secret", in: folder)
            guard case .changingPassword("alice", let read, .scramSHA512) = options.login else {
                Issue.record("\(String(describing: options.login))")
                return
            }
            #expect(options.tls == nil)
            #expect(read() == "s3 cret")
            write("new\n", to: folder + "/secret")
            #expect(read() == "new", "it is read at each login")
            write("\u{FEFF}windows\r\n", to: folder + "/secret")
            #expect(read() == "windows")
            unlink(folder + "/secret")
            #expect(read() == "s3 cret")
        }
    }

    @Test func `a byte order mark is no part of the password in the environment`() throws {
        setenv("MARTLET_PASSWORD", "\u{FEFF}s3 cret", 1)
        defer { unsetenv("MARTLET_PASSWORD") }
        try withFolder { folder in
            let options = try options("user: alice", in: folder)
            guard case .password("alice", let password, _) = options.login else {
                Issue.record("\(String(describing: options.login))")
                return
            }
            #expect(Array(password.utf8) == Array("s3 cret".utf8))
        }
    }

    @Test func `a token is read at each login`() throws {
        try withFolder { folder in
            write("one", to: folder + "/token")
            let options = try options("token_file: token", in: folder)
            guard case .token(let read) = options.login else {
                Issue.record("\(String(describing: options.login))")
                return
            }
            #expect(try read() == "one")
            write("two\n", to: folder + "/token")
            #expect(try read() == "two")
            write("", to: folder + "/token")
            #expect(throws: (any Error).self) { try read() }
        }
    }

    @Test func `a file that is missing is named`() throws {
        try withFolder { folder in
            for lines in ["tls: {ca: none.crt}", "user: a\n    password_file: none.crt"] {
                do {
                    _ = try options(lines, in: folder)
                    Issue.record("taken: \(lines)")
                } catch let failure as ToolFailure {
                    #expect(failure.message.contains("\(folder)/none.crt"), "\(failure.message)")
                    #expect(failure.status == .usage)
                }
            }
        }
    }

    @Test func `a secret is its owner's, and root may share it with a group`() {
        #expect(!ContextSecurity.isOpen(mode: 0o600, owner: 1000))
        #expect(ContextSecurity.isOpen(mode: 0o640, owner: 1000))
        #expect(!ContextSecurity.isOpen(mode: 0o640, owner: 0))
        #expect(ContextSecurity.isOpen(mode: 0o644, owner: 0))
    }

    @Test(arguments: [
        ("h:1", "user: a, mechanism: PLAIN", true),
        ("127.0.0.1:1", "user: a, mechanism: PLAIN", false),
        ("h:1", "user: a, mechanism: PLAIN, tls: true", false), ("h:1", "user: a", false),
        ("h:1", "token_file: t", true), ("h:1", "tls: false", false),
    ])
    func `a secret that others on the network can read is warned of`(
        bootstrap: String,
        keys: String,
        isShown: Bool
    ) throws {
        try withFolder { folder in
            let file = folder + "/client.yaml"
            write("contexts:\n  a: {bootstrap: \"\(bootstrap)\", \(keys)}\n", to: file)
            let context = try ClientSettings.load(path: file).context("a").get()
            #expect(ContextSecurity.showsSecret(context) == isShown)
        }
    }

    @Test func `a context is not used for brokers that were named without it`() throws {
        #expect(try ClusterOptions.parse(["--bootstrap", "h:1"]).usedContext() == nil)
    }
}
