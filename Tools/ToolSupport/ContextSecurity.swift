import Glibc
import KafkaClient
import Model
import Settings
import TLS

/// What a context says of certificates and users, with the files read that it names.
struct ContextSecurity {
    let context: ClientSettings.Context
    /// The client file; paths in it begin in its folder.
    let file: String

    /// Completes the options of a client.
    ///
    /// - Throws: ``ToolFailure`` if a file cannot be read, or if nobody tells the password.
    func apply(to options: inout ClientOptions) throws {
        if let encryption = context.encryption { options.tls = try tls(encryption) }
        options.tls?.filesRefused = { error in
            Terminal.say("warning: the certificates stay as they were: \(error)")
        }
        if let login = context.login { options.login = try read(login) }
        if Self.showsSecret(context) {
            Terminal.say(
                "warning: context '\(context.name)' sends the secret itself, and others on the "
                    + "network can read it: set tls"
            )
        }
    }

    /// Whether what shows who logs in goes over a network that everybody can read.
    static func showsSecret(_ context: ClientSettings.Context) -> Bool {
        guard context.encryption == nil, let mechanism = context.login?.mechanism else {
            return false
        }
        return [.plain, .oauthBearer].contains(mechanism)
            && !context.bootstrap.allSatisfy(\.isLoopback)
    }

    private func tls(_ encryption: ClientSettings.Encryption) throws -> ClientTLS {
        let authorities = encryption.authorities.map(path)
        do throws(TLSError) {
            guard let certificate = encryption.certificate, let key = encryption.key else {
                return ClientTLS(
                    trusting: try TLSTrust(authorities: authorities),
                    serverName: encryption.serverName
                )
            }
            warnIfOthersCanRead(path(key))
            let files = TLSFiles(
                certificate: path(certificate),
                key: path(key),
                authorities: authorities
            )
            return ClientTLS(try TLSIdentity(files), serverName: encryption.serverName)
        } catch {
            throw failure("\(error)")
        }
    }

    private func read(_ login: ClientSettings.Login) throws -> ClientLogin {
        if case .tokenFile(let name) = login.secret {
            let path = path(name)
            warnIfOthersCanRead(path)
            // Tokens live for minutes: the file has another one at the next login.
            return .token { try Self.firstLine(of: path) }
        }
        let user = login.user ?? ""
        let first = try password(of: user, login.secret)
        // A pipe tells the password once, and a second reader might wait for ever.
        guard case .passwordFile(let name) = login.secret, Self.isRegularFile(path(name)) else {
            return .password(user: user, password: first, mechanism: login.mechanism)
        }
        let source = path(name)
        return .changingPassword(
            user: user,
            // The file may have been there only for the start.
            read: { (try? Self.firstLine(of: source)) ?? first },
            mechanism: login.mechanism
        )
    }

    private func password(
        of user: String,
        _ secret: ClientSettings.Login.Secret?
    ) throws -> String {
        switch secret {
        case .password(let password):
            warnIfOthersCanRead(file)
            return password
        case .passwordFile(let name), .tokenFile(let name):
            warnIfOthersCanRead(path(name))
            do { return try Self.firstLine(of: path(name)) } catch { throw failure("\(error)") }
        case nil:
            // Scripts fill it from a file, which may begin with a byte order mark.
            if let password = Terminal.environment("MARTLET_PASSWORD") {
                return String(fileText: Array(password.utf8))
            }
            let question = "Password of \(user) for \(context.name)"
            if let password = Terminal.password(question), !password.isEmpty { return password }
            throw failure(
                "no password for \(user): give password_file, or set MARTLET_PASSWORD"
            )
        }
    }

    private func failure(_ reason: String) -> ToolFailure {
        ToolFailure(.usage, "context '\(context.name)' in \(file): \(reason)")
    }

    // MARK: Files

    /// A path as it stands in the file, from the file's folder on, or from the user's home.
    func path(_ text: String) -> String {
        if text.hasPrefix("/") { return text }
        if text.hasPrefix("~/"), let home = Terminal.home() {
            return home + text.dropFirst()
        }
        let folder = file.lastIndex(of: "/").map { file[...$0] } ?? ""
        return folder + text
    }

    /// A file that holds a secret, and why it cannot be had.
    private struct UnreadableFile: Error, CustomStringConvertible {
        let description: String
    }

    /// The first line of a small file.
    static func firstLine(of path: String) throws -> String {
        func failure(_ reason: String) -> UnreadableFile {
            UnreadableFile(description: "\(path): \(reason)")
        }
        guard let file = fopen(path, "re") else {
            throw failure(String(cString: strerror(errno)))
        }
        defer { fclose(file) }
        var bytes = [UInt8](repeating: 0, count: 64 << 10)
        let count = fread(&bytes, 1, bytes.count, file)
        let line = String(fileText: bytes[..<count]).prefix { !["\n", "\r", "\r\n"].contains($0) }
        guard count < bytes.count, !line.isEmpty else {
            throw failure(line.isEmpty ? "it is empty" : "it is too large")
        }
        return String(line)
    }

    private static func isRegularFile(_ path: String) -> Bool {
        var status = stat()
        return stat(path, &status) == 0 && status.st_mode & S_IFMT == S_IFREG
    }

    /// Says so if others than its owner can read a secret.
    private func warnIfOthersCanRead(_ path: String) {
        var status = stat()
        guard stat(path, &status) == 0, Self.isOpen(mode: status.st_mode, owner: status.st_uid)
        else { return }
        Terminal.say("warning: others can read \(path): chmod go= \(path)")
    }

    /// Whether too many can read a secret's file; what root shares with a group is its own choice.
    static func isOpen(mode: mode_t, owner: uid_t) -> Bool {
        mode & (owner == 0 ? 0o007 : 0o077) != 0
    }
}
