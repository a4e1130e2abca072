import KafkaProtocol
import Model
import NIOCore
import RecordBatch

/// The records of `__consumer_offsets` in Kafka's own formats, so that Kafka's tools can read them.
///
/// - Shape: keys and values begin with an int16 version. Keys: version 1 is an offset, version 2 a
///   group; `ModernRecordCodec` has the others. Values are written in version 3, but an offset with
///   its own expiry time in version 1: no other has that field. A null value is a tombstone.
///   An offset's record has a header `martlet-topic`, which other readers pass over: the topic's id
///   (16 bytes) and the version of the metadata that had it (8 bytes), big endian.
/// - Source: Apache Kafka, OffsetCommitKey/Value.json and GroupMetadataKey/Value.json.
enum OffsetsRecordCodec {
    static let offsetKeyVersion: Int16 = 1
    static let groupKeyVersion: Int16 = 2
    static let valueVersion: Int16 = 3
    static let expiringValueVersion: Int16 = 1

    /// The records in uncompressed batches of at most `bytesMax`, unless one record is larger.
    ///
    /// - Parameter producer: whose transaction they belong to, with its epoch; nil if to none.
    static func batches(
        _ records: [OffsetsRecord],
        timestamp: Int64,
        bytesMax: Int = .max,
        producer: (id: Int64, epoch: Int16)? = nil
    ) -> [[UInt8]] {
        var empty = RecordBatchBuilder()
        if let producer {
            // As in Kafka, they have no sequence numbers.
            empty.producer = (producer.id, producer.epoch, -1)
            empty.attributes = .transactional
        }
        var batches: [[UInt8]] = []
        var builder = empty
        for record in records {
            let (key, value) = bytes(of: record)
            let headers = headers(of: record)
            var size = key.count + (value?.count ?? 0)
            for header in headers { size += header.key.count + (header.value?.count ?? 0) }
            if builder.recordCount > 0, size > bytesMax - builder.size {
                batches.append(builder.build())
                builder = empty
            }
            builder.append(key: key, value: value, headers: headers, timestamp: timestamp)
        }
        if builder.recordCount > 0 { batches.append(builder.build()) }
        return batches
    }

    /// The batch with another base offset, such as it had in the log.
    static func stamp(_ batch: [UInt8], _ offset: Offset) -> [UInt8] {
        guard var header = RecordBatchHeader(batch) else { return batch }
        header.baseOffset = offset
        return header.batch(of: Array(batch[RecordBatchHeader.size...]))
    }

    /// The producer whose transaction a batch's records belong to; nil if they belong to none.
    static func transaction(of batch: [UInt8]) -> Int64? {
        guard let header = RecordBatchHeader(batch), header.attributes.contains(.transactional)
        else { return nil }
        return header.producerID
    }

    /// Hands out the records of a whole batch; returns how many could not be read.
    static func read(_ batch: [UInt8], _ body: (OffsetsRecord) -> Void) -> Int {
        readRecords(of: batch, decode: { read(key: $0.key, value: $0.value, $0.headers) }, body)
    }

    /// Decodes each record of a coordinator's batch; returns how many could not be read.
    ///
    /// Control batches hold no such records, and coordinators never write compressed ones.
    static func readRecords<Decoded>(
        of batch: [UInt8],
        decode: (Record) -> Decoded?,
        _ body: (Decoded) -> Void
    ) -> Int {
        guard let header = RecordBatchHeader(batch) else { return 1 }
        guard !header.attributes.contains(.control) else { return 0 }
        guard header.attributes.codec == 0 else { return 1 }
        let records = Array(batch.dropFirst(RecordBatchHeader.size))
        var iterator = RecordIterator(records, count: header.recordCount)
        var unreadable = 0
        while let record = iterator.next() {
            if let decoded = decode(record) { body(decoded) } else { unreadable += 1 }
        }
        return unreadable + (iterator.isDamaged ? 1 : 0)
    }

    /// The meaning of one record; nil if it has none that is known here.
    static func read(
        key: [UInt8]?,
        value: [UInt8]?,
        _ headers: [Record.Header] = []
    ) -> OffsetsRecord? {
        guard let key else { return nil }
        if let key: OffsetCommitKey = message(key) {
            let committed: OffsetCommitValue? = value.flatMap { message($0) }
            guard (committed == nil) == (value == nil) else { return nil }
            return .offset(
                group: key.group,
                topic: key.topic,
                partition: key.partition,
                committed.map { CommittedOffset($0, topic: stamp(in: headers)) }
            )
        }
        if let key: GroupMetadataKey = message(key) {
            let stored: GroupMetadataValue? = value.flatMap { message($0) }
            guard (stored == nil) == (value == nil) else { return nil }
            return .group(key.group, stored.map { StoredClassicGroup($0) })
        }
        return ModernRecordCodec.read(key: key, value: value)
    }

    private static let topicHeader = Array("martlet-topic".utf8)

    private static func headers(of record: OffsetsRecord) -> [Record.Header] {
        guard case .offset(_, _, _, let offset?) = record, let topic = offset.topic else {
            return []
        }
        var value: [UInt8] = []
        for number in [topic.id.id.high, topic.id.id.low, topic.version.rawValue] {
            withUnsafeBytes(of: number.bigEndian) { value += $0 }
        }
        return [Record.Header(key: topicHeader, value: value)]
    }

    private static func stamp(in headers: [Record.Header]) -> TopicStamp? {
        guard let value = headers.first(where: { $0.key == topicHeader })?.value,
            value.count == 24
        else { return nil }
        let numbers = [0, 8, 16].map { start in
            value[start..<start + 8].reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
        }
        return TopicStamp(
            id: TopicID(UniqueID(high: numbers[0], low: numbers[1])),
            version: MetadataVersion(numbers[2])
        )
    }

    private static func bytes(of record: OffsetsRecord) -> (key: [UInt8], value: [UInt8]?) {
        switch record {
        case .offset(let group, let topic, let partition, let offset):
            var key = OffsetCommitKey()
            key.group = group
            key.topic = topic
            key.partition = partition
            let version = offset?.expireTimestamp == -1 ? valueVersion : expiringValueVersion
            return (
                bytes(of: key, version: offsetKeyVersion),
                offset.map { bytes(of: $0.message, version: version) }
            )
        case .group(let group, let image):
            var key = GroupMetadataKey()
            key.group = group
            return (
                bytes(of: key, version: groupKeyVersion),
                image.map { bytes(of: $0.message, version: valueVersion) }
            )
        case .modern(let group, let kind, let record):
            return ModernRecordCodec.bytes(of: record, group, kind)
        }
    }

    /// A message behind its version, as coordinators write keys and values.
    static func bytes(of message: some KafkaMessage, version: Int16) -> [UInt8] {
        var writer = KafkaWriter()
        writer.writeInteger(version)
        message.write(to: &writer, version: version)
        return Array(writer.buffer.readableBytesView)
    }

    /// The message behind a version; nil for another kind of key, an unknown version, or damage.
    static func message<Message: KafkaMessage>(_ bytes: [UInt8]) -> Message? {
        var reader = KafkaReader(ByteBuffer(bytes: bytes))
        guard let version = try? reader.readInteger(as: Int16.self),
            Message.versions.contains(version)
        else { return nil }
        return try? Message(reading: &reader, version: version)
    }
}

extension CommittedOffset {
    fileprivate init(_ message: OffsetCommitValue, topic: TopicStamp?) {
        self.init(
            offset: message.offset,
            leaderEpoch: message.leaderEpoch,
            metadata: message.metadata,
            commitTimestamp: Int64(storedTime: message.commitTimestamp),
            topic: topic,
            expireTimestamp: Int64(storedTime: message.expireTimestamp)
        )
    }

    fileprivate var message: OffsetCommitValue {
        var message = OffsetCommitValue()
        message.offset = offset
        message.leaderEpoch = leaderEpoch
        message.metadata = metadata
        message.commitTimestamp = commitTimestamp
        message.expireTimestamp = expireTimestamp
        return message
    }
}

extension StoredClassicGroup {
    fileprivate init(_ message: GroupMetadataValue) {
        self.init(
            protocolType: message.protocolType,
            generation: message.generation,
            protocolName: message.protocolName,
            leader: message.leader,
            stateTimestamp: Int64(storedTime: message.currentStateTimestamp),
            members: message.members.map { member in
                let hasRebalance = member.rebalanceTimeout >= 0
                return Member(
                    id: member.memberId,
                    instanceID: member.groupInstanceId,
                    clientID: member.clientId,
                    clientHost: member.clientHost,
                    rebalanceTimeoutMilliseconds: hasRebalance
                        ? member.rebalanceTimeout : member.sessionTimeout,
                    sessionTimeoutMilliseconds: member.sessionTimeout,
                    subscription: Array(member.subscription.readableBytesView),
                    assignment: Array(member.assignment.readableBytesView)
                )
            }
        )
    }

    fileprivate var message: GroupMetadataValue {
        var message = GroupMetadataValue()
        message.protocolType = protocolType
        message.generation = generation
        message.protocolName = protocolName
        message.leader = leader
        message.currentStateTimestamp = stateTimestamp
        message.members = members.map { member in
            var one = GroupMetadataValue.MemberMetadata()
            one.memberId = member.id
            one.groupInstanceId = member.instanceID
            one.clientId = member.clientID
            one.clientHost = member.clientHost
            one.rebalanceTimeout = member.rebalanceTimeoutMilliseconds
            one.sessionTimeout = member.sessionTimeoutMilliseconds
            one.subscription = ByteBuffer(bytes: member.subscription)
            one.assignment = ByteBuffer(bytes: member.assignment)
            return one
        }
        return message
    }
}
