public import KafkaClient
import Wording

extension Finding {
    /// Brokers mark with this what should be the same on all of them.
    private static let commonPrefix = "martlet.common."

    /// What a difference can cost, where that is not plain.
    private static let costs: [String: String] = [
        "offsets_retention_minutes": "Groups can lose their offsets after the shortest time. ",
        "check_backs": "A broker that lacks one decides half messages without an answer. ",
        "peer_tls.mode": "Only with on does a daemon refuse peers without a certificate. ",
        "rack": "Copies may share a rack with a broker that names none. ",
    ]

    /// Names the settings that differ among the brokers which tell them.
    public static func differingSettings(_ configs: [Int32: [ConfigDescription]]) -> [Finding] {
        var brokers: [String: [String: [Int32]]] = [:]
        for (broker, own) in configs.sorted(by: { $0.key < $1.key }) {
            for config in own where config.name.hasPrefix(commonPrefix) {
                let key = String(config.name.dropFirst(commonPrefix.count))
                brokers[key, default: [:]][config.value ?? "", default: []].append(broker)
            }
        }
        return brokers.keys.sorted().compactMap { key -> Finding? in
            guard let byValue = brokers[key], byValue.count > 1 else { return nil }
            let ordered = byValue.sorted { $0.value[0] < $1.value[0] }
            let parts = ordered.map { value, ids -> String in
                "\(value.isEmpty ? "none" : value) on broker \(Words.list(ids))"
            }
            return Finding(
                what: "The brokers differ in \(key): \(parts.joined(separator: "; ")).",
                advice: "\(costs[key] ?? "")Correct the settings, and restart brokerd there."
            )
        }
    }
}
