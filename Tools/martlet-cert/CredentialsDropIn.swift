import ToolSupport

/// The drop-in by which systemd hands a daemon its certificates and keys.
struct CredentialsDropIn {
    /// The folder of the unit's drop-ins.
    let folder: String
    /// The folder of the certificates and keys.
    let files: String

    /// It has the name of the example that the package brings, and so takes its place.
    private var path: String { "\(folder)/credentials.conf" }

    /// Whether the unit gets the daemon's key from that folder already.
    var isInstalled: Bool {
        get throws {
            let lines = try SmallFiles.read(path)?.split(separator: "\n") ?? []
            return lines.contains { $0 == line("peer.key") }
        }
    }

    /// Writes it for the files with these names; one that is installed stays as it is.
    func write(_ names: [String]) throws {
        guard try !isInstalled else { return }
        let lines =
            ["# Written by martlet cert install --credentials.", "[Service]"] + names.map(line)
        try SmallFiles.makeFolder(folder, mode: 0o755)
        try SmallFiles.write(lines.map { "\($0)\n" }.joined(), to: path, mode: 0o644)
        Terminal.put("wrote \(path)\n")
    }

    private func line(_ name: String) -> String { "LoadCredential=\(name):\(files)/\(name)" }
}
