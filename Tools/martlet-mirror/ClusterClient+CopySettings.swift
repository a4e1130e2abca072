import KafkaClient
import ToolSupport

// What a mirror does with the settings of one copy, in the cluster of that copy.
extension ClusterClient {
    /// What a person has to do later with a setting that a copy got to keep the times of records.
    ///
    /// A reset brings the value of this cluster, which is wrong if the original has its own.
    static func advice(forKeptTime name: String, original: [String: String]) -> String {
        if let later = settingsToSetLater(among: original).first(where: { $0.hasPrefix("\(name)=") }
        ) {
            return "set \(later) when the mirror has ended"
        }
        return original[name] == nil
            ? "reset it when the mirror has ended" : "leave it, since the original has it, too"
    }

    /// Deals with the settings here by which a copied record would differ from its original.
    ///
    /// Such a record is not recognised after a stop either, and is copied again. What a person has
    /// set for the topic stays: its producers may need it already.
    ///
    /// - Parameter original: what is configured for the original itself.
    func keepRecordsUnchanged(
        in topic: String,
        own: [String: String],
        original: [String: String]
    ) async throws(KafkaClientError) {
        for setting in ClusterClient.settingsToSetLater(among: own) {
            Terminal.say(
                """
                martlet mirror: warning: '\(topic)' has \(setting) here, so records may be \
                changed, refused or copied twice. Reset it until the mirror has ended
                """
            )
        }
        do throws(KafkaClientError) {
            let times = try await keepTimes(in: topic, own: own)
            for (name, value) in times {
                Terminal.say(
                    """
                    martlet mirror: '\(topic)' gets \(name)=\(value) here, so that records keep \
                    their times: \(Self.advice(forKeptTime: name, original: original))
                    """
                )
            }
            if try await waitForLeaders(of: topic, toHave: times) { return }
            // One broker that hears no controllers must not stop the copying of all topics.
            Terminal.say(
                """
                martlet mirror: warning: records of '\(topic)' may not keep their times: a leader \
                here has not confirmed its settings
                """
            )
        } catch {
            guard !error.isPassing else { throw error }
            Terminal.say(
                "martlet mirror: warning: records of '\(topic)' may not keep their times: \(error)"
            )
        }
    }

    /// Those of some settings that a topic here lacks, or nil; a person may have set them by hand.
    func missing(_ settings: [String: String], in topic: String) async -> [String: String]? {
        guard !settings.isEmpty else { return nil }
        let here = (try? await configs(ofTopic: topic)) ?? []
        return settings.filter { name, value in
            !here.contains { $0.name == name && $0.value == value }
        }
    }

    /// Takes back settings that the topic there has no more; gives those that are still set here.
    func reset(
        _ settings: [String: String],
        of topic: String
    ) async throws(KafkaClientError) -> [String: String] {
        let names = settings.keys.sorted()
        guard !names.isEmpty,
            let error = try await alter(topics: [topic], set: [], reset: names).first?.error
        else { return [:] }
        Terminal.say(
            "martlet mirror: '\(topic)' still has \(names.joined(separator: ", ")) here: \(error)"
        )
        return settings
    }
}
