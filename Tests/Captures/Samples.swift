import InterBrokerProtocol
import Model

/// One request of every type, with every optional field set.
package enum Samples {
    package static let id = UniqueID(high: 0x1111_1111_1111_4111, low: 0x8111_1111_1111_1111)
    package static let node = NodeID(owner: 2, incarnation: 1)
    package static let key: OrderKey = {
        var random = SystemRandomNumberGenerator()
        return OrderKey(using: &random)
    }()

    package static let header = RequestHeader(
        clusterID: ClusterID(id),
        senderRole: .controller,
        senderID: 1,
        targetID: 2,
        requestID: RequestID(id),
        controllerEpoch: 7
    )

    package static let start = StartPartitionRaftGroupRequest(
        raftGroupID: 1001,
        topicID: TopicID(id),
        topicName: "test-topic",
        partitionID: 0,
        nodeMembers: ["4294967297": "broker1:9192", "8589934593": "broker2:9192"],
        join: false,
        directoryID: DirectoryID(id)
    )

    package static let stop = StopPartitionRaftGroupRequest(
        raftGroupID: 1001,
        topicID: TopicID(id),
        topicName: "test-topic",
        partitionID: 0,
        purge: true,
        directoryID: DirectoryID(id),
        nodeID: node
    )

    package static let leader = LeaderReport(
        group: 1001,
        term: 3,
        node: node,
        lagging: LaggingCopies(
            revision: 1,
            nodes: [NodeID(owner: 3, incarnation: 1)],
            voters: [node]
        )
    )
    package static let command = VersionedCommand(version: 9, command: #"{"a":1}"#)
    package static let further = FurtherDirectory(
        directoryID: DirectoryID(UniqueID(high: 3, low: 1)),
        logAge: LogAge(found: 1, reached: 2)
    )

    package static let credential = ScramCredential(
        mechanism: .scramSHA256,
        iterations: 4_096,
        salt: SecretBytes([1, 2, 3]),
        storedKey: SecretBytes([UInt8](repeating: 4, count: 32)),
        serverKey: SecretBytes([UInt8](repeating: 5, count: 32))
    )

    package static let all: [any InterBrokerRequest] = [
        ControllerDiscoverRequest(),
        ControllerVerifyRequest(),
        GetTopicMetadataRequest(sinceVersion: 4, page: 1, pageVersion: 9),
        start,
        stop,
        RegisterBrokerRequest(
            clientHost: "h",
            clientPort: 9092,
            peerAddress: "h:9192",
            directoryID: DirectoryID(id),
            session: SessionID(id),
            rack: "r",
            featureLevel: 2,
            givenKey: key,
            logAge: LogAge(found: 5, reached: 9, acceptance: 600),
            moreDirectories: [further],
            missingDirectories: [DirectoryID(UniqueID(high: 3, low: 2))],
            listeners: [ListenerAddress(name: "secure", host: "h", port: 9093)]
        ),
        BrokerHeartbeatRequest(
            session: SessionID(id),
            metadataVersion: 5,
            digest: "00ff",
            groups: [
                HostedReplica(group: 1001, node: node),
                HostedReplica(group: 1002, node: node, isSuspect: true),
            ],
            featureLevel: 2,
            givenKey: key,
            logReached: 9,
            moreDirectories: [further],
            listeners: [ListenerAddress(name: "secure", host: "h", port: 9093)],
            unixMilliseconds: 1_700_000_000_000,
            hasHangingWrites: true,
            hasFullDisks: true,
            fullDirectories: [further.directoryID],
            waitingMoves: [1001],
            acceptedCopies: [further.directoryID]
        ),
        ReportLeadersRequest(
            session: SessionID(id),
            leaders: [leader],
            members: [
                MembersReport(group: 1001, targetVersion: 7, voters: [node], learners: [1])
            ]
        ),
        MetadataChangedRequest(
            version: 9,
            fromVersion: 8,
            commands: [command],
            leaders: [leader]
        ),
        ControllerCreateTopicsRequest(topics: [
            NewTopic(
                name: "t",
                partitions: 3,
                replicationFactor: 3,
                isAutomatic: true,
                assignments: ["0": [1, 2, 3]],
                configs: ["retention.ms": "1"]
            )
        ]),
        ControllerDeleteTopicsRequest(
            topics: [TopicReference(name: "t", topicID: TopicID(id))],
            force: true
        ),
        ControllerCreatePartitionsRequest(topics: [
            PartitionIncrease(name: "t", count: 6, assignments: ["3": [1]])
        ]),
        ControllerAlterConfigsRequest(resources: [
            ConfigChange(
                resourceType: 2,
                name: "t",
                set: ["k": "v"],
                removed: ["x"],
                lists: [ListChange(key: "k", texts: "v", adds: true)]
            )
        ]),
        AllocateProducerIDsRequest(count: 1000),
        RaftStreamRequest(
            session: SessionID(id),
            formatVersion: RaftStreamRequest.currentFormatVersion
        ),
        ReassignPartitionsRequest(partitions: [
            PartitionMove(topicName: "t", partitionID: 0, replicas: [1, 2])
        ]),
        WriteTransactionMarkersRequest(markers: [
            EndedTransaction(
                group: 1001,
                producerID: 7,
                producerEpoch: 2,
                coordinatorEpoch: 3,
                isCommit: true,
                transactionVersion: 2,
                number: 4
            )
        ]),
        AddControllerRequest(
            id: 2,
            directoryID: DirectoryID(id),
            address: "h:9190",
            timeoutMs: 30_000
        ),
        RemoveControllerRequest(id: 2, directoryID: DirectoryID(id), timeoutMs: 30_000),
        DescribeControllersRequest(),
        ControlledShutdownRequest(isHindered: true),
        ControllerUpdateFeaturesRequest(level: 2, validateOnly: true),
        RecoverReplicaRequest(group: 1001, node: node, continueAfter: 7, verifies: true),
        RecoverPartitionRequest(topicName: "t", partitionID: 0, recovers: true, verifies: true),
        ReleaseBrokerRequest(brokerID: 2),
        ControllerAlterClientQuotasRequest(quotas: [
            QuotaAlteration(
                user: QuotaName(name: "u"),
                clientID: QuotaName(name: nil),
                address: QuotaName(name: "10.0.0.1"),
                set: ["request_percentage": 12.5],
                removed: ["producer_byte_rate"]
            )
        ]),
        ControllerBalanceClusterRequest(.decommission, broker: 2, movesMax: 10),
        AlterUsersRequest(users: [
            UserAlteration(name: "u", set: [credential], removed: [.scramSHA512], exists: true)
        ]),
        AlterAccessRulesRequest(
            added: [AccessRule(.allow, "User:a", .read, .topic("t"), pattern: .prefixed)],
            removed: [
                AccessRuleFilter(
                    kind: .group,
                    name: "g",
                    pattern: .match,
                    principal: "User:*",
                    host: "10.0.0.1",
                    operation: .all,
                    permission: .deny
                )
            ]
        ),
        ControllerDescribeChangesRequest(after: 7, since: 1_700_000_000_000, eventsSince: 5),
        VerifyTransactionsRequest(partitions: [
            VerifiedPartition(
                transactionalID: "x",
                producerID: 7,
                producerEpoch: 2,
                topicName: "t",
                partitionID: 0,
                addsPartition: true
            )
        ]),
        WriteRecordsRequest(group: 1001, batch: [1, 2, 3]),
        ListLeadersRequest(digest: "17"),
        GetSettingsVersionRequest(removalsVersion: 7),
        ShareOffsetsRequest(questions: [
            ShareOffsetQuestion(group: 1001, shareGroup: "g", action: .alter, offset: 7)
        ]),
    ]
}
