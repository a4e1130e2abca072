import KafkaProtocol
import Model
import NIOCore

// Offsets by their place.
extension ClusterClient {
    /// Asks a partition's leader for an offset; `.offset` is given back as it is.
    public func offset(
        of partition: PartitionName,
        at position: OffsetPosition
    ) async throws(KafkaClientError) -> Int64 {
        switch position {
        case .offset(let offset): return offset
        case .earliest: return try await offset(of: partition, timestamp: -2)
        case .latest: return try await offset(of: partition, timestamp: -1)
        case .timestamp(let time):
            // If no record is that young, the end is meant: as it was before younger ones came.
            let end = try await offset(of: partition, timestamp: -1)
            let found = try await offset(of: partition, timestamp: max(0, time))
            return found < 0 ? end : found
        }
    }

    private func offset(
        of partition: PartitionName,
        timestamp: Int64
    ) async throws(KafkaClientError) -> Int64 {
        try await mark(of: partition, timestamp: timestamp).offset
    }

    func mark(
        of partition: PartitionName,
        timestamp: Int64
    ) async throws(KafkaClientError) -> LogMark {
        try await retrying { core, done in
            core.wantedTopics.insert(partition.topic)
            core.mark(of: partition, at: timestamp, done)
        }
    }

    /// Has a partition forget its records before an offset; -1 is the end of the log.
    ///
    /// The answer is the first offset that stays. What is gone is gone on every replica.
    public func deleteRecords(
        of partition: PartitionName,
        before offset: Int64
    ) async throws(KafkaClientError) -> Int64 {
        try await retrying { core, done in
            core.wantedTopics.insert(partition.topic)
            core.deleteRecords(of: partition, before: offset, done)
        }
    }
}

extension ClientCore {
    /// Asks a partition's leader once.
    func deleteRecords(
        of name: PartitionName,
        before offset: Int64,
        _ completion: @escaping Completion<Int64>
    ) {
        leaderConnection(of: name) { [self] result in
            switch result {
            case .failure(let error): completion(.failure(error))
            case .success(let connection):
                var partition = DeleteRecordsRequest.DeleteRecordsTopic.DeleteRecordsPartition()
                partition.partitionIndex = name.partition
                partition.offset = offset
                var topic = DeleteRecordsRequest.DeleteRecordsTopic()
                topic.name = name.topic
                topic.partitions = [partition]
                var request = DeleteRecordsRequest()
                request.topics = [topic]
                request.timeoutMs = 10_000
                call(.deleteRecords, request, over: connection) {
                    (result: Result<DeleteRecordsResponse, KafkaClientError>) in
                    completion(
                        result.flatMap { response in
                            guard let answer = response.topics.first?.partitions.first else {
                                return .failure(connection.bad("deleteRecords without partition"))
                            }
                            if let error = KafkaClientError(code: answer.errorCode) {
                                return .failure(error)
                            }
                            return .success(answer.lowWatermark)
                        }
                    )
                }
            }
        }
    }

    /// Asks a partition's leader once.
    func mark(
        of name: PartitionName,
        at timestamp: Int64,
        _ completion: @escaping Completion<LogMark>
    ) {
        leaderConnection(of: name) { [self] result in
            switch result {
            case .failure(let error): completion(.failure(error))
            case .success(let connection):
                var partition = ListOffsetsRequest.ListOffsetsTopic.ListOffsetsPartition()
                partition.partitionIndex = name.partition
                partition.timestamp = timestamp
                var topic = ListOffsetsRequest.ListOffsetsTopic()
                topic.name = name.topic
                topic.partitions = [partition]
                var request = ListOffsetsRequest()
                request.replicaId = -1
                request.topics = [topic]
                call(.listOffsets, request, over: connection) {
                    (result: Result<ListOffsetsResponse, KafkaClientError>) in
                    completion(
                        result.flatMap { response in
                            guard let answer = response.topics.first?.partitions.first else {
                                return .failure(connection.bad("listOffsets without partition"))
                            }
                            if let error = KafkaClientError(code: answer.errorCode) {
                                return .failure(error)
                            }
                            return .success(
                                LogMark(offset: answer.offset, epoch: answer.leaderEpoch)
                            )
                        }
                    )
                }
            }
        }
    }
}
