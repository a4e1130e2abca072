public import InterBroker
public import InterBrokerProtocol
public import Model

/// Every request that the controller's peer listener answers, except Raft streams.
///
/// Raft streams need the module RaftTransport, so controllerd adds their row.
///
/// - Parameter events: the events that this daemon has logged since a time, for brokers to keep.
public func requestConfigs(
    id: ControllerID,
    directoryID: DirectoryID,
    controller: ClusterController,
    store: MetadataStore,
    events: @escaping @Sendable (Int64) -> [String] = { _ in [] },
    certificates: @escaping @Sendable () -> [CertificateReport] = { [] }
) -> [RequestConfig] {
    [
        RequestConfig(
            .controllerDiscover,
            .controller,
            ControllerDiscoverHandler(
                id: id,
                directoryID: directoryID,
                store: store,
                certificates: certificates,
                clock: controller.clock,
                settings: controller.configuration.commonSettings
            )
        ),
        RequestConfig(
            .controllerVerify,
            .controller,
            ControllerVerifyHandler(id: id, store: store)
        ),
        RequestConfig(
            .getTopicMetadata,
            .metadataRead,
            GetTopicMetadataHandler(controller: controller, store: store)
        ),
        RequestConfig(
            .registerBroker,
            .metadataWrite,
            RegisterBrokerHandler(controller: controller)
        ),
        RequestConfig(.brokerHeartbeat, .metadataWrite) { request, context async throws(Refusal) in
            try await controller.heartbeat(request, of: BrokerID(context.header.senderID))
        },
        RequestConfig(.reportLeaders, .metadataWrite) { request, context async throws(Refusal) in
            try await controller.reportLeaders(request, of: BrokerID(context.header.senderID))
        },
        RequestConfig(.controlledShutdown, .controller) { request, context async throws(Refusal) in
            try await controller.controlledShutdown(
                request,
                of: context.header.senderRole,
                context.header.senderID
            )
        },
        RequestConfig(.describeChanges, .controller) {
            (request: ControllerDescribeChangesRequest) async throws(Refusal) in
            var page = try await controller.describeChanges(request)
            page.events = request.eventsSince.map(events)
            return page
        },
    ] + topicRequests(controller) + clusterRequests(controller)
}

/// Requests about topics and their partitions.
private func topicRequests(_ controller: ClusterController) -> [RequestConfig] {
    [
        RequestConfig(.createTopics, .metadataWrite, controller.createTopics),
        RequestConfig(.deleteTopics, .metadataWrite, controller.deleteTopics),
        RequestConfig(.createPartitions, .metadataWrite, controller.createPartitions),
        RequestConfig(.alterConfigs, .metadataWrite, controller.alterConfigs),
        RequestConfig(.reassignPartitions, .metadataWrite, controller.reassignPartitions),
        RequestConfig(.recoverPartition, .metadataWrite, controller.recoverPartition),
        RequestConfig(.allocateProducerIDs, .metadataWrite, controller.allocateProducerIDs),
    ]
}

/// Requests about controllers, brokers and features.
private func clusterRequests(_ controller: ClusterController) -> [RequestConfig] {
    [
        RequestConfig(.addController, .metadataWrite, controller.addController),
        RequestConfig(.removeController, .metadataWrite, controller.removeController),
        RequestConfig(.describeControllers, .controller) {
            (_: DescribeControllersRequest) async throws(Refusal) in
            try await controller.describeControllers()
        },
        RequestConfig(.releaseBroker, .metadataWrite, controller.releaseBroker),
        RequestConfig(.balanceCluster, .metadataWrite, controller.balanceCluster),
        RequestConfig(.updateFeatures, .metadataWrite, controller.updateFeatures),
        RequestConfig(.alterClientQuotas, .metadataWrite, controller.alterClientQuotas),
        RequestConfig(.alterAccessRules, .metadataWrite, controller.alterAccessRules),
        RequestConfig(.alterUsers, .metadataWrite, controller.alterUsers),
    ]
}
