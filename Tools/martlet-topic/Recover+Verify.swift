import KafkaClient
import Model
import ToolSupport

// A recovery keeps one copy. Only before it can the others repair that one.
extension Recover {
    /// Has the copies that are left of a partition verified, and waits until they are repaired.
    ///
    /// - Parameter timeout: the seconds that repairs may take after a scrub.
    /// - Throws: if one stays damaged, or cannot be verified.
    static func verify(
        _ copies: [CopyDescription],
        of partition: PartitionName,
        _ timeout: Double,
        _ client: ClusterClient
    ) async throws {
        let holders = copies.filter { ($0.end ?? 0) > 0 }.map(\.broker)
        guard holders.count > 1 else { return }
        let survey = try await client.survey(topics: [partition.topic])
        let leader = survey.topics.first?.partitions.first { $0.id == partition.partition }?.leader
        // The controller refuses this recovery anyway.
        if let leader, holders.contains(leader), holders.count * 2 > copies.count { return }
        let brokers = try holders.map { id in
            guard let broker = survey.brokers.first(where: { $0.id == id }) else {
                throw notVerified(partition, on: id, "is out of reach")
            }
            return broker
        }
        print("verifying \(holders.count) copies of \(partition): only one of them is kept")
        var series = ScrubSeries()
        while true {
            let scrubbed = try await scrub(partition, on: brokers, timeout, client)
            let found = scrubbed.reduce(0) { $0 + Int($1.findingCount) }
            if series.goesOn(afterFinding: found) {
                print("\(partition): \(Words.count(found, "damaged place")) found; verifying again")
                continue
            }
            guard let place = scrubbed.firstIndex(where: \.isDamaged) else { return }
            throw notVerified(partition, on: brokers[place].id, "is still damaged")
        }
    }

    /// Has each copy read once, and waits for repairs.
    private static func scrub(
        _ partition: PartitionName,
        on brokers: [BrokerDescription],
        _ timeout: Double,
        _ client: ClusterClient
    ) async throws -> [ScrubbedCopy] {
        var copies = try await ask(brokers, about: partition, begins: true, client)
        var waitsLeft = Int(timeout.rounded(.up)) * 5
        while waitsLeft > 0, copies.contains(where: { $0.isUnderWay || $0.isDamaged }) {
            if !copies.contains(where: \.isUnderWay) { waitsLeft -= 1 }
            try await Task.sleep(for: .milliseconds(200))
            copies = try await ask(brokers, about: partition, begins: false, client)
        }
        return copies
    }

    /// How far the scrub of each broker's copy is, in the order of the brokers.
    private static func ask(
        _ brokers: [BrokerDescription],
        about partition: PartitionName,
        begins: Bool,
        _ client: ClusterClient
    ) async throws -> [ScrubbedCopy] {
        var copies: [ScrubbedCopy] = []
        for broker in brokers {
            let answer: [ScrubbedCopy]
            do throws(KafkaClientError) {
                answer = try await client.scrub(
                    topic: partition.topic,
                    partition: partition.partition,
                    at: broker.address,
                    begins: begins
                )
            } catch {
                throw notVerified(partition, on: broker.id, "cannot be verified: \(error)")
            }
            guard let copy = answer.first(where: { $0.partition == partition.partition }) else {
                throw notVerified(partition, on: broker.id, "was not read to its end")
            }
            copies.append(copy)
        }
        return copies
    }

    private static func notVerified(
        _ partition: PartitionName,
        on broker: Int32,
        _ reason: String
    ) -> ToolFailure {
        ToolFailure(
            .refused,
            "the copy of \(partition) on broker \(broker) \(reason)",
            advice: """
                This partition is not changed. Look at that broker's journal. To go on all the \
                same, save the partition's folders on all brokers, and add --no-verify.
                """
        )
    }
}
