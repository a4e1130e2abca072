import KafkaProtocol
import Model

/// The certificates that a daemon uses at present, as it tells of them.
public struct DaemonCertificates: Equatable, Sendable {
    /// One of them.
    public struct Certificate: Equatable, Sendable {
        /// What it is for: `server` or `peer`, and with `_ca` the authority that ends first.
        public var purpose: String
        /// Whose it is.
        public var name: String
        /// Who has signed it.
        public var issuer: String
        /// Its serial number in hexadecimal digits.
        public var serial: String
        /// Its end; seconds since 1970.
        public var notAfter: Int64
    }

    /// Whether the daemon is a controller; else it is a broker.
    public var isController: Bool
    /// Its number.
    public var id: Int32
    /// None if it has no TLS, or if there is a problem.
    public var certificates: [Certificate] = []
    /// Why they are not known; nil if they are.
    public var problem: String?
}

extension ClusterClient {
    /// Asks every broker for its certificates, and one of them for those of all controllers.
    ///
    /// So only the port for clients has to be in reach. It needs the right to describe the cluster.
    ///
    /// - Parameter brokers: from ``brokerAddresses()``.
    public func certificates(of brokers: [Int32: Address]) async -> [DaemonCertificates] {
        var found = await withTaskGroup(of: [DaemonCertificates].self) { group in
            for (id, address) in brokers {
                group.addTask {
                    await self.certificates(of: id, at: address, withControllers: false)
                }
            }
            return await group.reduce(into: []) { $0 += $1 }
        }
        found.sort { $0.id < $1.id }
        guard let id = found.first(where: { $0.problem == nil })?.id, let address = brokers[id]
        else { return found }
        let known = Set(found.map(\.id))
        let more = await certificates(of: id, at: address, withControllers: true)
        return found + more.filter { $0.isController || !known.contains($0.id) }
    }

    private func certificates(
        of id: Int32,
        at address: Address,
        withControllers: Bool
    ) async -> [DaemonCertificates] {
        func failure(_ problem: String, of id: Int32 = id) -> DaemonCertificates {
            DaemonCertificates(isController: false, id: id, problem: problem)
        }
        var request = DescribeClusterRequest()
        request.includeCertificates = withControllers ? 2 : 1
        let response: DescribeClusterResponse
        do {
            response = try await ask(address, .describeCluster, request)
        } catch {
            return [failure("\(error)")]
        }
        guard !response.daemons.isEmpty else {
            let isHidden = response.isPartial
            return [failure(isHidden ? "this user may not ask" : "its release does not tell")]
        }
        let unreached = withControllers ? response.brokersWithoutListener : []
        return unreached.map { failure("it does not have this listener", of: $0) }
            + response.daemons.map { daemon in
                DaemonCertificates(
                    isController: daemon.isController,
                    id: daemon.id,
                    certificates: daemon.certificates.map {
                        .init(
                            purpose: $0.purpose,
                            name: $0.name,
                            issuer: $0.issuer,
                            serial: $0.serial,
                            notAfter: $0.notAfter
                        )
                    },
                    problem: daemon.problem.isEmpty ? nil : daemon.problem
                )
            }
    }
}
