import KafkaProtocol
public import Model

extension ClusterClient {
    /// Those of some topics with which this user may do something; none if brokers do not tell.
    ///
    /// A topic that does not exist counts as allowed, since nothing is told of it.
    public func topics(
        among names: Set<String>,
        allowing operation: AccessOperation
    ) async throws(KafkaClientError) -> Set<String> {
        guard !names.isEmpty else { return [] }
        var request = MetadataRequest(describing: names.sorted())
        request.includeTopicAuthorizedOperations = true
        let question = request
        let response: MetadataResponse = try await retrying { core, done in
            core.anyConnection { result in
                switch result {
                case .failure(let error): done(.failure(error))
                case .success(let connection):
                    core.call(.metadata, question, over: connection, done)
                }
            }
        }
        let bit: Int32 = 1 << Int32(operation.rawValue)
        let unknown = KafkaError.unknownTopicOrPartition.rawValue
        let allowed = response.topics.filter {
            $0.errorCode == unknown || $0.topicAuthorizedOperations & bit != 0
        }
        return Set(allowed.compactMap(\.name))
    }
}
