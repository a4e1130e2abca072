import ArgumentParser
import Certificates
import Glibc
import ToolSupport

/// A daemon and its host, as they are typed: `1=b1.example` or `1=b1.example,10.0.0.5`.
struct DaemonPlace: ExpressibleByArgument {
    let number: Int32
    /// The first one names the machine.
    let hosts: [String]

    init?(argument: String) {
        let parts = argument.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
        guard parts.count == 2, let number = Int32(parts[0]), number >= 0 else { return nil }
        let hosts = parts[1].split(separator: ",", omittingEmptySubsequences: false)
            .map { Self.canonical(String($0)) }
        guard hosts.allSatisfy(Self.isHost) else { return nil }
        self.number = number
        self.hosts = hosts
    }

    /// A host that has a colon and is no IPv6 address; nobody would look for it in a certificate.
    var hostWithPort: String? {
        hosts.first { host in
            var address = in6_addr()
            return host.contains(":") && inet_pton(AF_INET6, host, &address) != 1
        }
    }

    /// It becomes the name of a folder, too.
    private static func isHost(_ text: String) -> Bool {
        guard let first = text.utf8.first, first != UInt8(ascii: "."), text.utf8.count <= 253 else {
            return false
        }
        return text.utf8.allSatisfy { byte in
            (UInt8(ascii: "a")...UInt8(ascii: "z")).contains(byte)
                || (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(byte)
                || [UInt8(ascii: "."), UInt8(ascii: "-"), UInt8(ascii: ":")].contains(byte)
        }
    }

    /// Names in small letters, IPv6 addresses in their shortest form.
    static func canonical(_ host: String) -> String {
        var address = in6_addr()
        guard host.contains(":"), inet_pton(AF_INET6, host, &address) == 1 else {
            return host.lowercased()
        }
        var text = [CChar](repeating: 0, count: Int(INET6_ADDRSTRLEN))
        guard inet_ntop(AF_INET6, &address, &text, socklen_t(text.count)) != nil else {
            return host
        }
        return String(
            decoding: text.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) },
            as: UTF8.self
        )
    }
}

/// A machine, and the daemons on it.
///
/// - Shape: a folder named by the host, whose certificates say which daemons there are.
struct Machine {
    /// The name of the folder, and the one that is advertised.
    var name: String { hosts[0] }
    var hosts: [String]
    /// In the order in which they were added, by which they get their ports.
    var brokers: [Int32] = []
    var controllers: [Int32] = []

    /// What the peers look for in a certificate.
    var uris: [String] {
        brokers.map { "\(Self.broker)\($0)" } + controllers.map { "\(Self.controller)\($0)" }
    }

    private static let broker = "martlet://broker/"
    private static let controller = "martlet://controller/"

    init(_ hosts: [String]) { self.hosts = hosts }

    /// Takes what its certificate says.
    init(_ certificate: Certificate) {
        hosts = certificate.hosts.map(DaemonPlace.canonical)
        func numbers(_ role: String) -> [Int32] {
            certificate.uris.compactMap {
                $0.hasPrefix(role) ? Int32($0.dropFirst(role.count)) : nil
            }
        }
        brokers = numbers(Self.broker)
        controllers = numbers(Self.controller)
    }

    /// Adds a daemon, and names of the machine that were not known.
    mutating func add(_ place: DaemonPlace, to daemons: WritableKeyPath<Machine, [Int32]>) {
        for host in place.hosts where !hosts.contains(host) { hosts.append(host) }
        if !self[keyPath: daemons].contains(place.number) {
            self[keyPath: daemons].append(place.number)
        }
    }
}
