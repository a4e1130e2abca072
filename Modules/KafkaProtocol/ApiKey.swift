/// The number of a Kafka API; from 10,000 on they are Martlet's own.
public enum ApiKey: Int16, Sendable, CaseIterable {
    case produce = 0
    case fetch = 1
    case listOffsets = 2
    case metadata = 3
    case offsetCommit = 8
    case offsetFetch = 9
    case findCoordinator = 10
    case joinGroup = 11
    case heartbeat = 12
    case leaveGroup = 13
    case syncGroup = 14
    case describeGroups = 15
    case listGroups = 16
    case saslHandshake = 17
    case apiVersions = 18
    case createTopics = 19
    case deleteTopics = 20
    case deleteRecords = 21
    case initProducerID = 22
    case offsetForLeaderEpoch = 23
    case addPartitionsToTxn = 24
    case addOffsetsToTxn = 25
    case endTxn = 26
    case writeTxnMarkers = 27
    case txnOffsetCommit = 28
    case describeAcls = 29
    case createAcls = 30
    case deleteAcls = 31
    case describeConfigs = 32
    case alterConfigs = 33
    case describeLogDirs = 35
    case saslAuthenticate = 36
    case createPartitions = 37
    case deleteGroups = 42
    case electLeaders = 43
    case incrementalAlterConfigs = 44
    case alterPartitionReassignments = 45
    case listPartitionReassignments = 46
    case offsetDelete = 47
    case describeClientQuotas = 48
    case alterClientQuotas = 49
    case describeUserScramCredentials = 50
    case alterUserScramCredentials = 51
    case describeQuorum = 55
    case updateFeatures = 57
    case describeCluster = 60
    case describeProducers = 61
    case unregisterBroker = 64
    case describeTransactions = 65
    case listTransactions = 66
    case consumerGroupHeartbeat = 68
    case consumerGroupDescribe = 69
    case listConfigResources = 74
    case describeTopicPartitions = 75
    case shareGroupHeartbeat = 76
    case shareGroupDescribe = 77
    case shareFetch = 78
    case shareAcknowledge = 79
    case addRaftVoter = 80
    case removeRaftVoter = 81
    case describeShareGroupOffsets = 90
    case alterShareGroupOffsets = 91
    case deleteShareGroupOffsets = 92
    case scrubTopic = 10000
    case balanceCluster = 10001
    case describeChanges = 10002
    case listDelayedMessages = 10003
    case decideDelayedMessages = 10004
    case describeActivity = 10010
    case describeEvents = 10011
}

/// Which versions of the APIs Martlet speaks: Kafka 4.0's row, less what is absent.
///
/// - Invariant: one coherent release, since clients infer features from the row as a whole.
///   ListConfigResources goes one further, since 4.0's lists only what Martlet has not. The APIs of
///   share groups are those of Kafka 4.2. Clients infer from the newest versions only, so a few
///   that 4.0 has dropped are answered, too: see `oldestSent`.
/// - Source: the ranges that a Kafka 4.0 broker answers.
public enum KafkaVersions {
    /// The first number that is no Kafka broker's.
    public static let firstExtension: Int16 = 10_000

    /// What ApiVersions answers for an API; nil if it is not served.
    public static func advertised(_ api: ApiKey) -> ClosedRange<Int16>? {
        switch api {
        // Below 3 it is refused when received; librdkafka takes a higher minimum for "no codecs".
        case .produce: 0...ProduceRequest.versions.upperBound
        default: served(api)
        }
    }

    /// The oldest version that Martlet's own client may send; nil if the schema lacks the API.
    ///
    /// It is the oldest that Kafka 4.0 answers. Those below it are only answered, for old clients.
    /// They lack fields that our client relies on, such as `validateOnly`.
    public static func oldestSent(_ api: ApiKey) -> Int16? {
        switch api {
        case .listOffsets, .describeConfigs: 1
        case .offsetCommit, .createTopics: 2
        default: served(api)?.lowerBound
        }
    }

    /// The first flexible version of an API (KIP-482); no version is as high where none is.
    public static func firstFlexible(_ api: ApiKey) -> Int16 {
        switch api {
        case .produce, .metadata: 9
        case .fetch: 12
        case .listOffsets, .offsetFetch, .joinGroup: 6
        case .offsetCommit: 8
        case .findCoordinator, .listGroups, .apiVersions, .addPartitionsToTxn, .addOffsetsToTxn,
            .endTxn, .txnOffsetCommit:
            3
        case .heartbeat, .leaveGroup, .syncGroup, .deleteTopics, .describeConfigs,
            .offsetForLeaderEpoch:
            4
        case .describeGroups, .createTopics: 5
        case .deleteRecords, .initProducerID, .alterConfigs, .describeLogDirs, .saslAuthenticate,
            .createPartitions, .deleteGroups, .electLeaders, .describeAcls, .createAcls,
            .deleteAcls:
            2
        case .incrementalAlterConfigs, .describeClientQuotas, .alterClientQuotas, .writeTxnMarkers:
            1
        case .alterPartitionReassignments, .listPartitionReassignments, .describeCluster,
            .describeUserScramCredentials, .alterUserScramCredentials, .describeQuorum,
            .updateFeatures, .unregisterBroker, .listConfigResources, .describeProducers,
            .describeTopicPartitions, .describeTransactions, .listTransactions, .addRaftVoter,
            .removeRaftVoter, .scrubTopic, .balanceCluster, .describeChanges:
            0
        case .describeActivity, .describeEvents: 0
        case .consumerGroupHeartbeat, .consumerGroupDescribe, .shareGroupHeartbeat,
            .shareGroupDescribe, .shareFetch, .shareAcknowledge, .describeShareGroupOffsets,
            .alterShareGroupOffsets, .deleteShareGroupOffsets:
            0
        case .listDelayedMessages, .decideDelayedMessages: 0
        case .saslHandshake, .offsetDelete: .max
        }
    }

    /// Whether an answer begins with the time for which its client is to wait, as most do.
    ///
    /// A produce has it at its end, and an OffsetDelete behind its error.
    public static func beginsWithThrottleTime(_ api: ApiKey, _ version: Int16) -> Bool {
        switch api {
        case .produce, .apiVersions, .offsetDelete, .describeQuorum, .saslHandshake,
            .saslAuthenticate, .writeTxnMarkers:
            false
        case .listOffsets, .joinGroup, .createTopics: version >= 2
        case .metadata, .offsetCommit, .offsetFetch: version >= 3
        case .findCoordinator, .heartbeat, .leaveGroup, .syncGroup, .describeGroups, .listGroups:
            version >= 1
        default: true
        }
    }
}
