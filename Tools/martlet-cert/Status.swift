import ArgumentParser
import Certificates
import KafkaClient
import Model
import Settings
import ToolSupport

struct Status: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "status",
        abstract: "Shows which certificates end when: in files, and those that servers show.",
        usage: "martlet cert status [<host:port> ...] [<option> ...]",
        discussion: """
            It looks into /etc/martlet/tls and the folder of `martlet cert init`, and asks the \
            brokers that the cluster names, the controllers of this machine's settings, and the \
            addresses that are given. It ends with 1 if a certificate has ended or soon will, or \
            if one that is installed or that a server shows is revoked.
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
        for address in address where Address(address) == nil {
            throw ValidationError("'\(address)' is no address; one looks like b1.example:9093")
        }
    }

    func perform() async throws {
        let now = Terminal.wallClockMilliseconds / 1_000
        var rows = files(now)
        let (addresses, silence) = await addresses()
        if let silence { Terminal.say("martlet cert status: \(silence)") }
        let answers = await withTaskGroup(of: CertificateRow.self) { group in
            for address in addresses {
                group.addTask {
                    do {
                        let found = try await ServerProbe.certificate(of: address)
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
            rows[index].isRevoked = rows[index].serial.map { revoked.contains($0.lowercased()) }
        }
        if output.isJSON(cluster) {
            try Terminal.put(json: rows)
        } else {
            show(rows)
        }
        if rows.contains(where: needsCare) { throw ExitCode(ToolStatus.refused.rawValue) }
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
        let lines = lists.compactMap { try? SmallFiles.read($0) }
            .flatMap { $0.split(separator: "\n") }
        return Set(lines.map { $0.prefix(while: \.isHexDigit).lowercased() })
    }

    private func show(_ rows: [CertificateRow]) {
        guard !rows.isEmpty else { return Terminal.put("there are no certificates\n") }
        var table = TextTable(["where", "of", "ends", "days"], rightAligned: [3])
        for row in rows {
            let left = row.daysLeft.map { $0 < 0 ? "ended" : "\($0)" } ?? "-"
            let days = row.isRevoked == true ? "revoked" : left
            table.add([row.place, row.name ?? "-", row.ends ?? row.problem ?? "-", days])
        }
        Terminal.put(table.text)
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
                    let certificate = try Certificate(pem: try SmallFiles.read(path) ?? "")
                    return CertificateRow(place: path, certificate, now)
                } catch let failure as ToolFailure {
                    return CertificateRow(place: path, problem: failure.message)
                } catch {
                    return CertificateRow(place: path, problem: "\(error)")
                }
            }
        }
    }

    /// Listeners to ask, and why those of the cluster are not among them.
    private func addresses() async -> (found: Set<Address>, silence: String?) {
        var found = Set(address.compactMap { Address($0) })
        for name in SmallFiles.names(in: etc) where name.hasSuffix(".yaml") {
            let path = "\(etc)/\(name)"
            let controllers =
                (try? ControllerSettings.load(path: path))?.peers.controllers
                ?? (try? BrokerSettings.load(path: path))?.peers.controllers ?? []
            found.formUnion(controllers.map(\.address))
        }
        do {
            let brokers = try await cluster.withClient("martlet-cert") { client in
                _ = try await client.describe(topics: [])
                return await client.brokerAddresses()
            }
            found.formUnion(brokers.values)
            return (found, nil)
        } catch let failure as ToolFailure {
            return (found, "the brokers are not asked: \(failure.message)")
        } catch {
            return (found, "the brokers are not asked: \(error)")
        }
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

    init(place: String, _ certificate: Certificate, _ now: Int64) {
        self.place = place
        name = certificate.commonName
        issuer = certificate.issuerName
        serial = certificate.serial
        ends = Day.text(certificate.validity.notAfter)
        let seconds = certificate.validity.notAfter - now
        daysLeft = Int(seconds < 0 ? -1 + (seconds + 1) / 86_400 : seconds / 86_400)
    }

    init(place: String, problem: String) {
        self.place = place
        self.problem = problem
    }
}
