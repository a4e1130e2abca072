import Glibc
import KafkaClient
import ToolSupport

/// Keeps other mirrors on this machine away from topics: two would hold each other up.
///
/// A claim is a socket with an abstract name. It needs no file and no right, and ends with its
/// process. A ``GroupLock`` would also count on other machines, but outlasts a killed mirror.
struct TopicClaims {
    /// Each claim takes a file descriptor, and a process may have only 1,024.
    private static let countMax = 200

    private var sockets: [Int32] = []

    /// Claims the chosen topics that are there now; call it before the positions are read.
    ///
    /// - Parameter patience: how long to wait for a mirror that is just ending.
    init(
        of choice: TopicChoice,
        from source: ClusterClient,
        to target: ClusterClient,
        patience: Duration = .seconds(2)
    ) async throws {
        // The target first: a tool's client that has no connection after five seconds is closed.
        let here = try await target.describe(topics: [])
        let there = try await source.describe(topics: nil)
        let chosen = there.topics.map(\.name).filter { choice.contains($0) }
        let end = ContinuousClock.now + patience
        // In order, so that of two mirrors which start together one gets all.
        for topic in (chosen + choice.missing(among: chosen)).sorted().prefix(Self.countMax) {
            while !claim("\(Self.name(of: there)) \(Self.name(of: here)) \(topic)") {
                guard ContinuousClock.now < end, (try? await Task.sleep(for: patience / 20)) != nil
                else {
                    release()
                    throw ToolFailure(
                        .refused,
                        "another mirror on this machine copies '\(printable(topic))' already",
                        advice: "Nothing was copied. Wait for its end, or leave its topics out "
                            + "with --except."
                    )
                }
            }
        }
    }

    /// Lets others have the topics.
    mutating func release() {
        for one in sockets { close(one) }
        sockets = []
    }

    private static func name(of cluster: ClusterDescription) -> String {
        cluster.clusterID ?? "\(cluster.brokers.map(\.address))"
    }

    /// False if somebody else has the claim; where the system allows none, the mirror runs without.
    private mutating func claim(_ subject: String) -> Bool {
        let new = socket(AF_UNIX, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
        guard new >= 0 else { return true }
        // FNV-1a, since a name has room for only 107 bytes.
        let digest = subject.utf8.reduce(UInt64(0xcbf2_9ce4_8422_2325)) {
            ($0 ^ UInt64($1)) &* 0x100_0000_01b3
        }
        let name = Array("\0martlet-mirror-\(String(digest, radix: 16))".utf8)
        var address = sockaddr_un()
        address.sun_family = sa_family_t(AF_UNIX)
        withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: name) }
        let size = socklen_t(MemoryLayout<sa_family_t>.size + name.count)
        let failure = withUnsafePointer(to: &address) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                bind(new, $0, size) == 0 ? 0 : errno
            }
        }
        if failure == 0 { sockets.append(new) } else { close(new) }
        return failure != EADDRINUSE
    }
}
