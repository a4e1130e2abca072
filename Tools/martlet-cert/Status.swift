import ArgumentParser
import Certificates
import KafkaClient
import Model
import Settings
import ToolSupport

struct Status: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "status",
        abstract: "Shows which certificates end when: in files, and in all daemons.",
        usage: "martlet cert status [<host:port> ...] [<option> ...]",
        discussion: """
            It looks into /etc/martlet/tls and the folder of `martlet cert init`, and asks all \
            brokers and controllers which certificates they use: for clients and HTTP, and for \
            each other. That goes through the brokers' port for clients, and needs the right to \
            describe the cluster. At the addresses that are given, and where a daemon does not \
            tell, it looks at the certificate that the port shows. It ends with 1 if a \
            certificate has ended or soon will, if one that is installed or in use is revoked, or \
            if a file or a given address shows none. It ends with 69 if no broker answers and no \
            certificate is found.
            """
    )

    @Argument(help: "Further listeners to ask: HOST:PORT.")
    var address: [String] = []

    @Option(help: ArgumentHelp("What soon means.", valueName: "days"))
    var within = 30

    @Option(help: ArgumentHelp("Where the daemons' settings are.", valueName: "dir"))
    var etc = "/etc/martlet"

    @OptionGroup var store: StoreOptions

    @OptionGroup var output: OutputOptions

    @OptionGroup var cluster: ClusterOptions

    func validate() throws {
        guard !etc.isEmpty else { throw ValidationError("--etc needs a folder") }
        for address in address where Address(address) == nil {
            throw ValidationError("'\(address)' is no address; one looks like b1.example:9093")
        }
    }

    func perform() async throws {
        let now = Terminal.wallClockMilliseconds / 1_000
        var rows = files(now)
        // Daemons may have no certificates, but these have to.
        let expected = Set(rows.map(\.place) + address.compactMap { Address($0)?.description })
        let (daemons, addresses) = await askDaemons()
        rows += daemons.flatMap { CertificateRow.rows(of: $0, now) }
        let answers = await withTaskGroup(of: CertificateRow.self) { group in
            for address in addresses {
                group.addTask {
                    do {
                        let found = try await ServerProbe.chain(of: address)
                        return CertificateRow(place: "\(address)", found, now)
                    } catch {
                        return CertificateRow(place: "\(address)", problem: "\(error)")
                    }
                }
            }
            return await group.reduce(into: []) { $0.append($1) }
        }
        rows += answers.sorted { $0.place < $1.place }
        let revoked = revokedSerials()
        for index in rows.indices {
            rows[index].isRevoked = rows[index].serial.map {
                revoked.contains(RevokedList.serial($0))
            }
        }
        if output.isJSON(cluster) {
            try Terminal.put(json: rows)
        } else {
            try show(rows)
        }
        if rows.contains(where: {
            needsCare($0) || $0.problem != nil && expected.contains($0.place)
        }) {
            throw ExitCode(ToolStatus.refused.rawValue)
        }
        if daemons.isEmpty, rows.allSatisfy({ $0.problem != nil }) {
            throw ExitCode(ToolStatus.unreachable.rawValue)
        }
    }

    /// Whether somebody has to do something about a certificate.
    private func needsCare(_ row: CertificateRow) -> Bool {
        guard row.isRevoked == true else { return row.daysLeft.map { $0 < within } ?? false }
        // A revoked one stays in the folder of `martlet cert init`, where it does no harm.
        return !["machines", "clients"].contains { row.place.hasPrefix("\(store.out)/\($0)/") }
    }

    /// The serial numbers in the authorities' lists and in those that are installed.
    private func revokedSerials() -> Set<String> {
        let lists = [
            "\(store.out)/authorities/clients/revoked", "\(store.out)/authorities/peers/revoked",
            "\(etc)/tls/client-revoked", "\(etc)/tls/peer-revoked",
        ]
        return Set(lists.compactMap { try? SmallFiles.read($0) }.flatMap(RevokedList.serials))
    }

    private func show(_ rows: [CertificateRow]) throws {
        guard !rows.isEmpty else { return Terminal.put("no certificate was found\n") }
        var table = TextTable(["where", "of", "ends", "days"], rightAligned: [3])
        for row in rows {
            let left = row.daysLeft.map { $0 < 0 ? "ended" : "\($0)" } ?? "-"
            let days = row.isRevoked == true ? "revoked" : left
            table.add([row.place, row.name ?? "-", row.ends ?? row.problem ?? "-", days])
        }
        _ = try Terminal.deliver(Array(table.text.utf8), to: 1)
    }

    // MARK: What is asked

    /// Certificates in files; one that cannot be read is shown as such.
    private func files(_ now: Int64) -> [CertificateRow] {
        let root = store.out
        let clients = SmallFiles.names(in: "\(root)/clients").map { "\(root)/clients/\($0)" }
        let machines = SmallFiles.names(in: "\(root)/machines").map { "\(root)/machines/\($0)" }
        let authorities = ["clients", "peers"].map { "\(root)/authorities/\($0)" }
        return (["\(etc)/tls"] + authorities + machines + clients).flatMap { folder in
            // Each folder has copies of the authorities' own.
            let isCopy = folder.hasPrefix("\(root)/machines") || folder.hasPrefix("\(root)/clients")
            return SmallFiles.names(in: folder).filter {
                $0.hasSuffix(".crt") && !(isCopy && $0.hasSuffix("ca.crt"))
            }
            .map { name in
                let path = "\(folder)/\(name)"
                do {
                    let chain = try Certificate.all(pem: try SmallFiles.read(path) ?? "")
                    return CertificateRow(place: path, chain, now)
                } catch let failure as ToolFailure {
                    return CertificateRow(place: path, problem: failure.message)
                } catch {
                    return CertificateRow(place: path, problem: "\(error)")
                }
            }
        }
    }

    /// What the daemons tell, and the listeners that have to be looked at beside that.
    private func askDaemons() async -> ([DaemonCertificates], listeners: Set<Address>) {
        var (daemons, brokers): ([DaemonCertificates], [Int32: Address]) = ([], [:])
        do {
            (daemons, brokers) = try await cluster.withClient("martlet-cert") { client in
                _ = try await client.describe(topics: [])
                let brokers = await client.brokerAddresses()
                return (await client.certificates(of: brokers), brokers)
            }
        } catch {
            let reason = (error as? ToolFailure)?.message ?? "\(error)"
            Terminal.say("martlet cert status: the brokers are not asked: \(reason)")
        }
        func hasTold(_ id: Int32, isController: Bool) -> Bool {
            daemons.contains { $0.id == id && $0.isController == isController && $0.problem == nil }
        }
        var listeners = Set(address.compactMap { Address($0) })
        listeners.formUnion(brokers.filter { !hasTold($0.key, isController: false) }.values)
        for name in SmallFiles.names(in: etc) where name.hasSuffix(".yaml") {
            let path = "\(etc)/\(name)"
            let controllers =
                (try? ControllerSettings.load(path: path))?.peers.controllers
                ?? (try? BrokerSettings.load(path: path))?.peers.controllers ?? []
            let silent = controllers.filter { !hasTold($0.id.rawValue, isController: true) }
            listeners.formUnion(silent.map(\.address))
        }
        return (daemons, listeners)
    }
}

/// A certificate as it is listed.
struct CertificateRow: Encodable, Sendable {
    var place: String
    var name: String?
    var issuer: String?
    var serial: String?
    /// Its last day.
    var ends: String?
    /// Negative if it has ended.
    var daysLeft: Int?
    /// Whether it stands in a list of revoked certificates.
    var isRevoked: Bool?
    /// Why there is nothing to show.
    var problem: String?

    /// The row of the first certificate; the authorities above it may be among the others.
    init(place: String, _ chain: [Certificate], _ now: Int64) {
        self.place = place
        guard let certificate = chain.first else {
            problem = "it shows no certificate"
            return
        }
        let above = certificate.limitingAuthority(among: chain)
        let note = above.map { " (ends with its authority \($0.commonName))" } ?? ""
        name = certificate.commonName + note
        issuer = certificate.issuerName
        serial = certificate.serial
        setEnd((above ?? certificate).validity.notAfter, now)
    }

    /// The rows of what a daemon tells.
    static func rows(of daemon: DaemonCertificates, _ now: Int64) -> [CertificateRow] {
        let who = "\(daemon.isController ? "controller" : "broker") \(daemon.id)"
        guard !daemon.certificates.isEmpty else {
            return [CertificateRow(place: who, problem: daemon.problem ?? "it has no certificates")]
        }
        let uses = [
            "server": daemon.isController ? "HTTP" : "clients, HTTP", "peer": "peers",
            "server_ca": "authority of clients", "peer_ca": "authority of peers",
        ]
        return daemon.certificates.map { certificate in
            let use = uses[certificate.purpose] ?? certificate.purpose
            var row = CertificateRow(place: "\(who): \(use)", problem: nil)
            (row.name, row.issuer) = (certificate.name, certificate.issuer)
            row.serial = certificate.serial
            row.setEnd(min(max(0, certificate.notAfter), latestEnd), now)
            return row
        }
    }

    /// The last second of the year 9999: no certificate can name a later one.
    private static let latestEnd: Int64 = 253_402_300_799

    private mutating func setEnd(_ end: Int64, _ now: Int64) {
        ends = Day.text(end)
        let seconds = end - now
        daysLeft = Int(seconds < 0 ? -1 + (seconds + 1) / 86_400 : seconds / 86_400)
    }

    init(place: String, problem: String?) {
        self.place = place
        self.problem = problem
    }
}
