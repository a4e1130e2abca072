import Model

/// What a daemon's settings need for encrypted connections.
struct DaemonFragment {
    /// The name of the fragment's file and, usually, of the daemon's settings.
    let file: String
    let text: String

    /// Where `martlet cert install` puts files; a fragment names them there.
    static let folder = "/etc/martlet/tls"
    /// The ports of the first broker on a machine; each further one has its own, 10 higher.
    private static let (passwordPort, certificatePort) = (9093, 9094)

    /// Those of all daemons on a machine.
    static func all(of machine: Machine) -> [DaemonFragment] {
        machine.brokers.map { broker($0, on: machine) }
            + machine.controllers.map { number in
                DaemonFragment(file: "controllerd-\(number).yaml", text: "\(server)\n\(peers)")
            }
    }

    /// Where the brokers of a machine serve who shows a certificate.
    static func addresses(of machine: Machine) -> [Address] {
        machine.brokers.indices.map {
            Address(host: machine.name, port: certificatePort + 10 * $0)
        }
    }

    private static func broker(_ number: Int32, on machine: Machine) -> DaemonFragment {
        let step = 10 * (machine.brokers.firstIndex(of: number) ?? 0)
        let any = machine.name.contains(":") ? "::" : "0.0.0.0"
        func addresses(_ port: Int) -> String {
            """
                address: "\(Address(host: any, port: port + step))"
                advertised: "\(Address(host: machine.name, port: port + step))"
            """
        }
        let text = """
            client_listeners:
              # For clients that log in with a name and a password.
              secure:
            \(addresses(passwordPort))
                tls: on
                sasl: [SCRAM-SHA-512, SCRAM-SHA-256]
              # For clients that show a certificate, such as the administrator.
              certificates:
            \(addresses(certificatePort))
                tls: mutual
            \(server)
            super_users: ["User:\(Administrator.name)"]
            \(peers)
            """
        return DaemonFragment(file: "brokerd-\(number).yaml", text: text)
    }

    /// For clients, and for `http_tls`.
    private static let server = """
        tls:
          certificate: \(folder)/server.crt
          key: \(folder)/server.key
          client_ca: \(folder)/client-ca.crt
          revoked: \(folder)/client-revoked
        """

    /// `optional` at first: daemons that have no certificate yet can still join.
    private static let peers = """
        peer_tls:
          mode: optional
          certificate: \(folder)/peer.crt
          key: \(folder)/peer.key
          ca: \(folder)/peer-ca.crt
          revoked: \(folder)/peer-revoked

        """
}

/// The first user, who may do everything.
enum Administrator {
    static let name = "admin"
}
