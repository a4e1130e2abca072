import Daemon
import Glibc
import KafkaClient
import Model
import Settings
import TLS

extension ActivatorSettings {
    /// The unit whose instances messages start.
    var template: String { "\(name)@.service" }

    /// Where the daemon's unit makes its folder.
    var files: MessageFiles { MessageFiles(folder: "/run/martlet-activatord/\(name)") }

    /// A message that is larger than these limits is rejected without being read.
    var recordLimits: RecordLimits {
        var limits = RecordLimits()
        limits.valueBytesMax = valueBytesMax
        limits.headersMax = MessageEnvironment.headersMax
        // Far more than fits into an environment, because a repeated header counts only once there.
        limits.keyAndHeadersBytesMax = 1 << 20
        return limits
    }

    /// Who the daemon is.
    var introduction: String {
        "messages of \(topic) start \(template), \(maxConcurrent) at a time, in group \(group)"
    }

    /// What is wrong with the template, by the properties of one instance; nil if nothing is.
    func flaw(of properties: [String: [String]], instance: String) -> String? {
        let folder = "/run/martlet-activatord/%p"
        // Without these a unit would do nothing with its message, and succeed.
        guard properties["StandardInput"] == ["file"] else {
            return "it needs StandardInput=file:\(folder)/%i.value"
        }
        guard properties["EnvironmentFiles"]?.contains(files.environment(of: instance)) == true
        else {
            return "it needs EnvironmentFile=\(folder)/%i.env"
        }
        guard properties["RemainAfterExit"] == ["0"] else {
            return "it would never end with RemainAfterExit=yes"
        }
        guard properties["Restart"] == ["no"] else {
            return "it needs Restart=no, because the broker repeats messages"
        }
        return nil
    }

    /// The properties that ``flaw(of:instance:)`` looks at.
    static let checkedProperties = [
        "StandardInput", "EnvironmentFiles", "RemainAfterExit", "Restart",
    ]

    /// How to talk to the brokers; reads the files that the settings name.
    func clientOptions() throws(DaemonFailure) -> ClientOptions {
        var options = ClientOptions()
        options.clientID = "martlet-activatord@\(name)"
        if let encryption { options.tls = try Self.tls(encryption) }
        guard let login else { return options }
        switch login.secret {
        case .tokenFile(let file): options.login = .token { try Self.firstLine(of: file) }
        case .passwordFile(let file):
            let first = try Self.firstLine(of: file)
            options.login = .changingPassword(
                user: login.user ?? "",
                // The file may have been there only for the start.
                read: { (try? Self.firstLine(of: file)) ?? first },
                mechanism: login.mechanism
            )
        case .password, nil: break
        }
        return options
    }

    /// Reads the files that a start needs, as far as they are no credentials of the unit.
    func checkFiles() throws(DaemonFailure) {
        if let encryption {
            let names: [String?] = [encryption.authorities, encryption.certificate, encryption.key]
            if !names.contains(where: { SettingsPath.isCredential($0 ?? "") }) {
                _ = try Self.tls(encryption)
            }
        }
        if let login, case .passwordFile(let file) = login.secret,
            !SettingsPath.isCredential(file)
        {
            _ = try Self.firstLine(of: file)
        }
    }

    private static func tls(
        _ encryption: ClientSettings.Encryption
    ) throws(DaemonFailure) -> ClientTLS {
        let authorities = encryption.authorities.map(SettingsPath.file)
        do throws(TLSError) {
            guard let certificate = encryption.certificate, let key = encryption.key else {
                let trust = try TLSTrust(authorities: authorities)
                return ClientTLS(trusting: trust, serverName: encryption.serverName)
            }
            let files = TLSFiles(
                certificate: SettingsPath.file(certificate),
                key: SettingsPath.file(key),
                authorities: authorities
            )
            return ClientTLS(try TLSIdentity(files), serverName: encryption.serverName)
        } catch {
            throw DaemonFailure(status: .config, reason: "tls: \(error)")
        }
    }

    private static func firstLine(of name: String) throws(DaemonFailure) -> String {
        let path = SettingsPath.file(name)
        let file = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK)
        guard file >= 0 else {
            throw DaemonFailure(
                status: .config,
                reason: "\(path): \(String(cString: strerror(errno)))"
            )
        }
        defer { close(file) }
        var bytes = [UInt8](repeating: 0, count: 64 << 10)
        let count = max(0, read(file, &bytes, bytes.count))
        let text = ByteOrderMark.removed(from: bytes[..<count])
        let line = text.prefix { $0 != UInt8(ascii: "\n") && $0 != UInt8(ascii: "\r") }
        guard count < bytes.count, !line.isEmpty else {
            throw DaemonFailure(status: .config, reason: "\(path) is empty, or too large")
        }
        return String(decoding: line, as: UTF8.self)
    }
}
