import BrokerServer
import Captures
import InterBrokerProtocol
import KafkaProtocol
import Model
import NIOCore

@testable import RaftTransport

extension FuzzTarget {
    // MARK: Kafka

    /// What the client listener reads: frames, headers, and the body of each API.
    static let kafkaRequests = FuzzTarget("kafka-requests") {
        try KafkaCapture.all().filter { $0.name.hasSuffix("Request") }.map {
            [9] + withUnsafeBytes(of: Int32($0.bytes.count).bigEndian) { Array($0) } + $0.bytes
        }
    } _: { bytes in
        var splitter = KafkaFrameSplitter()
        var understood = 0
        for piece in pieces(bytes) {
            splitter.append(ByteBuffer(bytes: piece))
            while let frame = try? splitter.next() {
                var reader = KafkaReader(frame)
                guard let header = try? RequestHeader(reading: &reader),
                    let api = ApiKey(rawValue: header.apiKey)
                else { return understood }
                understood += copy(api.requestType, header.apiVersion, &reader)
            }
        }
        return understood
    }

    /// What KafkaClient reads: an API and a version, then the answer to it.
    static let kafkaResponses = FuzzTarget("kafka-responses") {
        try KafkaCapture.all().filter { $0.name.hasSuffix("Response") }.map { capture in
            let key = capture.key ?? 0
            return [UInt8(truncatingIfNeeded: key >> 8), UInt8(truncatingIfNeeded: key)]
                + [UInt8(capture.version)] + capture.bytes
        }
    } _: { bytes in
        guard bytes.count >= 3,
            let api = ApiKey(rawValue: Int16(bytes[0]) << 8 | Int16(bytes[1]))
        else { return 0 }
        let version = Int16(bytes[2])
        var reader = KafkaReader(ByteBuffer(bytes: bytes[3...]))
        guard api.responseType.versions.contains(version),
            (try? ResponseHeader(reading: &reader, api: api, version: version)) != nil
        else { return 0 }
        return copy(api.responseType, version, &reader)
    }

    /// Reads a message, writes it and reads that again; gives the size of what was written.
    static func copy<Message: KafkaMessage>(
        _ type: Message.Type,
        _ version: Int16,
        _ reader: inout KafkaReader
    ) -> Int {
        guard type.versions.contains(version),
            let message = try? Message(reading: &reader, version: version)
        else { return 0 }
        var writer = KafkaWriter()
        message.write(to: &writer, version: version)
        var again = KafkaReader(writer.buffer)
        let same = try? Message(reading: &again, version: version)
        precondition(same == message, "\(type) \(version) is not read as it was written")
        return writer.buffer.readableBytes + 1
    }

    // MARK: Daemons among themselves

    /// Requests with their JSON, and the answers to them.
    static let interBroker = FuzzTarget("inter-broker") {
        try Samples.all.map { sample in
            var frame = ByteBuffer(bytes: [9])
            try RequestFrame(
                type: type(of: sample).type,
                body: try json(of: sample)
            ).write(to: &frame)
            return Array(frame.readableBytesView)
        }
    } _: { bytes in
        var decoder = RequestFrameDecoder()
        var understood = 0
        for piece in pieces(bytes) {
            decoder.append(ByteBuffer(bytes: piece))
            while let frame = try? decoder.next() {
                guard let sample = Samples.all.first(where: { type(of: $0).type == frame.type })
                else { return understood }
                understood += read(sample, frame.body)
            }
        }
        var answers = ResponseFrameDecoder()
        answers.append(ByteBuffer(bytes: bytes))
        _ = try? answers.next()
        return understood
    }

    private static func json(of sample: some InterBrokerRequest) throws -> ByteBuffer {
        try InterBrokerJSON.encode(RequestEnvelope(header: Samples.header, body: sample))
    }

    /// Reads JSON as a request of a sample's type, and as the answer to one.
    private static func read<Body: InterBrokerRequest>(_: Body, _ json: ByteBuffer) -> Int {
        _ = try? InterBrokerJSON.decode(Answer<Body.Response>.self, from: json)
        guard let request = try? InterBrokerJSON.decode(RequestEnvelope<Body>.self, from: json)
        else { return 0 }
        _ = request.body.validate()
        return ((try? InterBrokerJSON.encode(request))?.readableBytes ?? 0) + 1
    }

    /// Records of a Raft stream in a frame that is right, and the same bytes as a whole stream.
    static let raftStream = FuzzTarget("raft-stream") {
        RaftStreamCaptures.records.map { [9] + $0 }
    } _: { bytes in
        guard bytes.count > 1 else { return 0 }
        _ = readStream(pieces(bytes))
        let frame = RaftStreamCaptures.frame(of: Array(bytes[1...]))
        return readStream(pieces([bytes[0]] + frame))
    }

    private static func readStream(_ pieces: [ArraySlice<UInt8>]) -> Int {
        var frames = FrameReader(allocator: ByteBufferAllocator())
        let reader = RecordReader(sender: 2, receiver: 1)
        var contents = FrameContents()
        var large = PieceCollector()
        do {
            for piece in pieces {
                frames.append(ByteBuffer(bytes: piece))
                while let records = try frames.next() {
                    try reader.read(records, into: &contents)
                    for piece in contents.pieces {
                        guard let record = try large.take(piece) else { continue }
                        try reader.readWhole(record, into: &contents)
                    }
                    contents.pieces.removeAll()
                }
            }
        } catch { return 0 }
        return contents.count
    }
}

extension ApiKey {
    /// The message that asks.
    var requestType: any KafkaMessage.Type { types.0 }
    /// The message that answers.
    var responseType: any KafkaMessage.Type { types.1 }

    private var types: (any KafkaMessage.Type, any KafkaMessage.Type) {
        switch self {
        case .produce: (ProduceRequest.self, ProduceResponse.self)
        case .fetch: (FetchRequest.self, FetchResponse.self)
        case .listOffsets: (ListOffsetsRequest.self, ListOffsetsResponse.self)
        case .metadata: (MetadataRequest.self, MetadataResponse.self)
        case .offsetCommit: (OffsetCommitRequest.self, OffsetCommitResponse.self)
        case .offsetFetch: (OffsetFetchRequest.self, OffsetFetchResponse.self)
        case .findCoordinator: (FindCoordinatorRequest.self, FindCoordinatorResponse.self)
        case .joinGroup: (JoinGroupRequest.self, JoinGroupResponse.self)
        case .heartbeat: (HeartbeatRequest.self, HeartbeatResponse.self)
        case .leaveGroup: (LeaveGroupRequest.self, LeaveGroupResponse.self)
        case .syncGroup: (SyncGroupRequest.self, SyncGroupResponse.self)
        case .describeGroups: (DescribeGroupsRequest.self, DescribeGroupsResponse.self)
        case .listGroups: (ListGroupsRequest.self, ListGroupsResponse.self)
        case .deleteGroups: (DeleteGroupsRequest.self, DeleteGroupsResponse.self)
        case .offsetDelete: (OffsetDeleteRequest.self, OffsetDeleteResponse.self)
        case .apiVersions: (ApiVersionsRequest.self, ApiVersionsResponse.self)
        case .createTopics: (CreateTopicsRequest.self, CreateTopicsResponse.self)
        case .deleteRecords: (DeleteRecordsRequest.self, DeleteRecordsResponse.self)
        case .deleteTopics: (DeleteTopicsRequest.self, DeleteTopicsResponse.self)
        case .initProducerID: (InitProducerIdRequest.self, InitProducerIdResponse.self)
        case .addPartitionsToTxn:
            (AddPartitionsToTxnRequest.self, AddPartitionsToTxnResponse.self)
        case .addOffsetsToTxn: (AddOffsetsToTxnRequest.self, AddOffsetsToTxnResponse.self)
        case .endTxn: (EndTxnRequest.self, EndTxnResponse.self)
        case .writeTxnMarkers: (WriteTxnMarkersRequest.self, WriteTxnMarkersResponse.self)
        case .txnOffsetCommit: (TxnOffsetCommitRequest.self, TxnOffsetCommitResponse.self)
        case .describeTransactions:
            (DescribeTransactionsRequest.self, DescribeTransactionsResponse.self)
        case .listTransactions: (ListTransactionsRequest.self, ListTransactionsResponse.self)
        case .describeAcls: (DescribeAclsRequest.self, DescribeAclsResponse.self)
        case .createAcls: (CreateAclsRequest.self, CreateAclsResponse.self)
        case .deleteAcls: (DeleteAclsRequest.self, DeleteAclsResponse.self)
        case .describeConfigs: (DescribeConfigsRequest.self, DescribeConfigsResponse.self)
        case .offsetForLeaderEpoch:
            (OffsetForLeaderEpochRequest.self, OffsetForLeaderEpochResponse.self)
        case .describeLogDirs: (DescribeLogDirsRequest.self, DescribeLogDirsResponse.self)
        case .describeProducers: (DescribeProducersRequest.self, DescribeProducersResponse.self)
        case .describeTopicPartitions:
            (DescribeTopicPartitionsRequest.self, DescribeTopicPartitionsResponse.self)
        case .alterPartitionReassignments:
            (AlterPartitionReassignmentsRequest.self, AlterPartitionReassignmentsResponse.self)
        case .listPartitionReassignments:
            (ListPartitionReassignmentsRequest.self, ListPartitionReassignmentsResponse.self)
        case .describeQuorum: (DescribeQuorumRequest.self, DescribeQuorumResponse.self)
        case .describeCluster: (DescribeClusterRequest.self, DescribeClusterResponse.self)
        case .updateFeatures: (UpdateFeaturesRequest.self, UpdateFeaturesResponse.self)
        case .alterConfigs:
            (AlterConfigsRequest.self, AlterConfigsResponse.self)
        case .createPartitions:
            (
                CreatePartitionsRequest.self,
                CreatePartitionsResponse.self
            )
        case .electLeaders: (ElectLeadersRequest.self, ElectLeadersResponse.self)
        case .incrementalAlterConfigs:
            (IncrementalAlterConfigsRequest.self, IncrementalAlterConfigsResponse.self)
        case .describeClientQuotas:
            (DescribeClientQuotasRequest.self, DescribeClientQuotasResponse.self)
        case .alterClientQuotas:
            (
                AlterClientQuotasRequest.self,
                AlterClientQuotasResponse.self
            )
        case .saslHandshake: (SaslHandshakeRequest.self, SaslHandshakeResponse.self)
        case .saslAuthenticate: (SaslAuthenticateRequest.self, SaslAuthenticateResponse.self)
        case .describeUserScramCredentials:
            (DescribeUserScramCredentialsRequest.self, DescribeUserScramCredentialsResponse.self)
        case .alterUserScramCredentials:
            (AlterUserScramCredentialsRequest.self, AlterUserScramCredentialsResponse.self)
        case .listConfigResources:
            (ListConfigResourcesRequest.self, ListConfigResourcesResponse.self)
        case .unregisterBroker: (UnregisterBrokerRequest.self, UnregisterBrokerResponse.self)
        case .consumerGroupHeartbeat:
            (ConsumerGroupHeartbeatRequest.self, ConsumerGroupHeartbeatResponse.self)
        case .consumerGroupDescribe:
            (ConsumerGroupDescribeRequest.self, ConsumerGroupDescribeResponse.self)
        case .shareGroupHeartbeat:
            (ShareGroupHeartbeatRequest.self, ShareGroupHeartbeatResponse.self)
        case .shareGroupDescribe: (ShareGroupDescribeRequest.self, ShareGroupDescribeResponse.self)
        case .shareFetch: (ShareFetchRequest.self, ShareFetchResponse.self)
        case .shareAcknowledge: (ShareAcknowledgeRequest.self, ShareAcknowledgeResponse.self)
        case .describeShareGroupOffsets:
            (DescribeShareGroupOffsetsRequest.self, DescribeShareGroupOffsetsResponse.self)
        case .alterShareGroupOffsets:
            (AlterShareGroupOffsetsRequest.self, AlterShareGroupOffsetsResponse.self)
        case .deleteShareGroupOffsets:
            (DeleteShareGroupOffsetsRequest.self, DeleteShareGroupOffsetsResponse.self)
        case .addRaftVoter: (AddRaftVoterRequest.self, AddRaftVoterResponse.self)
        case .removeRaftVoter: (RemoveRaftVoterRequest.self, RemoveRaftVoterResponse.self)
        case .scrubTopic: (ScrubTopicRequest.self, ScrubTopicResponse.self)
        case .balanceCluster: (BalanceClusterRequest.self, BalanceClusterResponse.self)
        case .describeChanges: (DescribeChangesRequest.self, DescribeChangesResponse.self)
        case .describeActivity: (DescribeActivityRequest.self, DescribeActivityResponse.self)
        case .describeEvents: (DescribeEventsRequest.self, DescribeEventsResponse.self)
        case .listDelayedMessages:
            (ListDelayedMessagesRequest.self, ListDelayedMessagesResponse.self)
        case .decideDelayedMessages:
            (DecideDelayedMessagesRequest.self, DecideDelayedMessagesResponse.self)
        }
    }
}
