public import KafkaClient
import Model
import Wording

extension ClusterClient {
    /// What topics have that a copy of them lacks, in sentences: messages that wait, how far
    /// share groups are, and the settings of their cluster.
    ///
    /// What cannot be asked is said, too: it is no reason to end a copy.
    public func notCopied(of partitions: [PartitionName]) async -> [String] {
        let topics = Set(partitions.map(\.topic))
        return await heldMessages(in: partitions) + shareGroups(reading: topics)
            + clusterSettings(of: topics)
    }

    private func clusterSettings(of topics: Set<String>) async -> [String] {
        do throws(KafkaClientError) {
            let settings = try await inheritedConfigs(ofTopics: topics.sorted())
            guard !settings.isEmpty else { return [] }
            return [
                "not copied: what topics take from the settings of their cluster, "
                    + "\(settings.joined(separator: " ")) (see martlet cluster config)"
            ]
        } catch {
            return ["settings of the cluster are not copied, and there may be some: \(error)"]
        }
    }

    private func heldMessages(in partitions: [PartitionName]) async -> [String] {
        var counts: [String: Int] = [:]
        // Messages go on waiting when martlet.delay.enable is switched off, so all are asked.
        for start in stride(from: 0, to: partitions.count, by: 32) {
            for (name, answer) in await countHeld(in: partitions[start...].prefix(32)) {
                switch answer {
                case .success(let held):
                    for count in [held.delayedCount, held.preparedCount, held.deadCount] {
                        counts[name.topic, default: 0] += Int(UInt32(clamping: count))
                    }
                // Kafka, or a release that holds no messages back.
                case .failure(.unsupported): return []
                case .failure(let error):
                    return ["messages that wait are not copied; \(name) may have some: \(error)"]
                }
            }
        }
        return counts.filter { $0.value > 0 }.sorted { $0.key < $1.key }.map { topic, count in
            "not copied: \(Words.count(count, "waiting message")) of '\(topic)' "
                + "(see martlet delayed list \(ShellWord.topic(topic)))"
        }
    }

    private typealias Counted = (PartitionName, Result<DelayedMessages, KafkaClientError>)

    private func countHeld(in partitions: ArraySlice<PartitionName>) async -> [Counted] {
        await withTaskGroup(of: Counted.self) { group in
            for name in partitions {
                group.addTask {
                    let answer = await self.askForHeld(in: name)
                    return (name, answer)
                }
            }
            return await group.reduce(into: []) { $0.append($1) }
        }
    }

    private func askForHeld(
        in name: PartitionName
    ) async -> Result<DelayedMessages, KafkaClientError> {
        do throws(KafkaClientError) {
            return .success(try await delayedMessages(of: name, countMax: 1))
        } catch {
            return .failure(error)
        }
    }

    private func shareGroups(reading topics: Set<String>) async -> [String] {
        var lines: [String] = []
        do throws(KafkaClientError) {
            for group in try await groups() where group.kind == .share {
                let offsets = try await shareOffsets(ofGroup: group.name)
                let read = topics.intersection(offsets.keys.map(\.topic)).sorted()
                guard !read.isEmpty else { continue }
                let names = read.map { "'\($0)'" }.joined(separator: ", ")
                lines.append(
                    "not copied: how far the share group \(group.name.debugDescription) is in "
                        + "\(names) (see martlet group describe)"
                )
            }
        } catch {
            lines.append("share groups are not copied, and there may be some: \(error)")
        }
        return lines
    }
}
