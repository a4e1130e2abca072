import Disk
import KafkaProtocol
import Model
import NIOCore
import RaftHost
import RaftLog

/// DescribeLogDirs: this broker's data directories, the room on their disks, and how large their
/// partitions are.
enum DescribeLogDirsHandler {
    /// One replica's log.
    private struct Log: Sendable {
        let topic: String
        let partition: Int32
        let bytes: UInt64
        /// Where it lies.
        let directory: DirectoryID?
    }

    private typealias Result = DescribeLogDirsResponse.DescribeLogDirsResult

    static func handle(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try DescribeLogDirsRequest(reading: &reader, version: request.version)
        guard request.allowsOrRefuses(.describe, as: DescribeLogDirsResponse.self) else { return }
        let wanted = body.topics.map { topics in
            Dictionary(topics.map { ($0.topic, Set($0.partitions)) }) { $0.union($1) }
        }
        let (directories, version) = (broker.manager.directories, request.version)
        let missing = broker.options.missingDirectories
        broker.askAll { broker, answer in
            answer(logs(of: broker, wanted))
        } then: { (found: [[Log]]) in
            // The disk is asked, and all partitions of a large broker are named.
            broker.longRequests.make(
                { encode(directories, missing, found.flatMap(\.self), version) },
                then: { request.answer(body: $0, hasError: false) }
            )
        }
    }

    private static func logs(of broker: Broker, _ wanted: [String: Set<Int32>]?) -> [Log] {
        broker.shard.table.all.compactMap { partition in
            if let wanted, wanted[partition.topic]?.contains(partition.id) != true { return nil }
            return Log(
                topic: partition.topic,
                partition: partition.id,
                bytes: partition.storedBytes,
                directory: partition.replica?.log.directoryID
            )
        }
    }

    private static func encode(
        _ directories: [LogDirectory],
        _ missing: [String],
        _ logs: [Log],
        _ version: Int16
    ) -> ByteBuffer {
        var response = DescribeLogDirsResponse()
        response.results = directories.map { directory in
            describe(directory, logs.filter { $0.directory == directory.directoryID })
        }
        response.results += missing.map { path in
            var result = Result()
            result.logDir = path
            result.errorCode = KafkaError.kafkaStorageError.rawValue
            return result
        }
        return RequestDivider.body(response, version)
    }

    private static func describe(_ directory: LogDirectory, _ logs: [Log]) -> Result {
        var result = Result()
        result.logDir = directory.path
        if let disk = directory.room()?.disk {
            result.totalBytes = Int64(clamping: disk.bytesTotal)
            result.usableBytes = Int64(clamping: disk.bytesFree)
        }
        for log in logs.sorted(by: { ($0.topic, $0.partition) < ($1.topic, $1.partition) }) {
            if result.topics.last?.name != log.topic {
                var topic = Result.DescribeLogDirsTopic()
                topic.name = log.topic
                result.topics.append(topic)
            }
            var partition = Result.DescribeLogDirsTopic.DescribeLogDirsPartition()
            partition.partitionIndex = log.partition
            partition.partitionSize = Int64(clamping: log.bytes)
            result.topics[result.topics.count - 1].partitions.append(partition)
        }
        return result
    }
}
