import ArgumentParser
import ToolSupport

struct Init: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "init",
        abstract: "Makes authorities, and certificates for machines and clients.",
        usage: "martlet cert init --broker <id=host> ... --controller <id=host> ...",
        discussion: """
            Each machine gets a folder that `martlet cert install` puts in place there. There are \
            two authorities: one for what clients see and show, one for what daemons show each \
            other. Keep the folder 'authorities' off the cluster: whoever has it can be anybody.

            Run it again, with the same folder, to add machines and clients; what exists is kept. \
            The first run also makes a certificate for the user 'admin', who may do everything.
            """
    )

    @Option(
        help: ArgumentHelp(
            "A broker and its host, more names of which follow after commas.",
            valueName: "id=host"
        )
    )
    var broker: [DaemonPlace] = []

    @Option(help: ArgumentHelp("A controller and its host.", valueName: "id=host"))
    var controller: [DaemonPlace] = []

    @Option(
        help: ArgumentHelp("A user who gets a certificate; may be repeated.", valueName: "name")
    )
    var client: [String] = []

    @OptionGroup var validity: DaysOptions

    @OptionGroup var options: StoreOptions

    func validate() throws {
        guard !broker.isEmpty || !controller.isEmpty || !client.isEmpty else {
            throw ValidationError("name a --broker, a --controller or a --client")
        }
        for name in client {
            let isName = name.unicodeScalars.allSatisfy {
                $0.value > 0x20 && $0 != "/" && $0 != "\"" && $0 != "\\" && $0.value != 0x7f
            }
            guard isName, !name.hasPrefix("."), (1...64).contains(name.utf8.count) else {
                throw ValidationError(
                    "'\(name)' is no name for a client: 1 to 64 letters or digits"
                )
            }
        }
        for place in broker + controller {
            guard let host = place.hostWithPort else { continue }
            throw ValidationError("'\(host)' is no host: give its name or address without a port")
        }
        if controller.contains(where: { $0.number == 0 }) {
            throw ValidationError("controllers are numbered from 1 on")
        }
    }

    func perform() async throws {
        let store = try CertificateStore(options, days: validity.days, isNew: true)
        try await Interruption.finishFirst { try fill(store) }
    }

    private func fill(_ store: CertificateStore) throws {
        let changed = try changedMachines(store)
        var clients = client
        if isFirstRun(store), !clients.contains(Administrator.name) {
            clients.append(Administrator.name)
        }
        let machines = Set(try store.machines().map(\.name)).union(changed.map(\.name))
        for name in clients {
            // Both would be revoked by one name.
            guard !machines.contains(name) else {
                throw ToolFailure(.refused, "'\(name)' is a machine, and cannot be a client")
            }
        }
        for machine in changed { try store.provide(machine) }
        for name in clients { try store.provide(client: name) }
        try store.spread()
        for machine in changed {
            let folder = store.folder(of: machine.name)
            Terminal.put("on \(machine.name): sudo martlet cert install \(folder)\n")
        }
        for name in clients {
            Terminal.put("for the user \(name): \(store.folder(ofClient: name))\n")
        }
    }

    /// Whether there is no client yet, or only what a first run has left that did not end.
    private func isFirstRun(_ store: CertificateStore) -> Bool {
        let clients = SmallFiles.names(in: "\(store.folder)/clients").map(store.folder(ofClient:))
        let machines = SmallFiles.names(in: "\(store.folder)/machines").map(store.folder(of:))
        // The folders get the authorities' certificates in the last step of a run.
        let files = (clients + machines).flatMap { SmallFiles.names(in: $0) }
        return clients.isEmpty || !files.contains { $0.hasSuffix("ca.crt") }
    }

    /// The machines that were named, with what they had before.
    private func changedMachines(_ store: CertificateStore) throws -> [Machine] {
        let known = try store.machines()
        var changed: [Machine] = []
        let wanted =
            broker.map { ($0, \Machine.brokers, "broker") }
            + controller.map { ($0, \Machine.controllers, "controller") }
        for (place, daemons, role) in wanted {
            let elsewhere = (known + changed).first {
                $0.name != place.hosts[0] && $0[keyPath: daemons].contains(place.number)
            }
            if let elsewhere {
                throw ToolFailure(
                    .refused,
                    "\(role) \(place.number) is on \(elsewhere.name)",
                    advice: "If it has moved: martlet cert revoke \(elsewhere.name), and remove "
                        + store.folder(of: elsewhere.name)
                )
            }
            let index = changed.firstIndex { $0.name == place.hosts[0] } ?? changed.endIndex
            if index == changed.endIndex {
                changed.append(known.first { $0.name == place.hosts[0] } ?? Machine(place.hosts))
            }
            changed[index].add(place, to: daemons)
        }
        return changed
    }
}
