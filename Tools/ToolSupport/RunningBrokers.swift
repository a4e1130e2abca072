public import KafkaClient

extension ClusterClient {
    /// Throws if one of the brokers that a verb is about to give up shows that it runs.
    ///
    /// The controllers cannot tell a broker that is cut off from one that is lost.
    public func requireNoSignOfLife(of brokers: Set<Int32>) async throws(ToolFailure) {
        let addresses = await brokerAddresses().filter { brokers.contains($0.key) }
        let signs = await signsOfLife(of: addresses, missedBy: try? describe(topics: []).clusterID)
        if let failure = ToolFailure(running: signs) { throw failure }
    }
}

extension ToolFailure {
    /// Names the first broker that runs; nil if none does.
    init?(running signs: [Int32: SignOfLife]) {
        let states: [Int32: String] = signs.compactMapValues { sign in
            switch sign {
            case .cutOff: "runs, but is cut off from the controllers"
            case .failingTLS(let reason): "is reached, but TLS with it fails: \(reason)"
            // It has no records of this cluster.
            case .otherCluster: nil
            }
        }
        guard let (broker, state) = states.min(by: { $0.key < $1.key }) else { return nil }
        self.init(
            .refused,
            "broker \(broker) \(state); nothing was changed",
            advice: """
                It may have records that no other broker has: mend the network or its \
                certificates. To give it up all the same, first stop what listens at its address, \
                socket units included.
                """
        )
    }
}
