import KafkaProtocol
public import Model
import NIOCore

/// How far a broker has verified its copy of a partition, as somebody has asked it to.
public struct ScrubbedCopy: Equatable, Sendable {
    /// The partition's number.
    public let partition: Int32
    /// Whether it is being read, or waits for its turn.
    public let isUnderWay: Bool
    /// Whether anything in it is damaged now.
    public let isDamaged: Bool
    /// How many bytes were read.
    public let bytesRead: Int64
    /// About how many there are.
    public let bytesTotal: Int64
    /// How many places were not as they had been written.
    public let findingCount: Int32
    /// What was wrong at the first of them.
    public let findings: [String]
}

extension ClusterClient {
    /// Asks a broker how far it has verified what it has of a topic on disk.
    ///
    /// - Parameters:
    ///   - partition: nil for all of them. Brokers up to 0.10.23 always take all.
    ///   - address: the broker's; each knows of its own copies alone.
    ///   - begins: whether it is to begin with copies that are not being verified already.
    /// - Throws: `unsupported` if the broker is of a release that does not do this.
    public func scrub(
        topic: String,
        partition: Int32? = nil,
        at address: Address,
        begins: Bool
    ) async throws(KafkaClientError) -> [ScrubbedCopy] {
        var request = ScrubTopicRequest()
        request.topicName = topic
        request.partitionIndex = partition ?? -1
        request.begins = begins
        let response: ScrubTopicResponse = try await askBroker(
            .scrubTopic,
            request,
            through: address
        ) { ($0.errorCode, $0.errorMessage) }
        return response.partitions.map {
            ScrubbedCopy(
                partition: $0.partitionIndex,
                isUnderWay: $0.isUnderWay,
                isDamaged: $0.isDamaged,
                bytesRead: $0.bytesRead,
                bytesTotal: $0.bytesTotal,
                findingCount: $0.findingCount,
                findings: $0.findings
            )
        }
    }

    /// The brokers with damaged copies, for the partitions that one broker has a copy of.
    ///
    /// Only brokers that report damage are asked, and no scrub begins. Brokers up to 0.10.44 name
    /// only copies that somebody has had scrubbed. One that fails to answer is asked no further.
    public func damagedCopies(
        ofPartitionsOn id: Int32,
        in cluster: ClusterDescription
    ) async -> [PartitionName: [Int32]] {
        var damaged: [PartitionName: [Int32]] = [:]
        for broker in cluster.brokers where (broker.condition?.damagedCopies ?? 0) > 0 {
            for topic in cluster.topics {
                let isShared = topic.partitions.contains {
                    $0.replicas.contains(id) && $0.replicas.contains(broker.id)
                }
                guard isShared else { continue }
                let answer = try? await scrub(topic: topic.name, at: broker.address, begins: false)
                guard let answer else { break }
                for copy in answer where copy.isDamaged {
                    let name = PartitionName(topic.name, copy.partition)
                    damaged[name, default: []].append(broker.id)
                }
            }
        }
        return damaged
    }
}
