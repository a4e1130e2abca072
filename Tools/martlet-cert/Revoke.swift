import ArgumentParser
import Certificates
import ToolSupport

struct Revoke: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "revoke",
        abstract: "Has the daemons refuse certificates before their end.",
        discussion: """
            All certificates of a machine or a client are meant, or the one with a serial number. \
            The daemons refuse them once every machine has the new list: install its folder again \
            and reload. Connections that are open stay open; restart a daemon to close them.
            """
    )

    @Argument(help: "A machine, a client or a serial number.")
    var name: [String]

    @OptionGroup var options: StoreOptions

    /// For who revokes the certificate of a machine.
    static let peerCaveat =
        "Who has a machine's revoked key is shut out only if all daemons have peer_tls.mode: on. "
        + "With optional, a daemon goes on without TLS."

    func perform() async throws {
        let store = try CertificateStore(options)
        try await Interruption.finishFirst { try revoke(in: store) }
    }

    private func revoke(in store: CertificateStore) throws {
        var unknown: [String] = []
        var revoked: [(StoredAuthority, owner: String)] = []
        for name in name {
            let found = try [store.clients, store.peers].map { ($0, try $0.issued(to: name)) }
            if found.allSatisfy(\.1.isEmpty) { unknown.append("'\(name)'") }
            for (authority, certificates) in found {
                try authority.revoke(certificates)
                if let first = certificates.first { revoked.append((authority, first.owner)) }
                for certificate in certificates {
                    Terminal.put("revoked \(certificate.serial) of \(certificate.commonName)\n")
                }
            }
        }
        // Also if nothing is new: an earlier run may have ended before this.
        try store.spread()
        try warnOfOthers(revoked)
        if revoked.contains(where: { $0.0.folder == store.peers.folder }) {
            Terminal.say(Self.peerCaveat)
        }
        if unknown.count < name.count {
            Terminal.put(
                """
                install the lists on every machine (martlet cert install DIR), and then: \
                systemctl reload brokerd controllerd

                """
            )
        }
        guard unknown.isEmpty else {
            let names = "\(unknown.joined(separator: ", ")) \(unknown.count == 1 ? "has" : "have")"
            throw ToolFailure(
                .refused,
                "\(names) no certificate here, or only revoked ones",
                advice: "Check the spelling: a mistyped name or number shuts nobody out. If an "
                    + "earlier run has failed half-way, the lists are written now: install them."
            )
        }
    }

    /// A renewal keeps the key, so one serial number may not shut a thief out.
    private func warnOfOthers(_ revoked: [(StoredAuthority, owner: String)]) throws {
        let now = Terminal.wallClockMilliseconds / 1_000
        let left = try revoked.filter { authority, owner in
            try authority.issued(to: owner).contains { $0.validity.notAfter >= now }
        }
        for owner in Set(left.map(\.owner)).sorted() {
            Terminal.say(
                "\(owner) has another certificate that is not revoked, and may be for the same "
                    + "key. If that key was stolen, revoke by name."
            )
        }
    }
}
