import KafkaProtocol
import Model
import Testing

@testable import BrokerServer

/// For every API somebody has decided whether `martlet audit` tells of it.
@Suite struct AuditedRequestsTests {
    /// They change nothing.
    private static let reading: [ApiKey] = [
        .fetch, .listOffsets, .offsetFetch, .findCoordinator, .describeGroups, .listGroups,
        .saslHandshake, .saslAuthenticate, .apiVersions, .offsetForLeaderEpoch, .describeAcls,
        .describeConfigs, .describeLogDirs, .listPartitionReassignments, .describeClientQuotas,
        .describeUserScramCredentials, .describeQuorum, .describeCluster, .describeProducers,
        .describeTransactions, .listTransactions, .consumerGroupDescribe, .listConfigResources,
        .describeTopicPartitions, .shareGroupDescribe, .describeShareGroupOffsets, .describeChanges,
        .listDelayedMessages, .describeActivity, .describeEvents,
    ]

    /// Their commands have words in `Metadata/ChangeDescription.swift`.
    private static let toldByControllers: [ApiKey] = [
        .metadata, .createTopics, .deleteTopics, .createPartitions, .createAcls, .deleteAcls,
        .alterConfigs, .incrementalAlterConfigs, .alterClientQuotas, .alterUserScramCredentials,
        .electLeaders, .alterPartitionReassignments, .updateFeatures, .unregisterBroker,
        .addRaftVoter, .removeRaftVoter, .balanceCluster,
    ]

    /// They have a function in `Audit/AuditLog+Progress.swift`.
    private static let toldByBrokers: [ApiKey] = [
        .offsetCommit, .offsetDelete, .deleteGroups, .alterShareGroupOffsets,
        .deleteShareGroupOffsets, .initProducerID, .writeTxnMarkers, .deleteRecords,
        .decideDelayedMessages,
    ]

    /// The daily work of producers and consumers, and checks; martlet-security(7) says so.
    private static let untold: [ApiKey] = [
        .produce, .addPartitionsToTxn, .addOffsetsToTxn, .txnOffsetCommit, .endTxn, .joinGroup,
        .syncGroup, .heartbeat, .leaveGroup, .consumerGroupHeartbeat, .shareGroupHeartbeat,
        .shareFetch, .shareAcknowledge, .scrubTopic,
    ]

    @Test func `every API stands in one list, and none that may change counts as reading`() {
        let lists: [[ApiKey]] = [
            Self.reading, Self.toldByControllers, Self.toldByBrokers, Self.untold,
        ]
        let harmless: [AccessOperation] = [.read, .describe, .describeConfigs]
        for entry in KafkaRequests.all {
            let places = lists.filter { $0.contains(entry.api) }.count
            #expect(places == 1, "decide whether the audit tells of \(entry.api)")
            guard Self.reading.contains(entry.api) else { continue }
            let onlyReads = entry.needs.allSatisfy { harmless.contains($0.operation) }
            #expect(onlyReads, "\(entry.api) needs a right to change something")
        }
    }
}
