import KafkaProtocol
import Model

/// What the client listener answers: this list is complete, nothing registers itself elsewhere.
enum KafkaRequests {
    /// For a request that is not divided and may name all topics of a broker.
    ///
    /// Each topic can take 300 bytes. The limit of its elements keeps its turn short.
    private static let allTopicsBytesMax = 2 << 20

    /// Every API, in the order of its key.
    static let all: [KafkaRequestEntry] = [
        // Record batches are slices of the frame; only the limit of all frames counts.
        KafkaRequestEntry(
            .produce,
            needs: [.topic(.write)],
            requestBytesMax: .max,
            memoryPerByte: 1,
            divider: .produce,
            ProduceHandler.handle
        ),
        // A partition takes 16 to 33 bytes in the request, and about 400 while the fetch waits.
        KafkaRequestEntry(
            .fetch,
            needs: [.topic(.read)],
            requestBytesMax: allTopicsBytesMax,
            memoryPerByte: 12,
            itemsMax: LongRequests.partItemsMax,
            hasLongAnswers: true,
            FetchHandler.handle
        ),
        list(.listOffsets, .listOffsets, needs: [.topic(.describe)], ListOffsetsHandler.handle),
        list(
            .metadata,
            .metadata,
            needs: [.topic(.describe), .topic(.create)],
            itemsMax: RequestDivider.metadataTopicsMax,
            hasLongAnswers: true,
            MetadataHandler.handle
        ),
        list(
            .offsetCommit,
            .offsetCommit,
            needs: [.group(.read), .topic(.read)],
            ConsumerGroupHandlers.offsetCommit
        ),
        list(
            .offsetFetch,
            .offsetFetch,
            needs: [.group(.describe), .topic(.describe)],
            hasLongAnswers: true,
            OffsetFetchHandler.handle
        ),
        list(
            .findCoordinator,
            .findCoordinator,
            needs: [.group(.describe), .transactionalID(.describe)],
            FindCoordinatorHandler.handle
        ),
        KafkaRequestEntry(
            .joinGroup,
            needs: [.group(.read)],
            requestBytesMax: 2 << 20,
            ConsumerGroupHandlers.joinGroup
        ),
        KafkaRequestEntry(.heartbeat, needs: [.group(.read)], ConsumerGroupHandlers.heartbeat),
        list(
            .leaveGroup,
            .leaveGroup,
            needs: [.group(.read)],
            itemsMax: 100,
            ConsumerGroupHandlers.leaveGroup
        ),
        // The leader names all members of its group.
        KafkaRequestEntry(
            .syncGroup,
            needs: [.group(.read)],
            requestBytesMax: 2 << 20,
            itemsMax: ConsumerGroupSettings.membersLimit,
            ConsumerGroupHandlers.syncGroup
        ),
        list(
            .describeGroups,
            .describeGroups,
            needs: [.group(.describe)],
            itemsMax: RequestDivider.describedGroupsMax,
            hasLongAnswers: true,
            ConsumerGroupHandlers.describeGroups
        ),
        KafkaRequestEntry(
            .listGroups,
            needs: [],
            hasLongAnswers: true,
            ConsumerGroupHandlers.listGroups
        ),
        KafkaRequestEntry(.saslHandshake, needs: [], SaslHandlers.handshake),
        KafkaRequestEntry(.apiVersions, needs: [], ApiVersionsHandler.handle),
        list(.createTopics, .createTopics, needs: [.topic(.create)], TopicHandlers.create),
        list(.deleteTopics, .deleteTopics, needs: [.topic(.delete)], TopicHandlers.delete),
        list(.deleteRecords, .deleteRecords, needs: [.topic(.delete)], DeleteRecordsHandler.handle),
        KafkaRequestEntry(
            .initProducerID,
            needs: [.cluster(.idempotentWrite), .transactionalID(.write)],
            InitProducerIDHandler.handle
        ),
        list(
            .offsetForLeaderEpoch,
            .offsetForLeaderEpoch,
            needs: [.topic(.describe)],
            OffsetForLeaderEpochHandler.handle
        ),
        KafkaRequestEntry(
            .addPartitionsToTxn,
            needs: [.transactionalID(.write), .topic(.write), .cluster(.clusterAction)],
            requestBytesMax: allTopicsBytesMax,
            itemsMax: LongRequests.partItemsMax,
            TransactionHandlers.addPartitions
        ),
        KafkaRequestEntry(
            .addOffsetsToTxn,
            needs: [.transactionalID(.write), .group(.read)],
            TransactionHandlers.addOffsets
        ),
        KafkaRequestEntry(
            .endTxn,
            needs: [.transactionalID(.write)],
            TransactionHandlers.end
        ),
        KafkaRequestEntry(
            .writeTxnMarkers,
            needs: [.cluster(.alter)],
            TransactionHandlers.writeMarkers
        ),
        list(
            .txnOffsetCommit,
            .txnOffsetCommit,
            needs: [.transactionalID(.write), .group(.read), .topic(.read)],
            ConsumerGroupHandlers.txnOffsetCommit
        ),
        KafkaRequestEntry(
            .describeAcls,
            needs: [.cluster(.describe)],
            hasLongAnswers: true,
            AccessRuleHandlers.describe
        ),
        list(
            .createAcls,
            .createAcls,
            needs: [.cluster(.alter)],
            AccessRuleHandlers.create
        ),
        list(
            .deleteAcls,
            .deleteAcls,
            needs: [.cluster(.alter)],
            itemsMax: RequestDivider.deletedRulesMax,
            hasLongAnswers: true,
            AccessRuleHandlers.delete
        ),
        list(
            .describeConfigs,
            .describeConfigs,
            needs: [
                .topic(.describeConfigs), .group(.describeConfigs), .cluster(.describeConfigs),
            ],
            itemsMax: RequestDivider.describedResourcesMax,
            hasLongAnswers: true,
            DescribeConfigsHandler.handle
        ),
        list(
            .alterConfigs,
            .alterConfigs,
            needs: [.topic(.alterConfigs), .group(.alterConfigs), .cluster(.alterConfigs)],
            AlterConfigsHandlers.replace
        ),
        KafkaRequestEntry(
            .describeLogDirs,
            needs: [.cluster(.describe)],
            requestBytesMax: allTopicsBytesMax,
            itemsMax: LongRequests.partItemsMax,
            hasLongAnswers: true,
            DescribeLogDirsHandler.handle
        ),
        KafkaRequestEntry(.saslAuthenticate, needs: [], SaslHandlers.authenticate),
        list(
            .createPartitions,
            .createPartitions,
            needs: [.topic(.alter)],
            CreatePartitionsHandler.handle
        ),
        list(
            .deleteGroups,
            .deleteGroups,
            needs: [.group(.delete)],
            itemsMax: RequestDivider.deletedGroupsMax,
            ConsumerGroupHandlers.deleteGroups
        ),
        KafkaRequestEntry(
            .electLeaders,
            needs: [.cluster(.alter)],
            requestBytesMax: allTopicsBytesMax,
            itemsMax: LongRequests.partItemsMax,
            RecoveryHandlers.electLeaders
        ),
        list(
            .incrementalAlterConfigs,
            .incrementalAlterConfigs,
            needs: [.topic(.alterConfigs), .group(.alterConfigs), .cluster(.alterConfigs)],
            AlterConfigsHandlers.incremental
        ),
        list(
            .alterPartitionReassignments,
            .alterPartitionReassignments,
            needs: [.cluster(.alter)],
            ReassignmentHandlers.alter
        ),
        list(
            .listPartitionReassignments,
            .listPartitionReassignments,
            needs: [.cluster(.describe)],
            hasLongAnswers: true,
            ReassignmentHandlers.list
        ),
        list(
            .offsetDelete,
            .offsetDelete,
            needs: [.group(.delete), .topic(.read)],
            ConsumerGroupHandlers.offsetDelete
        ),
        KafkaRequestEntry(
            .describeClientQuotas,
            needs: [.cluster(.describeConfigs)],
            hasLongAnswers: true,
            ClientQuotaHandlers.describe
        ),
        list(
            .alterClientQuotas,
            .alterClientQuotas,
            needs: [.cluster(.alterConfigs)],
            ClientQuotaHandlers.alter
        ),
        KafkaRequestEntry(
            .describeUserScramCredentials,
            needs: [.cluster(.describe)],
            itemsMax: LongRequests.partItemsMax,
            hasLongAnswers: true,
            UserHandlers.describe
        ),
        KafkaRequestEntry(
            .alterUserScramCredentials,
            needs: [.cluster(.alter)],
            UserHandlers.alter
        ),
        KafkaRequestEntry(.describeQuorum, needs: [.cluster(.describe)], QuorumHandlers.describe),
        KafkaRequestEntry(.updateFeatures, needs: [.cluster(.alter)], FeatureHandlers.update),
        KafkaRequestEntry(.describeCluster, needs: [], DescribeClusterHandler.handle),
        list(
            .describeProducers,
            .describeProducers,
            needs: [.topic(.read)],
            itemsMax: DescribeProducersHandler.itemsMax,
            hasLongAnswers: true,
            DescribeProducersHandler.handle
        ),
        KafkaRequestEntry(
            .unregisterBroker,
            needs: [.cluster(.alter)],
            RecoveryHandlers.unregisterBroker
        ),
        list(
            .describeTransactions,
            .describeTransactions,
            needs: [.transactionalID(.describe)],
            itemsMax: RequestDivider.describedTransactionsMax,
            hasLongAnswers: true,
            TransactionListHandlers.describe
        ),
        list(
            .listTransactions,
            .listTransactions,
            needs: [],
            hasLongAnswers: true,
            TransactionListHandlers.list
        ),
        // A member names all of its topics and partitions.
        KafkaRequestEntry(
            .consumerGroupHeartbeat,
            needs: [.group(.read), .topic(.describe)],
            requestBytesMax: 2 << 20,
            itemsMax: LongRequests.partItemsMax,
            ModernGroupHandlers.consumerHeartbeat
        ),
        KafkaRequestEntry(
            .consumerGroupDescribe,
            needs: [.group(.describe)],
            requestBytesMax: 8 << 20,
            itemsMax: RequestDivider.describedGroupsMax,
            divider: .consumerGroupDescribe,
            hasLongAnswers: true,
            ModernGroupHandlers.consumerDescribe
        ),
        KafkaRequestEntry(
            .listConfigResources,
            needs: [.cluster(.describeConfigs)],
            hasLongAnswers: true,
            ListConfigResourcesHandler.handle
        ),
        list(
            .describeTopicPartitions,
            .describeTopicPartitions,
            needs: [.topic(.describe)],
            hasLongAnswers: true,
            DescribeTopicPartitionsHandler.handle
        ),
        KafkaRequestEntry(
            .shareGroupHeartbeat,
            needs: [.group(.read), .topic(.describe)],
            requestBytesMax: 2 << 20,
            itemsMax: LongRequests.partItemsMax,
            ModernGroupHandlers.shareHeartbeat
        ),
        KafkaRequestEntry(
            .shareGroupDescribe,
            needs: [.group(.describe)],
            requestBytesMax: 8 << 20,
            itemsMax: RequestDivider.describedGroupsMax,
            divider: .shareGroupDescribe,
            hasLongAnswers: true,
            ModernGroupHandlers.shareDescribe
        ),
        // Clients may name each offset that they acknowledge.
        KafkaRequestEntry(
            .shareFetch,
            needs: [.group(.read), .topic(.read)],
            requestBytesMax: 256 << 10,
            itemsMax: LongRequests.partItemsMax,
            hasLongAnswers: true,
            ShareHandlers.fetch
        ),
        KafkaRequestEntry(
            .shareAcknowledge,
            needs: [.group(.read), .topic(.read)],
            requestBytesMax: 256 << 10,
            itemsMax: LongRequests.partItemsMax,
            ShareHandlers.acknowledge
        ),
        KafkaRequestEntry(.addRaftVoter, needs: [.cluster(.alter)], QuorumHandlers.add),
        KafkaRequestEntry(.removeRaftVoter, needs: [.cluster(.alter)], QuorumHandlers.remove),
        KafkaRequestEntry(
            .describeShareGroupOffsets,
            needs: [.group(.describe), .topic(.describe)],
            requestBytesMax: allTopicsBytesMax,
            itemsMax: LongRequests.partItemsMax,
            hasLongAnswers: true,
            ShareOffsetHandlers.describe
        ),
        KafkaRequestEntry(
            .alterShareGroupOffsets,
            needs: [.group(.read), .topic(.read)],
            requestBytesMax: allTopicsBytesMax,
            itemsMax: LongRequests.partItemsMax,
            ShareOffsetHandlers.alter
        ),
        KafkaRequestEntry(
            .deleteShareGroupOffsets,
            needs: [.group(.delete), .topic(.read)],
            requestBytesMax: allTopicsBytesMax,
            itemsMax: LongRequests.partItemsMax,
            ShareOffsetHandlers.delete
        ),
        KafkaRequestEntry(
            .scrubTopic,
            needs: [.topic(.describe), .topic(.alter)],
            hasLongAnswers: true,
            ScrubTopicHandler.handle
        ),
        KafkaRequestEntry(
            .balanceCluster,
            needs: [.cluster(.describe), .cluster(.alter)],
            hasLongAnswers: true,
            BalanceClusterHandler.handle
        ),
        KafkaRequestEntry(
            .describeChanges,
            needs: [.cluster(.describe)],
            hasLongAnswers: true,
            DescribeChangesHandler.handle
        ),
        KafkaRequestEntry(
            .listDelayedMessages,
            needs: [.topic(.read)],
            hasLongAnswers: true,
            DelayHandlers.list
        ),
        KafkaRequestEntry(
            .decideDelayedMessages,
            needs: [.topic(.delete), .topic(.write)],
            DelayHandlers.decide
        ),
        KafkaRequestEntry(
            .describeActivity,
            needs: [],
            requestBytesMax: 256 << 10,
            itemsMax: ActivityHandlers.seriesMax,
            hasLongAnswers: true,
            ActivityHandlers.activity
        ),
        KafkaRequestEntry(
            .describeEvents,
            needs: [.cluster(.describe)],
            hasLongAnswers: true,
            ActivityHandlers.events
        ),
    ]

    /// An API whose requests list topics, partitions or groups.
    ///
    /// The limit of its size has room for 100,000 names of 80 bytes.
    private static func list(
        _ api: ApiKey,
        _ divider: RequestDivider,
        needs: [RequiredRight],
        itemsMax: Int = LongRequests.itemsMax,
        hasLongAnswers: Bool = false,
        _ handle: @escaping KafkaRequestEntry.Handle
    ) -> KafkaRequestEntry {
        KafkaRequestEntry(
            api,
            needs: needs,
            requestBytesMax: 8 << 20,
            itemsMax: itemsMax,
            divider: divider,
            hasLongAnswers: hasLongAnswers,
            handle
        )
    }

    /// Where an API stands in tables that have a place for each: our own follow Kafka's.
    static func place(of key: Int16) -> Int {
        let count = 128
        guard key >= KafkaVersions.firstExtension else { return key < count ? Int(key) : -1 }
        return count + Int(key - KafkaVersions.firstExtension)
    }

    /// By the APIs' places; nil where nothing is answered.
    private static let byPlace: [KafkaRequestEntry?] = {
        var table: [KafkaRequestEntry?] = []
        for entry in all {
            let place = KafkaRequests.place(of: entry.api.rawValue)
            while table.count <= place { table.append(nil) }
            precondition(table[place] == nil, "\(entry.api) stands in the table twice")
            table[place] = entry
        }
        return table
    }()

    /// The entry of an API, if it is answered.
    static func entry(of api: ApiKey) -> KafkaRequestEntry? {
        let place = Self.place(of: api.rawValue)
        return byPlace.indices.contains(place) ? byPlace[place] : nil
    }

    /// `KafkaRequestEntry.hasLongAnswers` by place: it is asked for every frame.
    private static let longAnswers = byPlace.map { $0?.hasLongAnswers ?? false }

    /// Whether an API's answers may be much longer than its requests.
    static func hasLongAnswers(_ key: Int16) -> Bool {
        let place = Self.place(of: key)
        return longAnswers.indices.contains(place) && longAnswers[place]
    }

    /// Whether an API's answers are records.
    static func fetchesRecords(_ key: Int16?) -> Bool {
        key == ApiKey.fetch.rawValue || key == ApiKey.shareFetch.rawValue
    }

    /// The largest request of an API, by its key; what is not answered may be small only.
    static func requestBytesMax(_ key: Int16) -> Int {
        ApiKey(rawValue: key).flatMap { entry(of: $0) }?.requestBytesMax
            ?? KafkaFrameSplitter.smallBytesMax
    }
}
