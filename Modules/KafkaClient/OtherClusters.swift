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
        guard options.staysInOneCluster, let clusterID, case .success(let connection) = result
        else { return completion(result) }
        call(.metadata, MetadataRequest(describing: []), over: connection) {
            [self] (answer: Result<MetadataResponse, KafkaClientError>) in
            let address = connection.address
            let checked = answer.flatMap { response -> Result<BrokerConnection, KafkaClientError> in
                otherClusters[address] = nil
                // A broker with an empty data directory names none until it hears a controller.
                guard let other = response.clusterId, other != clusterID else { return result }
                otherClusters[address] = other
                let reason = "the broker at \(address) belongs to another cluster, \(other)"
                return .failure(.unreachable(addresses: [address.description], reason: reason))
            }
            if case .failure(let error) = checked { connection.fail(error) }
            completion(checked)
        }
    }
}

extension ClusterClient {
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
