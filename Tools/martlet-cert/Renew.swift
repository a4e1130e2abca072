import ArgumentParser
import Certificates
import ToolSupport

struct Renew: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "renew",
        abstract: "Makes new certificates for machines and clients that have some.",
        usage: "martlet cert renew [<name> ...] [--new-keys] [<option> ...]",
        discussion: """
            Without a name all are renewed. Install them again and reload the daemons; connections \
            stay open. Keys are kept, unless --new-keys is given: for a key that someone else may \
            have. The former certificates are then revoked. The key of a revoked certificate is \
            never kept.
            """
    )

    @Argument(help: "Machines and clients; all, if none is named.")
    var name: [String] = []

    @Option(
        help: ArgumentHelp("Only those that end within so many days.", valueName: "days")
    )
    var within: Int?

    @Flag(help: "Make new keys, too, and revoke the former certificates.")
    var newKeys = false

    @OptionGroup var validity: DaysOptions

    @OptionGroup var options: StoreOptions

    func validate() throws {
        guard (0...36_500).contains(within ?? 0) else {
            throw ValidationError("--within must be from 0 to 36500")
        }
    }

    func perform() async throws {
        let store = try CertificateStore(options, days: validity.days)
        try await Interruption.finishFirst { try renew(in: store) }
    }

    private func renew(in store: CertificateStore) throws {
        let machines = try store.machines()
        let clients = SmallFiles.names(in: "\(store.folder)/clients")
        for name in name
        where !clients.contains(name) && !machines.contains(where: { $0.name == name }) {
            throw ToolFailure(.refused, "\(store.folder) has no machine and no client '\(name)'")
        }
        // What a renewal has written before it was killed is not due any more, and yet nobody
        // was told to install it. This file is there until somebody is.
        let mark = "\(store.folder)/unfinished-renewal"
        let wasUnfinished = try SmallFiles.read(mark) != nil
        var count = 0
        func renewIfDue(_ candidate: String, _ provide: (Set<String>?) throws -> Void) throws {
            guard name.isEmpty || name.contains(candidate) else { return }
            let former = try [store.clients, store.peers].map {
                ($0, try $0.issued(to: candidate))
            }
            // If all its certificates are revoked, it gets a new one only when it is named.
            guard !name.isEmpty || former.contains(where: { !$0.1.isEmpty }) else { return }
            if let within {
                let end = Terminal.wallClockMilliseconds / 1_000 + Int64(within) * 86_400
                let isSoon = former.contains { _, issued in
                    issued.map(\.validity.notAfter).max().map { $0 < end } ?? false
                }
                // The one that lasts longest may be an older one, or may never have been written.
                guard isSoon || store.hasFile(of: candidate, endingBefore: end) else { return }
            }
            let serials = former.flatMap { $0.1 }.map(\.serial)
            if count == 0 {
                try SmallFiles.write("Run martlet cert renew again.\n", to: mark, mode: 0o644)
            }
            try provide(newKeys ? Set(serials) : nil)
            count += 1
        }
        for machine in machines {
            try renewIfDue(machine.name) { former in
                try store.provide(machine, isRenewed: true, revoking: former)
                // In a turn of its own, a client of that name would revoke what was just made.
                guard clients.contains(machine.name) else { return }
                try store.provide(client: machine.name, isRenewed: true, revoking: former)
            }
        }
        for client in clients where !machines.contains(where: { $0.name == client }) {
            try renewIfDue(client) { former in
                try store.provide(client: client, isRenewed: true, revoking: former)
            }
        }
        try store.spread()
        guard count > 0 || wasUnfinished else { return Terminal.put("nothing is due\n") }
        if newKeys, machines.contains(where: { name.isEmpty || name.contains($0.name) }) {
            Terminal.say(Revoke.peerCaveat)
        }
        advise(afterUnfinished: wasUnfinished)
        try SmallFiles.remove(mark)
    }

    /// Says what is to be installed.
    private func advise(afterUnfinished: Bool) {
        var what = "them on their machines"
        // A machine without the new lists would go on believing the former keys.
        if newKeys { what = "them and the lists of revoked ones on every machine" }
        if afterUnfinished {
            Terminal.put("an earlier renewal did not end, and may have renewed any certificate\n")
            what = "all certificates and the lists of revoked ones on every machine"
        }
        Terminal.put(
            """
            install \(what) (martlet cert install DIR), and then: \
            systemctl reload brokerd controllerd

            """
        )
    }
}
