import KafkaProtocol

extension ClusterClient {
    /// Whether the brokers keep two mirrors apart, as those of Martlet do since release 0.10.54.
    ///
    /// One broker answers for all.
    public func checksCopyClaims() async throws(KafkaClientError) -> Bool {
        do throws(KafkaClientError) {
            let answer: DescribeClusterResponse = try await askBroker(
                .describeCluster,
                DescribeClusterRequest()
            ) { ($0.errorCode, $0.errorMessage) }
            let numbers = answer.release.split(separator: ".").map { Int($0) ?? 0 }
            return !numbers.lexicographicallyPrecedes([0, 10, 54])
        } catch {
            if case .unsupported = error { return false }
            throw error
        }
    }
}
