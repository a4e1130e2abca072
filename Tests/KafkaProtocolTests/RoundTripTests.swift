import KafkaProtocol
import Model
import NIOCore
import TestBuild
import Testing

/// Every message, in every version, with what its fields hold by default.
@Suite struct RoundTripTests {
    static let messages: [any KafkaMessage.Type] = [
        ProduceRequest.self, ProduceResponse.self, FetchRequest.self, FetchResponse.self,
        ListOffsetsRequest.self, ListOffsetsResponse.self, MetadataRequest.self,
        MetadataResponse.self, OffsetCommitRequest.self, OffsetCommitResponse.self,
        OffsetFetchRequest.self, OffsetFetchResponse.self, FindCoordinatorRequest.self,
        FindCoordinatorResponse.self, JoinGroupRequest.self, JoinGroupResponse.self,
        HeartbeatRequest.self, HeartbeatResponse.self, LeaveGroupRequest.self,
        LeaveGroupResponse.self, SyncGroupRequest.self, SyncGroupResponse.self,
        DescribeGroupsRequest.self, DescribeGroupsResponse.self, ListGroupsRequest.self,
        ListGroupsResponse.self, DeleteGroupsRequest.self, DeleteGroupsResponse.self,
        OffsetDeleteRequest.self, OffsetDeleteResponse.self, ApiVersionsRequest.self,
        ApiVersionsResponse.self,
        CreateTopicsRequest.self, CreateTopicsResponse.self, DeleteTopicsRequest.self,
        DeleteTopicsResponse.self, DeleteRecordsRequest.self, DeleteRecordsResponse.self,
        InitProducerIdRequest.self, InitProducerIdResponse.self,
        AddPartitionsToTxnRequest.self, AddPartitionsToTxnResponse.self,
        AddOffsetsToTxnRequest.self, AddOffsetsToTxnResponse.self, EndTxnRequest.self,
        EndTxnResponse.self, WriteTxnMarkersRequest.self, WriteTxnMarkersResponse.self,
        TxnOffsetCommitRequest.self, TxnOffsetCommitResponse.self,
        DescribeTransactionsRequest.self, DescribeTransactionsResponse.self,
        ListTransactionsRequest.self, ListTransactionsResponse.self,
        DescribeAclsRequest.self, DescribeAclsResponse.self, CreateAclsRequest.self,
        CreateAclsResponse.self, DeleteAclsRequest.self, DeleteAclsResponse.self,
        DescribeConfigsRequest.self, DescribeConfigsResponse.self,
        AlterConfigsRequest.self, AlterConfigsResponse.self,
        IncrementalAlterConfigsRequest.self, IncrementalAlterConfigsResponse.self,
        AlterPartitionReassignmentsRequest.self, AlterPartitionReassignmentsResponse.self,
        ListPartitionReassignmentsRequest.self, ListPartitionReassignmentsResponse.self,
        DescribeQuorumRequest.self, DescribeQuorumResponse.self, AddRaftVoterRequest.self,
        AddRaftVoterResponse.self, RemoveRaftVoterRequest.self, RemoveRaftVoterResponse.self,
        UpdateFeaturesRequest.self, UpdateFeaturesResponse.self,
        CreatePartitionsRequest.self, CreatePartitionsResponse.self,
        DescribeClientQuotasRequest.self, DescribeClientQuotasResponse.self,
        AlterClientQuotasRequest.self, AlterClientQuotasResponse.self,
        SaslHandshakeRequest.self, SaslHandshakeResponse.self, SaslAuthenticateRequest.self,
        SaslAuthenticateResponse.self, DescribeUserScramCredentialsRequest.self,
        DescribeUserScramCredentialsResponse.self, AlterUserScramCredentialsRequest.self,
        AlterUserScramCredentialsResponse.self,
        ListConfigResourcesRequest.self, ListConfigResourcesResponse.self,
        ElectLeadersRequest.self, ElectLeadersResponse.self, UnregisterBrokerRequest.self,
        UnregisterBrokerResponse.self, ScrubTopicRequest.self, ScrubTopicResponse.self,
        BalanceClusterRequest.self, BalanceClusterResponse.self,
        DescribeChangesRequest.self, DescribeChangesResponse.self,
        ConsumerGroupHeartbeatRequest.self, ConsumerGroupHeartbeatResponse.self,
        ConsumerGroupDescribeRequest.self, ConsumerGroupDescribeResponse.self,
        ShareGroupHeartbeatRequest.self, ShareGroupHeartbeatResponse.self,
        ShareGroupDescribeRequest.self, ShareGroupDescribeResponse.self,
        ShareFetchRequest.self, ShareFetchResponse.self,
        ShareAcknowledgeRequest.self, ShareAcknowledgeResponse.self,
        DescribeShareGroupOffsetsRequest.self, DescribeShareGroupOffsetsResponse.self,
        AlterShareGroupOffsetsRequest.self, AlterShareGroupOffsetsResponse.self,
        DeleteShareGroupOffsetsRequest.self, DeleteShareGroupOffsetsResponse.self,
        ConsumerGroupMetadataValue.self,
        ConsumerGroupMemberMetadataValue.self,
        ConsumerGroupTargetAssignmentMetadataValue.self,
        ConsumerGroupTargetAssignmentMemberValue.self,
        ConsumerGroupCurrentMemberAssignmentValue.self,
        ConsumerGroupRegularExpressionValue.self,
        ShareGroupMetadataValue.self,
        ShareGroupMemberMetadataValue.self,
        ShareGroupCurrentMemberAssignmentValue.self,
        ShareGroupStatePartitionMetadataValue.self,
        DescribeActivityRequest.self, DescribeActivityResponse.self,
        DescribeEventsRequest.self, DescribeEventsResponse.self,
        ListDelayedMessagesRequest.self, ListDelayedMessagesResponse.self,
        DecideDelayedMessagesRequest.self, DecideDelayedMessagesResponse.self,
        OffsetForLeaderEpochRequest.self, OffsetForLeaderEpochResponse.self,
        DescribeLogDirsRequest.self, DescribeLogDirsResponse.self,
        DescribeProducersRequest.self, DescribeProducersResponse.self,
        DescribeTopicPartitionsRequest.self, DescribeTopicPartitionsResponse.self,
        DescribeClusterRequest.self,
        DescribeClusterResponse.self, OffsetCommitKey.self, OffsetCommitValue.self,
        GroupMetadataKey.self, GroupMetadataValue.self, TransactionLogKey.self,
        TransactionLogValue.self, ConsumerProtocolSubscription.self,
        ConsumerProtocolAssignment.self,
    ]

    static func bytes<M: KafkaMessage>(_ message: M, _ version: Int16) -> ByteBuffer {
        var writer = KafkaWriter()
        message.write(to: &writer, version: version)
        return writer.buffer
    }

    static func check<M: KafkaMessage>(_ message: M, _ version: Int16) throws {
        let whole = bytes(message, version)
        var reader = KafkaReader(whole)
        let copy = try M(reading: &reader, version: version)
        try reader.expectEnd()
        #expect(bytes(copy, version) == whole, "\(M.self) version \(version)")
        for count in 0..<whole.readableBytes {
            var cut = KafkaReader(whole.getSlice(at: whole.readerIndex, length: count) ?? whole)
            #expect(throws: KafkaCodecError.self, "\(M.self) version \(version) cut at \(count)") {
                _ = try M(reading: &cut, version: version)
            }
        }
    }

    @Test func `every message in every version reads back, and never when cut`() throws {
        for type in Self.messages {
            for version in type.versions { try Self.check(type.init(), version) }
        }
    }

    @Test func `a filled produce request reads back with its records uncopied`() throws {
        for version in ProduceRequest.versions {
            var partition = ProduceRequest.TopicProduceData.PartitionProduceData()
            partition.index = 3
            partition.records = ByteBuffer(string: "not really a batch")
            var topic = ProduceRequest.TopicProduceData()
            topic.name = "orders"
            topic.partitionData = [partition, partition]
            var request = ProduceRequest()
            request.acks = -1
            request.timeoutMs = 30_000
            request.topicData = [topic]
            try Self.check(request, version)
        }
    }

    @Test func `a null topic list means all topics from version 1 on`() throws {
        var request = MetadataRequest()
        request.topics = nil
        for version in MetadataRequest.versions {
            var reader = KafkaReader(Self.bytes(request, version))
            let copy = try MetadataRequest(reading: &reader, version: version)
            #expect(copy.topics == (version == 0 ? [] : nil))
        }
    }

    @Test func `a long message of an error is cut between two letters`() throws {
        var topic = CreateTopicsResponse.CreatableTopicResult()
        topic.errorMessage = String(repeating: "é", count: 20_000)
        var response = CreateTopicsResponse()
        response.topics = [topic]
        // Version 0 has no message.
        for version in CreateTopicsResponse.versions.dropFirst() {
            var reader = KafkaReader(Self.bytes(response, version))
            let copy = try CreateTopicsResponse(reading: &reader, version: version)
            #expect(copy.topics.first?.errorMessage?.utf8.count == 32_766, "version \(version)")
        }
    }

    @Test func `a tag with its default value is not written`() throws {
        var response = ApiVersionsResponse()
        let plain = Self.bytes(response, 3).readableBytes
        response.finalizedFeaturesEpoch = 7
        let tagged = Self.bytes(response, 3)
        #expect(tagged.readableBytes > plain)
        var reader = KafkaReader(tagged)
        #expect(try ApiVersionsResponse(reading: &reader, version: 3) == response)
    }

    @Test func `an unknown tag is read over`() throws {
        var bytes = Self.bytes(ApiVersionsResponse(), 3)
        bytes.moveWriterIndex(to: bytes.writerIndex - 1)
        bytes.writeBytes([1, 99, 3, 1, 2, 3])
        var reader = KafkaReader(bytes)
        #expect(try ApiVersionsResponse(reading: &reader, version: 3) == ApiVersionsResponse())
        try reader.expectEnd()
    }
}

@Suite struct HostileBytesTests {
    @Test func `a structure that may be null stands behind a byte`() throws {
        var writer = KafkaWriter()
        for value: Int32? in [7, nil] {
            writer.writeNullableStructure(value) { inner, item in inner.writeInteger(item) }
        }
        #expect(writer.buffer == ByteBuffer(bytes: [1, 0, 0, 0, 7, 0xff]))
        var reader = KafkaReader(writer.buffer)
        for value: Int32? in [7, nil] {
            let copy = try reader.readNullableStructure {
                (inner: inout KafkaReader) throws(KafkaCodecError) in
                try inner.readInteger(as: Int32.self)
            }
            #expect(copy == value)
        }
        try reader.expectEnd()
    }

    @Test func `lengths beyond the frame are refused before anything is allocated`() {
        let claims: [[UInt8]] = [
            [0x7f, 0xff, 0xff, 0xff], [0x80, 0, 0, 0], [0xff, 0xff, 0xff, 0xfe], [0, 0, 0, 9, 1],
        ]
        for claim in claims {
            var reader = KafkaReader(ByteBuffer(bytes: claim))
            #expect(throws: KafkaCodecError.self) {
                try reader.readArray(flexible: false) {
                    (inner: inout KafkaReader) throws(KafkaCodecError) in
                    try inner.readInteger(as: Int8.self)
                }
            }
        }
    }

    @Test func `varints of more than 32 bits are refused`() {
        for bytes: [UInt8] in [[0xff, 0xff, 0xff, 0xff, 0x1f], [0x80, 0x80, 0x80, 0x80, 0x80, 1]] {
            var reader = KafkaReader(ByteBuffer(bytes: bytes))
            #expect(throws: KafkaCodecError.badVarint) { try reader.readUnsignedVarint() }
        }
    }

    @Test func `text that is not UTF-8 is refused`() {
        var reader = KafkaReader(ByteBuffer(bytes: [0, 2, 0xc3, 0x28]))
        #expect(throws: KafkaCodecError.badText) { try reader.readString(flexible: false) }
    }

    @Test(arguments: ["\u{301}", "\u{316}", "\u{F73}"])
    func `text with a long row of combining marks is refused`(mark: String) throws {
        func read(_ text: String) throws -> String {
            var writer = KafkaWriter()
            writer.writeString(text, flexible: true)
            var reader = KafkaReader(writer.buffer)
            return try reader.readString(flexible: true)
        }
        let longest = "a" + String(repeating: mark, count: 30)
        for text in [longest + longest, String(repeating: "队列", count: 100)] {
            #expect(try read(text) == text)
        }
        #expect(throws: KafkaCodecError.badText) { try read(longest + mark) }
    }

    @Test func `long texts share a limit for what is not ASCII`() throws {
        let (foreign, plain) = (
            String(repeating: "é", count: 50), String(repeating: "e", count: 500)
        )
        var writer = KafkaWriter()
        for text in [foreign, foreign, plain, foreign] { writer.writeString(text, flexible: true) }
        var reader = KafkaReader(writer.buffer)
        reader.nonASCIIBytesLeft = 200
        for text in [foreign, foreign, plain] {
            #expect(try reader.readString(flexible: true) == text)
        }
        #expect(throws: KafkaCodecError.badText) { try reader.readString(flexible: true) }
    }

    @Test(arguments: ["\u{301}", "\u{9BE}", "\u{1161}", "\u{212A}"], [5, 500])
    func `a text that has to be normalized counts as a whole`(odd: String, count: Int) throws {
        let plain = String(repeating: "e", count: count)
        let (slow, quick) = (plain + odd, plain + "\u{E9}\u{732B}")
        var writer = KafkaWriter()
        for text in [slow, quick, plain, slow] { writer.writeString(text, flexible: true) }
        var reader = KafkaReader(writer.buffer)
        reader.slowTextBytesLeft = slow.utf8.count
        for text in [slow, quick, plain] {
            #expect(try reader.readString(flexible: true) == text)
        }
        #expect(throws: KafkaCodecError.badText) { try reader.readString(flexible: true) }
    }

    @Test func `a long name counts once for each of its own partitions`() throws {
        func read(_ topics: [(name: String, partitions: Int32)]) throws {
            var request = OffsetFetchRequest()
            request.topics = topics.map {
                var topic = OffsetFetchRequest.OffsetFetchRequestTopic()
                topic.name = $0.name
                topic.partitionIndexes = Array(0..<$0.partitions)
                return topic
            }
            var writer = KafkaWriter()
            request.write(to: &writer, version: 7)
            var reader = KafkaReader(writer.buffer)
            reader.repeatedTextBytesLeft = 32
            _ = try OffsetFetchRequest(reading: &reader, version: 7)
        }
        let free = String(repeating: "a", count: 255)
        try read([(free + "a", 32), (free, 1_000)])
        try read([(free + "é", 1)])
        #expect(throws: KafkaCodecError.badText) { try read([(free + "a", 32), (free + "b", 1)]) }
        #expect(throws: KafkaCodecError.badText) { try read([(free + "é", 2)]) }
    }

    @Test func `text that is likely is read like any other`() throws {
        for flexible in [false, true] {
            var writer = KafkaWriter()
            for text in ["topic", "topis", "topi", "topics", ""] {
                writer.writeString(text, flexible: flexible)
            }
            writer.writeNullableString(nil, flexible: flexible)
            var reader = KafkaReader(writer.buffer)
            for text in ["topic", "topis", "topi", "topics", ""] {
                #expect(try reader.readString(flexible: flexible, likely: "topic") == text)
            }
            #expect(try reader.readNullableString(flexible: flexible, likely: "topic") == nil)
            #expect(reader.bytesLeft == 0)
        }
        var reader = KafkaReader(ByteBuffer(bytes: [0, 2, 0xc3, 0x28]))
        #expect(throws: KafkaCodecError.badText) {
            try reader.readString(flexible: false, likely: "ab")
        }
    }

    @Test func `a count is held against the frame and the limit`() throws {
        var reader = KafkaReader(ByteBuffer(bytes: [0, 0, 0, 2, 1, 1, 0, 0, 0, 1, 1]))
        reader.itemsLeft = 2
        #expect(try reader.readCount(flexible: false) == 2)
        #expect(try reader.readInteger(as: Int16.self) == 0x101)
        #expect(throws: KafkaCodecError.tooManyItems) { try reader.readCount(flexible: false) }
        var long = KafkaReader(ByteBuffer(bytes: [0, 0, 0, 2, 1]))
        #expect(throws: KafkaCodecError.truncated) { try long.readCount(flexible: false) }
    }

    @Test func `random bytes never trap a decoder`() {
        var random = Xorshift(state: 42)
        for _ in 0..<(TestSize.isQuick ? 300 : 3000) {
            let bytes = (0..<Int(random.next() % 60)).map { _ in
                // Small numbers make plausible lengths.
                random.next() % 3 == 0
                    ? UInt8(truncatingIfNeeded: random.next()) : UInt8(random.next() % 4)
            }
            for type in RoundTripTests.messages { Self.read(type, bytes) }
        }
    }

    private static func read<M: KafkaMessage>(_ type: M.Type, _ bytes: [UInt8]) {
        for version in [type.versions.lowerBound, type.versions.upperBound] {
            var reader = KafkaReader(ByteBuffer(bytes: bytes))
            _ = try? M(reading: &reader, version: version)
        }
    }
}

@Suite struct HeaderTests {
    @Test func `a client id that is not UTF-8 keeps its length`() throws {
        let start: [UInt8] = [0, 18, 0, 0, 0, 0, 0, 5]
        var reader = KafkaReader(ByteBuffer(bytes: start + [0, 3, 0x61, 0xfc, 0x62, 9]))
        #expect(try RequestHeader(reading: &reader).clientID == "a?b")
        #expect(reader.bytesLeft == 1)
    }

    @Test func `a flexible request's header ends with tags, an ApiVersions answer's never does`()
        throws
    {
        for (version, size) in [(Int16(2), 2 + 2 + 4 + 2 + 1), (3, 2 + 2 + 4 + 2 + 1 + 1)] {
            let header = RequestHeader(
                apiKey: 18,
                apiVersion: version,
                correlationID: 5,
                clientID: "c"
            )
            var writer = KafkaWriter()
            header.write(to: &writer)
            #expect(writer.count == size)
            var reader = KafkaReader(writer.buffer)
            #expect(try RequestHeader(reading: &reader) == header)
            var answer = KafkaWriter()
            ResponseHeader(correlationID: 5).write(to: &answer, api: .apiVersions, version: version)
            #expect(answer.count == 4)
        }
        var answer = KafkaWriter()
        ResponseHeader(correlationID: 5).write(to: &answer, api: .metadata, version: 9)
        #expect(answer.count == 5)
    }
}

private struct Xorshift {
    var state: UInt64

    mutating func next() -> UInt64 {
        state ^= state << 13
        state ^= state >> 7
        state ^= state << 17
        return state
    }
}
