import KafkaProtocol
import NIOCore

/// What a copy of a partition holds.
public struct CopyDescription: Equatable, Sendable {
    /// The broker that has it.
    public let broker: Int32
    /// The offset after its last record; nil if it does not answer, or cannot tell.
    public let end: Int64?
    /// Why it cannot tell, such as damage; nil if it does not answer, or can.
    public let refusal: String?
}

// What a person decides when machines are lost for ever.
extension ClusterClient {
    /// What each copy of a partition holds, and the offset up to which records are known to be
    /// committed.
    public func describeCopies(
        of partition: PartitionName
    ) async throws(KafkaClientError) -> (copies: [CopyDescription], committed: Int64) {
        let found = try await askCopies(of: partition, patiently: true)
        let copies = found.currentVoters.map {
            CopyDescription(
                broker: $0.replicaId,
                end: $0.lastFetchTimestamp < 0 ? nil : $0.logEndOffset,
                refusal: $0.refusal.isEmpty ? nil : $0.refusal
            )
        }
        return (copies, found.highWatermark)
    }

    /// Whether a broker says that its copy of a partition has no vote.
    ///
    /// Asked once. False where nobody can tell: without a controller, and up to release 0.10.1.
    public func isLearner(broker: Int32, of partition: PartitionName) async -> Bool {
        guard let found = try? await askCopies(of: partition, patiently: false) else {
            return false
        }
        // A broker may hold a copy and fill its successor.
        let copies = found.currentVoters.count { $0.replicaId == broker }
        return copies > 0 && copies == found.observers.count { $0.replicaId == broker }
    }

    /// The brokers with a vote, for partitions whose moves wait for a broker that is away.
    ///
    /// A partition is left out unless its leader says that no vote can change meanwhile. So all
    /// are without a controller, and with older releases. Each one is asked once.
    public func steadyVoters(of partitions: [PartitionName]) async -> [PartitionName: [Int32]] {
        await withTaskGroup(of: (PartitionName, [Int32]?).self) { group in
            for partition in partitions {
                group.addTask {
                    let found = try? await self.askCopies(of: partition, patiently: false)
                    guard let found, found.leaderId >= 0 else { return (partition, nil) }
                    let learners = found.observers.map(\.replicaId)
                    let all = found.currentVoters.map(\.replicaId)
                    return (partition, all.filter { !learners.contains($0) })
                }
            }
            return await group.reduce(into: [:]) { $0[$1.0] = $1.1 }
        }
    }

    private func askCopies(
        of partition: PartitionName,
        patiently: Bool
    ) async throws(KafkaClientError) -> DescribeQuorumResponse.TopicData.PartitionData {
        typealias Topic = DescribeQuorumRequest.TopicData
        var wanted = Topic.PartitionData()
        wanted.partitionIndex = partition.partition
        var topic = Topic()
        topic.topicName = partition.topic
        topic.partitions = [wanted]
        var request = DescribeQuorumRequest()
        request.topics = [topic]
        let response: DescribeQuorumResponse = try await askBroker(
            .describeQuorum,
            request,
            patiently: patiently
        ) { response in
            let part = response.topics.first?.partitions.first
            let code = response.errorCode != 0 ? response.errorCode : part?.errorCode ?? 0
            return (code, response.errorMessage ?? part?.errorMessage)
        }
        guard let found = response.topics.first?.partitions.first else {
            throw .badAnswer(address: "a broker", reason: "no partition in its description")
        }
        return found
    }

    /// Starts partitions again from the best copy left; gives the error of each that failed.
    ///
    /// The cluster verifies nothing for this: the caller should have the copies scrubbed before.
    public func recover(
        _ partitions: [PartitionName]
    ) async throws(KafkaClientError) -> [(partition: PartitionName, error: KafkaClientError)] {
        var request = ElectLeadersRequest()
        request.electionType = 1
        request.skipsVerification = true
        var topics: [ElectLeadersRequest.TopicPartitions] = []
        for partition in partitions {
            if topics.last?.topic != partition.topic {
                var topic = ElectLeadersRequest.TopicPartitions()
                topic.topic = partition.topic
                topics.append(topic)
            }
            topics[topics.count - 1].partitions.append(partition.partition)
        }
        request.topicPartitions = topics
        return try await elect(request)
    }

    /// Lets a partition whose copies are all lost begin again at an offset, without records.
    ///
    /// - Throws: `refused` while any copy may still be used.
    public func empty(_ partition: PartitionName, at offset: Int64) async throws(KafkaClientError) {
        var topic = ElectLeadersRequest.TopicPartitions()
        topic.topic = partition.topic
        topic.partitions = [partition.partition]
        var request = ElectLeadersRequest()
        // Martlet's own type, which older releases refuse.
        request.electionType = 100
        request.topicPartitions = [topic]
        request.firstOffset = offset
        if let failure = try await elect(request).first { throw failure.error }
    }

    /// Asks for leaders; gives the error of each partition that got none.
    func elect(
        _ request: ElectLeadersRequest
    ) async throws(KafkaClientError) -> [(partition: PartitionName, error: KafkaClientError)] {
        let response: ElectLeadersResponse = try await askBroker(.electLeaders, request) {
            ($0.errorCode, nil)
        }
        let results = response.replicaElectionResults.flatMap(\.partitionResult)
        await noteChange(codes: results.map(\.errorCode))
        return response.replicaElectionResults.flatMap { topic in
            topic.partitionResult.compactMap { result in
                KafkaClientError(code: result.errorCode, message: result.errorMessage).map {
                    (PartitionName(topic.topic, result.partitionId), $0)
                }
            }
        }
    }

    /// Lets another daemon take the number of a broker that is gone for good.
    public func releaseBroker(_ id: Int32) async throws(KafkaClientError) {
        var request = UnregisterBrokerRequest()
        request.brokerId = id
        let _: UnregisterBrokerResponse = try await askBroker(
            .unregisterBroker,
            request,
            changes: true
        ) {
            ($0.errorCode, $0.errorMessage)
        }
    }
}
