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
        "auto_upgrade_features": "A leader with true may close the way back to an old release. ",
    ]

    /// Names the settings that differ among the brokers which tell them.
    public static func differingSettings(_ configs: [Int32: [ConfigDescription]]) -> [Finding] {
        var settings: [Int32: [String: String]] = [:]
        for (broker, own) in configs {
            for config in own where config.name.hasPrefix(commonPrefix) {
                let key = String(config.name.dropFirst(commonPrefix.count))
                settings[broker, default: [:]][key] = config.value ?? ""
            }
        }
        return differences(in: settings, role: "broker")
    }

    /// Names the settings that differ among the controllers which tell them.
    public static func differingSettings(of quorum: QuorumDescription?) -> [Finding] {
        differences(in: quorum?.settings ?? [:], role: "controller")
    }

    private static func differences(in all: [Int32: [String: String]], role: String) -> [Finding] {
        var daemons: [String: [String: [Int32]]] = [:]
        for (id, own) in all.sorted(by: { $0.key < $1.key }) {
            for (key, value) in own { daemons[key, default: [:]][value, default: []].append(id) }
        }
        return daemons.keys.sorted().compactMap { key -> Finding? in
            guard let byValue = daemons[key], byValue.count > 1 else { return nil }
            let ordered = byValue.sorted { $0.value[0] < $1.value[0] }
            let parts = ordered.map { value, ids -> String in
                "\(value.isEmpty ? "none" : value) on \(role) \(Words.list(ids))"
            }
            return Finding(
                what: "The \(role)s differ in \(key): \(parts.joined(separator: "; ")).",
                advice: "\(costs[key] ?? "")Correct the settings, and restart \(role)d there."
            )
        }
    }
}
