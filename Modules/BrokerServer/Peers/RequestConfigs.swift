public import InterBroker
import InterBrokerProtocol

/// What the broker's peer listener answers: this list is complete.
///
/// The row of Raft streams needs RaftTransport, which stands beside this module; brokerd adds it.
public func requestConfigs(
    broker: BrokerReference,
    controllers: KnownControllersHandler
) -> [RequestConfig] {
    [
        RequestConfig(.controllerDiscover, .controller, controllers),
        RequestConfig(
            .startPartitionRaftGroup,
            .interBroker,
            StartPartitionRaftGroupHandler(broker: broker)
        ),
        RequestConfig(
            .stopPartitionRaftGroup,
            .interBroker,
            StopPartitionRaftGroupHandler(broker: broker)
        ),
        RequestConfig(.metadataChanged, .interBroker, MetadataChangedHandler(broker: broker)),
        RequestConfig(.shareOffsets, .interBroker, ShareOffsetsHandler(broker: broker)),
        RequestConfig(.recoverReplica, .interBroker, RecoverReplicaHandler(broker: broker)),
        RequestConfig(
            .writeTransactionMarkers,
            .interBroker,
            WriteTransactionMarkersHandler(broker: broker)
        ),
        RequestConfig(
            .verifyTransactions,
            .interBroker,
            VerifyTransactionsHandler(broker: broker)
        ),
        RequestConfig(.writeRecords, .interBroker, WriteRecordsHandler(broker: broker)),
        RequestConfig(.listLeaders, .interBroker, ListLeadersHandler(broker: broker)),
        RequestConfig(
            .getSettingsVersion,
            .interBroker,
            GetSettingsVersionHandler(broker: broker)
        ),
    ]
}
