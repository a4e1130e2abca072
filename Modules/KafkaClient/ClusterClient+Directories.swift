import KafkaProtocol
import Model
import NIOCore

/// A data directory of a broker, and what lies in it.
public struct DirectoryDescription: Equatable, Sendable {
    /// The broker.
    public var broker: Int32
    /// Its path there.
    public var path: String
    /// The size of its disk in bytes; nil where a broker does not tell.
    public var totalBytes: Int64?
    /// How much of that is free; nil where a broker does not tell.
    public var freeBytes: Int64?
    /// Whether the broker goes on without it.
    public var isMissing: Bool
    /// The copies in it, with their sizes in bytes.
    public var copies: [PartitionName: Int64]
}

extension ClusterClient {
    /// Asks all brokers what lies in their data directories; those that do not answer are left out.
    ///
    /// - Parameter partitions: the copies that are wanted; nil for all.
    /// - Parameter brokers: the only ones that are asked; nil for all.
    public func directories(
        of partitions: [PartitionName]? = nil,
        on brokers: [BrokerDescription]? = nil
    ) async -> [DirectoryDescription] {
        var request = DescribeLogDirsRequest()
        request.topics = partitions.map { partitions in
            Dictionary(grouping: partitions, by: \.topic).sorted { $0.key < $1.key }.map {
                var topic = DescribeLogDirsRequest.DescribableLogDirTopic()
                topic.topic = $0.key
                topic.partitions = $0.value.map(\.partition)
                return topic
            }
        }
        var found: [DirectoryDescription] = []
        var asked = brokers
        if asked == nil { asked = try? await describe(topics: []).brokers }
        for broker in asked ?? [] {
            let answer: DescribeLogDirsResponse? = try? await askBroker(
                .describeLogDirs,
                request,
                patiently: false,
                through: broker.address
            ) { ($0.errorCode, nil) }
            found += (answer?.results ?? []).map { DirectoryDescription($0, of: broker.id) }
        }
        return found
    }

    /// How many bytes each of these partitions has on a broker, as far as brokers tell.
    ///
    /// If a partition has several copies, the size is that of the largest one.
    ///
    /// - Parameter brokers: who is asked; nil for all.
    public func sizes(
        of partitions: [PartitionName],
        on brokers: [BrokerDescription]? = nil
    ) async -> [PartitionName: Int64] {
        await directories(of: partitions, on: brokers).reduce(into: [:]) { sizes, directory in
            sizes.merge(directory.copies, uniquingKeysWith: max)
        }
    }
}

extension DirectoryDescription {
    fileprivate init(_ result: DescribeLogDirsResponse.DescribeLogDirsResult, of broker: Int32) {
        self.broker = broker
        path = result.logDir
        totalBytes = result.totalBytes < 0 ? nil : result.totalBytes
        freeBytes = result.usableBytes < 0 ? nil : result.usableBytes
        isMissing = result.errorCode != 0
        copies = [:]
        for topic in result.topics {
            for partition in topic.partitions {
                copies[PartitionName(topic.name, partition.partitionIndex)] =
                    Int64(answered: partition.partitionSize)
            }
        }
    }
}
