public import KafkaClient

extension ClusterClient {
    /// Throws if one of the brokers that a verb is about to give up shows that it runs.
    ///
    /// The controllers cannot tell a broker that is cut off from one that is lost.
    public func requireNoSignOfLife(of brokers: Set<Int32>) async throws(ToolFailure) {
        // The client learns which cluster is its own: another one may be at these addresses.
        _ = try? await describe(topics: [])
        let addresses = await brokerAddresses().filter { brokers.contains($0.key) }
        if let failure = ToolFailure(running: await signsOfLife(of: addresses)) { throw failure }
    }
}

extension ToolFailure {
    /// Names the first broker that runs; nil if none does.
    init?(running signs: [Int32: SignOfLife]) {
        guard let (broker, sign) = signs.min(by: { $0.key < $1.key }) else { return nil }
        let state =
            switch sign {
            case .cutOff: "runs, but is cut off from the controllers"
            case .failingTLS(let reason): "is reached, but TLS with it fails: \(reason)"
            }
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
