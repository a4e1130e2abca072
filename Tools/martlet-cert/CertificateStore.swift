import ArgumentParser
import Certificates
import Model
import ToolSupport

/// The option of everything that needs the authorities' keys.
struct StoreOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            "The folder with the authorities and all certificates.",
            valueName: "dir"
        )
    )
    var out = "martlet-certificates"

    func validate() throws {
        // The keys would be written to /authorities.
        guard !out.isEmpty else { throw ValidationError("--out needs a folder") }
    }
}

/// The option of everything that makes certificates.
struct DaysOptions: ParsableArguments {
    @Option(help: ArgumentHelp("How long new certificates are valid.", valueName: "days"))
    var days = 365

    func validate() throws {
        guard (1...3_650).contains(days) else {
            throw ValidationError("--days must be from 1 to 3650")
        }
    }
}

/// Two authorities, and a folder for each machine and each client that has certificates of them.
///
/// - Shape: `authorities/clients` and `authorities/peers`, `machines/HOST`, `clients/NAME`.
struct CertificateStore {
    let folder: String
    /// Signs what clients see, and what they show.
    let clients: StoredAuthority
    /// Signs what daemons show to each other.
    let peers: StoredAuthority
    private let validity: Validity

    /// Opens a folder; a process can do that only once, and others wait for its end.
    ///
    /// - Parameters:
    ///   - days: how long new certificates are valid.
    ///   - isNew: whether it may be made; else it must exist.
    init(_ options: StoreOptions, days: Int = 1, isNew: Bool = false) throws {
        folder = options.out
        let authorities = "\(folder)/authorities"
        guard isNew || !SmallFiles.names(in: authorities).isEmpty else {
            throw ToolFailure(
                .refused,
                "\(folder) holds no authority",
                advice: "Name the folder with --out, or make one: martlet cert init --help"
            )
        }
        let now = Terminal.wallClockMilliseconds / 1_000
        validity = Validity(now: now, days: days)
        try SmallFiles.makeFolder(authorities, mode: 0o700)
        // Lists are read and written back: two runs at once would lose each other's lines.
        try SmallFiles.lock(authorities)
        // A second authority, for one that is only kept elsewhere, would split the cluster.
        let mayMake = ["machines", "clients"].allSatisfy {
            SmallFiles.names(in: "\(options.out)/\($0)").isEmpty
        }
        clients = try StoredAuthority(
            in: "\(authorities)/clients",
            orMake: mayMake ? "Martlet clients' authority" : nil,
            now: now
        )
        peers = try StoredAuthority(
            in: "\(authorities)/peers",
            orMake: mayMake ? "Martlet peers' authority" : nil,
            now: now
        )
        try noteForgotten()
    }

    /// Tells the authorities of the certificates here that they lack, as an old copy of them does.
    ///
    /// Else a revocation would succeed, and leave out the very one that is in use.
    private func noteForgotten() throws {
        var files: [(String, StoredAuthority)] = []
        for name in SmallFiles.names(in: "\(folder)/machines") {
            files.append(("\(folder(of: name))/server.crt", clients))
            files.append(("\(folder(of: name))/peer.crt", peers))
        }
        for name in SmallFiles.names(in: "\(folder)/clients") {
            files.append(("\(folder(ofClient: name))/client.crt", clients))
        }
        var count = 0
        for (path, authority) in files {
            guard let found = try? certificate(path), try authority.hasForgotten(found) else {
                continue
            }
            try authority.note(found)
            count += 1
        }
        guard count > 0 else { return }
        let lacking = Words.count(count, "certificate")
        Terminal.say(
            "\(folder)/authorities may be an old copy: it has only now learnt of \(lacking). "
                + "It may lack others, which it cannot revoke, and later revocations. If you have "
                + "a newer copy, run this again with that."
        )
    }

    // MARK: Machines

    func folder(of machine: String) -> String { "\(folder)/machines/\(machine)" }

    /// Every machine, by name.
    func machines() throws -> [Machine] {
        try SmallFiles.names(in: "\(folder)/machines").compactMap { name in
            try certificate("\(folder(of: name))/peer.crt").map(Machine.init)
        }
    }

    /// Makes what a machine lacks, or all its certificates anew.
    ///
    /// - Parameters:
    ///   - isRenewed: whether certificates that are right are replaced, too.
    ///   - former: if keys are, the serial numbers to revoke; nil if keys are kept.
    func provide(_ machine: Machine, isRenewed: Bool = false, revoking former: Set<String>? = nil)
        throws
    {
        let folder = folder(of: machine.name)
        try SmallFiles.makeFolder(folder, mode: 0o700)
        let name = String(machine.name.prefix(64))
        try provide(
            "server",
            in: folder,
            CertificateTemplate(
                commonName: name,
                hosts: machine.hosts,
                validity: validity,
                uses: [.server]
            ),
            by: clients,
            isRenewed: isRenewed,
            revoking: former
        )
        // Last, since it says which daemons there are.
        try provide(
            "peer",
            in: folder,
            CertificateTemplate(
                commonName: name,
                hosts: machine.hosts,
                uris: machine.uris,
                validity: validity
            ),
            by: peers,
            isRenewed: isRenewed,
            revoking: former
        )
    }

    /// Gives every machine and client what follows from all others: who is revoked, and addresses.
    func spread() throws {
        let machines = try machines()
        try warnOfLostRevocations(machines)
        for machine in machines {
            let folder = folder(of: machine.name)
            for (authority, name) in [(clients, "client"), (peers, "peer")] {
                let certificate = authority.authority.certificate.pem
                try SmallFiles.write(certificate, to: "\(folder)/\(name)-ca.crt", mode: 0o644)
                let revoked = try authority.revoked
                try SmallFiles.write(revoked, to: "\(folder)/\(name)-revoked", mode: 0o644)
            }
            for fragment in DaemonFragment.all(of: machine) {
                try SmallFiles.write(fragment.text, to: "\(folder)/\(fragment.file)", mode: 0o644)
            }
        }
        let addresses = machines.flatMap(DaemonFragment.addresses)
        for client in SmallFiles.names(in: "\(folder)/clients") {
            let folder = self.folder(ofClient: client)
            let authority = clients.authority.certificate.pem
            try SmallFiles.write(authority, to: "\(folder)/ca.crt", mode: 0o644)
            guard !addresses.isEmpty else { continue }
            let settings = Self.clientSettings(SmallFiles.whole(folder), addresses)
            try SmallFiles.write(settings, to: "\(folder)/client.yaml", mode: 0o644)
        }
    }

    /// Names the lists that will lack a revocation once the authorities' own are spread.
    private func warnOfLostRevocations(_ machines: [Machine]) throws {
        for name in SmallFiles.names(in: "\(folder)/machines")
        where !machines.contains(where: { $0.name == name }) {
            guard try SmallFiles.read("\(folder(of: name))/peer-revoked") != nil else { continue }
            Terminal.say("\(folder(of: name)) lacks peer.crt, so its lists get no new revocations.")
        }
        for (authority, name) in [(clients, "client"), (peers, "peer")] {
            var lost: Set<String> = []
            for machine in machines {
                let start = "\(folder(of: machine.name))/\(name)"
                // The list of a former authority means nothing to a new one.
                guard try SmallFiles.read("\(start)-ca.crt") == authority.authority.certificate.pem
                else { continue }
                let list = try SmallFiles.read("\(start)-revoked") ?? ""
                lost.formUnion(RevokedList.serials(in: list))
            }
            lost.subtract(RevokedList.serials(in: try authority.revoked))
            guard !lost.isEmpty else { continue }
            Terminal.say(
                "\(authority.folder)/revoked may be an old copy. It lacks numbers that the "
                    + "machines' lists had until now: \(lost.sorted().joined(separator: ", ")). "
                    + "To keep these refused, add a line for each to it, and run this again. Also "
                    + "revoke their owners by name, since these may have got new certificates."
            )
        }
    }

    // MARK: Clients

    func folder(ofClient name: String) -> String { "\(folder)/clients/\(name)" }

    /// Makes what a client lacks, or its certificate anew.
    func provide(client name: String, isRenewed: Bool = false, revoking former: Set<String>? = nil)
        throws
    {
        let folder = folder(ofClient: name)
        try SmallFiles.makeFolder(folder, mode: 0o700)
        let template = CertificateTemplate(commonName: name, validity: validity, uses: [.client])
        try provide(
            "client",
            in: folder,
            template,
            by: clients,
            isRenewed: isRenewed,
            revoking: former
        )
    }

    private static func clientSettings(_ folder: String, _ addresses: [Address]) -> String {
        """
        # For ~/.config/martlet/client.yaml, or point there with XDG_CONFIG_HOME.
        context: secure
        contexts:
          secure:
            bootstrap: "\(addresses.map(\.description).joined(separator: ","))"
            tls:
              ca: "\(folder)/ca.crt"
              certificate: "\(folder)/client.crt"
              key: "\(folder)/client.key"

        """
    }

    // MARK: Certificates

    /// Whether a certificate in the folder of a machine or a client ends before a time.
    ///
    /// - Parameter end: seconds since 1970.
    func hasFile(of name: String, endingBefore end: Int64) -> Bool {
        let (machine, client) = (folder(of: name), folder(ofClient: name))
        for path in ["\(machine)/server.crt", "\(machine)/peer.crt", "\(client)/client.crt"] {
            if let found = try? certificate(path), found.validity.notAfter < end { return true }
        }
        return false
    }

    /// Makes `NAME.key` and `NAME.crt`, as far as they are missing, wrong or to be renewed.
    private func provide(
        _ name: String,
        in folder: String,
        _ template: CertificateTemplate,
        by authority: StoredAuthority,
        isRenewed: Bool,
        revoking former: Set<String>?
    ) throws {
        let (keyPath, path) = ("\(folder)/\(name).key", "\(folder)/\(name).crt")
        // Somebody else may have the key of a revoked certificate, and could use the new one.
        // A renewal also replaces a certificate that cannot be read.
        let isRevoked = try (try? certificate(path)).map(authority.hasRevoked) ?? false
        var kept = former != nil || isRevoked ? nil : try SmallFiles.read(keyPath)
        if let old = kept.flatMap({ try? PrivateKey(pem: $0) }),
            try authority.hasRevoked(key: old, of: template.commonName)
        {
            kept = nil
        }
        let key = try certificates(of: keyPath) {
            if let kept { try PrivateKey(pem: kept) } else { try PrivateKey() }
        }
        if !isRenewed, kept != nil, let old = try certificate(path),
            old.hosts.map(DaemonPlace.canonical) == template.hosts, old.uris == template.uris,
            try certificates(of: path, { try key.fits(old) })
        {
            return
        }
        let made = try authority.certify(key, as: template)
        // After the signing, since a name with only revoked certificates is not renewed. Before the
        // writing, since it is no longer due then. So a second run finishes one that was killed.
        if let former {
            let valid = try authority.issued(to: made.owner)
            try authority.revoke(valid.filter { former.contains($0.serial) })
        }
        if kept == nil { try SmallFiles.write(key.pem, to: keyPath, mode: 0o600) }
        try SmallFiles.write(made.pem, to: path, mode: 0o644)
        Terminal.put("wrote \(path), valid until \(Day.text(made.validity.notAfter))\n")
    }

    private func certificate(_ path: String) throws -> Certificate? {
        guard let text = try SmallFiles.read(path) else { return nil }
        return try certificates(of: path) { try Certificate(pem: text) }
    }
}
