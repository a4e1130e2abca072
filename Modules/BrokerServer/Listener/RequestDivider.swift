import KafkaProtocol
import NIOCore

/// Cuts a request that names too many things into several of the same API, and makes their answers
/// one again.
///
/// - Thread: any.
/// - Invariant: the parts name the same things in the same order. A topic with more partitions than
///   belong into one part is named in several, but only once in the answer.
struct RequestDivider: Sendable {
    /// Cuts a request's body, of a version, into the bodies of its parts.
    let divide: @Sendable (ByteBuffer, Int16) throws(KafkaCodecError) -> [ByteBuffer]
    /// Joins the bodies of the parts' answers, in the order of the parts.
    let join: @Sendable ([ByteBuffer], Int16) throws(KafkaCodecError) -> ByteBuffer
    /// Whether a part begins only when the one before is answered: controllers are asked, or the
    /// answers may be long.
    var isOneByOne = false

    /// Puts a divider together from what it does to decoded messages.
    init<Request: KafkaMessage, Response: KafkaMessage>(
        isOneByOne: Bool = false,
        _ divide: @escaping @Sendable (Request) -> [Request],
        join: @escaping @Sendable (inout Response, Response) -> Void
    ) {
        self.isOneByOne = isOneByOne
        self.divide = { (body, version) throws(KafkaCodecError) -> [ByteBuffer] in
            var reader = KafkaReader(body)
            reader.itemsLeft = LongRequests.wholeItemsMax
            reader.repeatedTextBytesLeft = LongRequests.repeatedTextBytesMax
            reader.slowTextBytesLeft = LongRequests.wholeSlowTextBytesMax
            let whole = try Request(reading: &reader, version: version)
            return divide(whole).map { Self.body($0, version) }
        }
        self.join = { (answers, version) throws(KafkaCodecError) -> ByteBuffer in
            guard let first = answers.first else { return Self.body(Response(), version) }
            var whole: Response = try Self.message(first, version)
            for answer in answers.dropFirst() { join(&whole, try Self.message(answer, version)) }
            return Self.body(whole, version)
        }
    }

    private static func message<Message: KafkaMessage>(
        _ body: ByteBuffer,
        _ version: Int16
    ) throws(KafkaCodecError) -> Message {
        var reader = KafkaReader(body)
        return try Message(reading: &reader, version: version)
    }

    /// A message without its header.
    static func body(_ message: some KafkaMessage, _ version: Int16) -> ByteBuffer {
        var writer = KafkaWriter()
        message.write(to: &writer, version: version)
        return writer.buffer
    }

    /// Cuts a list into pieces of at most `count` elements.
    static func cut<Element>(_ list: [Element], _ count: Int) -> [[Element]] {
        stride(from: 0, to: list.count, by: count).map {
            Array(list[$0..<min($0 + count, list.count)])
        }
    }

    /// Cuts a list of lists, such as topics with partitions, into pieces of at most `count` things.
    static func cut<Outer, Inner>(
        _ list: [Outer],
        _ inner: WritableKeyPath<Outer, [Inner]>,
        _ count: Int
    ) -> [[Outer]] {
        var pieces: [[Outer]] = []
        var room = 0
        for outer in list {
            var rest = outer[keyPath: inner][...]
            repeat {
                if room < 2 {
                    pieces.append([])
                    room = count
                }
                var piece = outer
                piece[keyPath: inner] = Array(rest.prefix(room - 1))
                rest = rest.dropFirst(room - 1)
                room -= 1 + piece[keyPath: inner].count
                pieces[pieces.count - 1].append(piece)
            } while !rest.isEmpty
        }
        return pieces
    }
}

extension KafkaMessage {
    /// A copy in which one field has another value.
    func replacing<Value>(_ field: WritableKeyPath<Self, Value>, with value: Value) -> Self {
        var copy = self
        copy[keyPath: field] = value
        return copy
    }
}

// MARK: The APIs

extension RequestDivider {
    static let produce = RequestDivider { (request: ProduceRequest) in
        cut(request.topicData, \.partitionData, 1_000).map {
            request.replacing(\.topicData, with: $0)
        }
    } join: { (whole: inout ProduceResponse, part) in
        whole.responses.add(part.responses, \.partitionResponses, name: \.name)
    }

    static let listOffsets = RequestDivider { (request: ListOffsetsRequest) in
        // The handler sees only the repetitions within one part.
        let topics = request.topics
            .withoutRepeated(\.partitions, name: \.name, number: \.partitionIndex)
        return cut(topics, \.partitions, 1_000).map { request.replacing(\.topics, with: $0) }
    } join: { (whole: inout ListOffsetsResponse, part) in
        whole.topics.add(part.topics, \.partitions, name: \.name)
    }

    static let metadata = RequestDivider(isOneByOne: true) { (request: MetadataRequest) in
        cut((request.topics ?? []).once(by: \.reference), metadataTopicsMax).map {
            request.replacing(\.topics, with: $0)
        }
    } join: { (whole: inout MetadataResponse, part) in
        whole.topics += part.topics
    }

    /// Topics of one part of a Metadata request: each of them may have many partitions.
    static let metadataTopicsMax = 50

    static let offsetForLeaderEpoch = RequestDivider { (request: OffsetForLeaderEpochRequest) in
        cut(request.topics, \.partitions, 1_000).map { request.replacing(\.topics, with: $0) }
    } join: { (whole: inout OffsetForLeaderEpochResponse, part) in
        whole.topics.add(part.topics, \.partitions, name: \.topic)
    }

    static let describeProducers = RequestDivider(isOneByOne: true) {
        (request: DescribeProducersRequest) in
        cut(request.topicsOnce, \.partitionIndexes, DescribeProducersHandler.itemsMax).map {
            request.replacing(\.topics, with: $0)
        }
    } join: { (whole: inout DescribeProducersResponse, part) in
        whole.topics.add(part.topics, \.partitions, name: \.name)
    }

    /// Leaves the topics that have room in one answer, and one more, which its cursor will name.
    static let describeTopicPartitions = RequestDivider(isOneByOne: true) {
        (request: DescribeTopicPartitionsRequest) in
        let names = DescribeTopicPartitionsHandler.sorted(request)
        // Without names it would ask for all topics.
        guard !names.isEmpty else { return [] }
        var part = request
        part.topics = names.prefix(DescribeTopicPartitionsHandler.topicsMax + 1).map { name in
            var topic = DescribeTopicPartitionsRequest.TopicRequest()
            topic.name = name
            return topic
        }
        return [part]
    } join: { (_: inout DescribeTopicPartitionsResponse, _) in
    }

    static let offsetCommit = RequestDivider { (request: OffsetCommitRequest) in
        cut(request.topics, \.partitions, 1_000).map { request.replacing(\.topics, with: $0) }
    } join: { (whole: inout OffsetCommitResponse, part) in
        whole.topics.add(part.topics, \.partitions, name: \.name)
    }

    static let txnOffsetCommit = RequestDivider { (request: TxnOffsetCommitRequest) in
        cut(request.topics, \.partitions, 1_000).map { request.replacing(\.topics, with: $0) }
    } join: { (whole: inout TxnOffsetCommitResponse, part) in
        whole.topics.add(part.topics, \.partitions, name: \.name)
    }

    /// Before version 8 a request names one group and its topics, from then on groups.
    static let offsetFetch = RequestDivider(isOneByOne: true) { (request: OffsetFetchRequest) in
        let topics = cut(request.topics ?? [], \.partitionIndexes, 1_000).map {
            request.replacing(\.topics, with: $0)
        }
        return topics
            + divided(request.groups).map { request.replacing(\.groups, with: [$0]) }
    } join: { (whole: inout OffsetFetchResponse, part) in
        whole.topics.add(part.topics, \.partitions, name: \.name)
        if whole.errorCode == 0 { whole.errorCode = part.errorCode }
        for group in part.groups {
            guard let last = whole.groups.indices.last, whole.groups[last].groupId == group.groupId
            else {
                whole.groups.append(group)
                continue
            }
            // Clients take the last answer for a group as the only one.
            whole.groups[last].topics.add(group.topics, \.partitions, name: \.name)
            if group.errorCode != 0 { whole.groups[last].errorCode = group.errorCode }
        }
    }

    /// A group for each part; one that is asked for all of its offsets comes once.
    private static func divided(
        _ groups: [OffsetFetchRequest.OffsetFetchRequestGroup]
    ) -> [OffsetFetchRequest.OffsetFetchRequestGroup] {
        var whole: Set<String> = []
        return groups.flatMap { group in
            guard let topics = group.topics else {
                return whole.insert(group.groupId).inserted ? [group] : []
            }
            guard !topics.isEmpty else { return [group] }
            return cut(topics, \.partitionIndexes, 1_000).map {
                var part = group
                part.topics = $0
                return part
            }
        }
    }

    static let findCoordinator = RequestDivider { (request: FindCoordinatorRequest) in
        cut(request.coordinatorKeys.once(by: \.self), 1_000).map {
            request.replacing(\.coordinatorKeys, with: $0)
        }
    } join: { (whole: inout FindCoordinatorResponse, part) in
        whole.coordinators += part.coordinators
    }

    /// Groups of one part of a DeleteGroups request: each of them may have many offsets.
    static let deletedGroupsMax = 10

    static let deleteGroups = RequestDivider(isOneByOne: true) { (request: DeleteGroupsRequest) in
        cut(request.groupsNames.once(by: \.self), deletedGroupsMax).map {
            request.replacing(\.groupsNames, with: $0)
        }
    } join: { (whole: inout DeleteGroupsResponse, part) in
        whole.results += part.results
    }

    static let offsetDelete = RequestDivider(isOneByOne: true) { (request: OffsetDeleteRequest) in
        cut(request.topics, \.partitions, 1_000).map { request.replacing(\.topics, with: $0) }
    } join: { (whole: inout OffsetDeleteResponse, part) in
        whole.topics.add(part.topics, \.partitions, name: \.name)
        if whole.errorCode == 0 { whole.errorCode = part.errorCode }
        // An error of the whole request comes without topics.
        if whole.errorCode != 0 { whole.topics = [] }
    }

    static let leaveGroup = RequestDivider { (request: LeaveGroupRequest) in
        cut(request.members, 100).map { request.replacing(\.members, with: $0) }
    } join: { (whole: inout LeaveGroupResponse, part) in
        whole.members += part.members
        if whole.errorCode == 0 { whole.errorCode = part.errorCode }
    }

    /// Groups of one part of a DescribeGroups request: each of them may have many members.
    static let describedGroupsMax = 10

    static let describeGroups = RequestDivider(isOneByOne: true) {
        (request: DescribeGroupsRequest) in
        cut(request.groups.once(by: \.self), describedGroupsMax).map {
            request.replacing(\.groups, with: $0)
        }
    } join: { (whole: inout DescribeGroupsResponse, part) in
        whole.groups += part.groups
    }

    /// Ids of one part of a DescribeTransactions request: each may have many partitions.
    static let describedTransactionsMax = 50

    static let describeTransactions = RequestDivider(isOneByOne: true) {
        (request: DescribeTransactionsRequest) in
        cut(request.transactionalIds.once(by: \.self), describedTransactionsMax).map {
            request.replacing(\.transactionalIds, with: $0)
        }
    } join: { (whole: inout DescribeTransactionsResponse, part) in
        whole.transactionStates += part.transactionStates
    }

    /// Flink names every producer that the partitions of its topics remember.
    static let listTransactions = RequestDivider(isOneByOne: true) {
        (request: ListTransactionsRequest) -> [ListTransactionsRequest] in
        // Each part gets a copy of the states, so they must be short.
        let stateBytes = request.stateFilters.reduce(0) { $0 + $1.utf8.count }
        guard request.stateFilters.count + stateBytes <= 1_000, !request.producerIdFilters.isEmpty
        else { return [request] }
        return cut(request.producerIdFilters.once(by: \.self), 10_000).map {
            request.replacing(\.producerIdFilters, with: $0)
        }
    } join: { (whole: inout ListTransactionsResponse, part) in
        whole.transactionStates += part.transactionStates
        if whole.errorCode == 0 { whole.errorCode = part.errorCode }
    }

    static let createTopics = RequestDivider(isOneByOne: true) { (request: CreateTopicsRequest) in
        cut(request.topics, 100).map { request.replacing(\.topics, with: $0) }
    } join: { (whole: inout CreateTopicsResponse, part) in
        whole.topics += part.topics
        whole.throttleTimeMs = max(whole.throttleTimeMs, part.throttleTimeMs)
    }

    static let deleteTopics = RequestDivider(isOneByOne: true) { (request: DeleteTopicsRequest) in
        let named = cut(request.topicNames, 100).map { request.replacing(\.topicNames, with: $0) }
        return named
            + cut(request.topics, 100).map { request.replacing(\.topics, with: $0) }
    } join: { (whole: inout DeleteTopicsResponse, part) in
        whole.responses += part.responses
        whole.throttleTimeMs = max(whole.throttleTimeMs, part.throttleTimeMs)
    }

    static let deleteRecords = RequestDivider(isOneByOne: true) { (request: DeleteRecordsRequest) in
        cut(request.topics, \.partitions, 1_000).map { request.replacing(\.topics, with: $0) }
    } join: { (whole: inout DeleteRecordsResponse, part) in
        whole.topics.add(part.topics, \.partitions, name: \.name)
    }

    static let createAcls = RequestDivider(isOneByOne: true) { (request: CreateAclsRequest) in
        cut(request.creations, 500).map { request.replacing(\.creations, with: $0) }
    } join: { (whole: inout CreateAclsResponse, part) in
        whole.results += part.results
    }

    /// Filters of one part of a DeleteAcls request: each of them is compared with all rules.
    static let deletedRulesMax = 50

    static let deleteAcls = RequestDivider(isOneByOne: true) { (request: DeleteAclsRequest) in
        cut(request.filters, deletedRulesMax).map { request.replacing(\.filters, with: $0) }
    } join: { (whole: inout DeleteAclsResponse, part) in
        whole.filterResults += part.filterResults
    }

    /// Resources of one part of a DescribeConfigs request: each of them has many settings.
    static let describedResourcesMax = 50

    static let describeConfigs = RequestDivider(isOneByOne: true) {
        (request: DescribeConfigsRequest) in
        cut(request.resources.once(by: \.reference), describedResourcesMax).map {
            request.replacing(\.resources, with: $0)
        }
    } join: { (whole: inout DescribeConfigsResponse, part) in
        whole.results += part.results
    }

    static let alterConfigs = RequestDivider(isOneByOne: true) {
        (request: AlterConfigsRequest) in
        cut(request.resources, 20).map { request.replacing(\.resources, with: $0) }
    } join: { (whole: inout AlterConfigsResponse, part) in
        whole.responses += part.responses
    }

    static let incrementalAlterConfigs = RequestDivider(isOneByOne: true) {
        (request: IncrementalAlterConfigsRequest) in
        cut(request.resources, 20).map { request.replacing(\.resources, with: $0) }
    } join: { (whole: inout IncrementalAlterConfigsResponse, part) in
        whole.responses += part.responses
    }

    static let createPartitions = RequestDivider(isOneByOne: true) {
        (request: CreatePartitionsRequest) in
        cut(request.topics, 100).map { request.replacing(\.topics, with: $0) }
    } join: { (whole: inout CreatePartitionsResponse, part) in
        whole.results += part.results
        whole.throttleTimeMs = max(whole.throttleTimeMs, part.throttleTimeMs)
    }

    static let alterClientQuotas = RequestDivider(isOneByOne: true) {
        (request: AlterClientQuotasRequest) in
        cut(request.entries, 100).map { request.replacing(\.entries, with: $0) }
    } join: { (whole: inout AlterClientQuotasResponse, part) in
        whole.entries += part.entries
    }

    static let alterPartitionReassignments = RequestDivider(isOneByOne: true) {
        (request: AlterPartitionReassignmentsRequest) in
        cut(request.topics, \.partitions, 1_000).map { request.replacing(\.topics, with: $0) }
    } join: { (whole: inout AlterPartitionReassignmentsResponse, part) in
        whole.responses.add(part.responses, \.partitions, name: \.name)
        if whole.errorCode == 0 { whole.errorCode = part.errorCode }
    }

    static let listPartitionReassignments = RequestDivider(isOneByOne: true) {
        (request: ListPartitionReassignmentsRequest) in
        cut(request.topics ?? [], \.partitionIndexes, 1_000).map {
            request.replacing(\.topics, with: $0)
        }
    } join: { (whole: inout ListPartitionReassignmentsResponse, part) in
        whole.topics.add(part.topics, \.partitions, name: \.name)
        if whole.errorCode == 0 { whole.errorCode = part.errorCode }
    }
}

// MARK: Repeated names

extension Sequence {
    /// The elements without those whose key has come before.
    ///
    /// A client may name a thing as often as it likes, and would get a long answer each time.
    func once<Key: Hashable>(by key: (Element) -> Key) -> [Element] {
        var seen: Set<Key> = []
        return filter { seen.insert(key($0)).inserted }
    }
}

extension Array {
    /// Adds the topics of a part's answer; one that was cut becomes whole again.
    ///
    /// Sarama keeps only the last entry with a topic's name.
    fileprivate mutating func add<Inner>(
        _ topics: [Element],
        _ partitions: WritableKeyPath<Element, [Inner]>,
        name: (Element) -> String
    ) {
        // It may stand anywhere in the part before: refused topics are answered last.
        let recent = indices.suffix(LongRequests.itemsMax).map { (name(self[$0]), $0) }
        let places = Dictionary(recent, uniquingKeysWith: { $1 })
        for topic in topics {
            if let place = places[name(topic)] {
                self[place][keyPath: partitions] += topic[keyPath: partitions]
            } else {
                append(topic)
            }
        }
    }
}
