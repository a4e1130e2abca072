import Glibc

/// The folder in which messages wait for their units; systemd reads them there as root.
struct MessageFiles: Sendable {
    /// A file cannot be written.
    struct Failure: Error, CustomStringConvertible {
        let description: String
    }

    let folder: String

    /// The file for `StandardInput=`.
    func value(of instance: String) -> String { "\(folder)/\(instance).value" }

    /// The file for `EnvironmentFile=`.
    func environment(of instance: String) -> String { "\(folder)/\(instance).env" }

    /// Writes both files of a message.
    func write(_ instance: String, value: [UInt8], environment: [UInt8]) throws(Failure) {
        try write(value, to: self.value(of: instance))
        try write(environment, to: self.environment(of: instance))
    }

    /// Removes what there is of them.
    func remove(_ instance: String) {
        unlink(value(of: instance))
        unlink(environment(of: instance))
    }

    private func write(_ bytes: [UInt8], to path: String) throws(Failure) {
        func failure() -> Failure {
            Failure(description: "cannot write \(path): \(String(cString: strerror(errno)))")
        }
        // A program may open /dev/stdin again, as its own user. The folder keeps all others out.
        let file = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC, 0o600)
        guard file >= 0 else { throw failure() }
        defer { close(file) }
        guard fchmod(file, 0o644) == 0 else { throw failure() }
        var rest = bytes[...]
        while !rest.isEmpty {
            let count = rest.withUnsafeBytes { Glibc.write(file, $0.baseAddress, $0.count) }
            if count < 0, errno == EINTR { continue }
            guard count > 0 else { throw failure() }
            rest = rest.dropFirst(count)
        }
    }
}
