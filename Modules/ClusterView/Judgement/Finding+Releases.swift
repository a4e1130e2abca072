public import KafkaClient
import Metadata

extension ClusterReport {
    /// Learns which brokers do not know the feature level that the cluster uses.
    ///
    /// Such a broker has not heard that the level has risen, so the highest one counts.
    public mutating func noteReleases(_ features: [Int32: FeatureDescription]) {
        let level: Int = features.values.map(\.level).max() ?? 0
        outdatedBrokers = [:]
        outdatedWithoutMetadata = []
        for (broker, known) in features where known.newest < level {
            outdatedBrokers[broker] = level
            // The client keeps other clusters out, but cannot tell a broker that has joined none.
            if known.level == 0 { outdatedWithoutMetadata.insert(broker) }
        }
    }
}

extension Finding {
    /// Brokers that the controllers refuse for their release; that may cause all other findings.
    static func outdated(_ report: ClusterReport) -> [Finding] {
        report.outdatedBrokers.sorted { $0.key < $1.key }.map { broker, level in
            let needed: String =
                FeatureLevel.release(of: level).map { "Martlet \($0) or later" }
                ?? "the release of the other brokers"
            let advice = """
                Install \(needed) there, and restart brokerd. Until then stop it, if the other \
                brokers run: it knows no new topics, users and rules. Do not replace it, and do \
                not recover its partitions.
                """
            guard !report.outdatedWithoutMetadata.contains(broker) else {
                return Finding(
                    what: """
                        At the address of broker \(broker) answers a broker without metadata, \
                        whose release is too old: the cluster uses feature level \(level).
                        """,
                    advice: """
                        It may belong to another cluster: look at broker_id and controllers in \
                        its settings. If it is broker \(broker) of this one: \(advice)
                        """
                )
            }
            return Finding(
                what: """
                    Broker \(broker) runs a release that is too old: the cluster uses feature \
                    level \(level), so the controllers refuse it.
                    """,
                advice: advice
            )
        }
    }
}
