import KafkaProtocol
public import Model
import NIOCore

// A machine that is installed anew may begin a second cluster at an address that the first one
// still names. Kafka's requests do not say for which cluster they are, so the client has to ask.
extension ClientCore {
    /// Passes a new connection on, unless it leads to another cluster than the client has met.
    func checkCluster(
        of result: Result<BrokerConnection, KafkaClientError>,
        _ completion: @escaping Completion<BrokerConnection>
    ) {
        guard options.staysInOneCluster, clusterID != nil, case .success(let connection) = result
        else { return completion(result) }
        call(.metadata, MetadataRequest(describing: []), over: connection) {
            [self] (answer: Result<MetadataResponse, KafkaClientError>) in
            if case .failure(let error) = answer { connection.fail(error) }
            completion(answer.flatMap { accept($0, over: connection) }.map { _ in connection })
        }
    }

    /// Passes metadata on, unless they are of another cluster; then it closes their connection.
    ///
    /// The first metadata say which cluster is the client's own.
    func accept(
        _ response: MetadataResponse,
        over connection: BrokerConnection
    ) -> Result<MetadataResponse, KafkaClientError> {
        // A broker with an empty data directory names no cluster until it hears a controller.
        guard options.staysInOneCluster, let id = response.clusterId else {
            return .success(response)
        }
        let address = connection.address
        if clusterID == nil {
            clusterID = id
            checkOpenConnections(besides: address)
        }
        otherClusters[address] = id == clusterID ? nil : id
        guard id != clusterID else { return .success(response) }
        let reason = "the broker at \(address) belongs to another cluster, \(id)"
        let error = KafkaClientError.unreachable(addresses: [address.description], reason: reason)
        connection.fail(error)
        return .failure(error)
    }
}

extension ClusterClient {
    /// Makes a client with connections of its own, for the cluster that this one has met.
    ///
    /// By itself it would take the first one that answers, which may be another one by now.
    public func secondClient(bootstrap: [Address]) async -> ClusterClient {
        let id: String? = await onLoop { core, done in done(core.clusterID) }
        let second = ClusterClient(bootstrap: bootstrap, options: options)
        await second.onLoop { core, done in
            core.clusterID = id
            done(())
        }
        return second
    }

    /// Tries some more addresses, and tells the ids of all other clusters that the client has met.
    ///
    /// There are none without ``ClientOptions/staysInOneCluster``.
    public func otherClusters(trying addresses: [Address]) async -> [Address: String] {
        await onLoop { core, done in
            var left = addresses.count + 1
            func ended() {
                left -= 1
                if left == 0 { done(core.otherClusters) }
            }
            for address in addresses { core.connection(to: address) { _ in ended() } }
            ended()
        }
    }
}
