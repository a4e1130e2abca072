import KafkaProtocol
public import Model
import NIOCore
import RecordBatch

/// How a consumer fetches.
public struct ConsumerOptions: Sendable {
    /// How long a broker may wait for data before it answers; 500 ms.
    public var fetchWait = TimeAmount.milliseconds(500)
    /// The bytes for which a broker answers before that; 1.
    public var bytesMin = 1
    /// The bytes of one answer, 8 MiB; a batch that is larger comes alone.
    public var bytesMax = 8 << 20
    /// The bytes of one partition in an answer; 1 MiB.
    public var partitionBytesMax = 1 << 20
    /// Where to go on when the offset is not there any more; nil reports an error.
    public var resetTo: OffsetPosition?
    /// Whether to leave out what transactions have not committed; open ones are waited for.
    public var isCommittedOnly = false
    /// For partitions whose offsets may be used again: the ``LogMark/epoch`` of the first offset.
    ///
    /// Such a partition fails with `offsetOutOfRange` when it has lost records that were read,
    /// or was recovered: ``ClusterClient/reusedOffsets(before:ends:)`` then tells what is lost.
    public var epochs: [PartitionName: Int32] = [:]
    /// The ids that topics must have, by name; `zero` stands for any.
    ///
    /// Nothing is read of a new topic with such a name: the partition fails with `unknownTopicID`.
    public var topicIDs: [String: UniqueID] = [:]

    /// The defaults.
    public init() {}
}

/// What a consumer tells its handler.
public enum ConsumerEvent: Sendable {
    /// A batch, in the order of its partition's offsets.
    case batch(FetchedBatch)
    /// Everything up to the partition's end was given; more may come.
    case end(PartitionName, offset: Int64)
    /// The partition is given up.
    case failed(PartitionName, KafkaClientError)
}

/// Fetches partitions from their leaders: one request per broker at a time, the next one on its
/// way before the handler sees the last answer.
///
/// - Thread: the client's event loop.
final class LoopConsumer {
    private final class Position {
        let name: PartitionName
        var offset: Int64
        /// An epoch in which the partition had all records before the offset; nil if nobody cares.
        var epoch: Int32?
        /// The offset up to which the end was told already.
        var toldEnd: Int64 = -1
        var isFetching = false
        /// Waits for a new leader, or for time to pass.
        var isHeld = false
        /// A leader could not read its log here, and none has answered without an error since.
        var isUnreadable = false

        init(_ name: PartitionName, _ offset: Int64) {
            self.name = name
            self.offset = offset
        }
    }

    /// What Kafka's brokers answer for the moment in which a topic is replaced.
    private static let inconsistentTopicID: Int16 = 103

    /// After an answer that was cut off, no less than this is asked for.
    private static let fetchBytesMin = 128 << 10
    /// After an answer that has come within this time, twice as much is asked for again.
    private static let quickTime = TimeAmount.seconds(2)

    private let core: ClientCore
    private let options: ConsumerOptions
    private let handler: (ConsumerEvent) -> Void
    private var positions: [Position] = []
    private var byName: [PartitionName: Position] = [:]
    private var isStopped = false
    private var isPaused = false
    private var isRenewalPlanned = false
    /// How many bytes are asked of the brokers whose answers were cut off.
    private var reducedBytes: [Address: Int] = [:]
    /// How often a broker was asked for less than before.
    private(set) var reductionCount = 0

    init(core: ClientCore, options: ConsumerOptions, handler: @escaping (ConsumerEvent) -> Void) {
        self.core = core
        self.options = options
        self.handler = handler
    }

    /// Adds partitions and starts to fetch.
    func start(_ partitions: [(PartitionName, Int64)]) {
        for (name, offset) in partitions where byName[name] == nil {
            let position = Position(name, offset)
            position.epoch = options.epochs[name]
            positions.append(position)
            byName[name] = position
            core.wantedTopics.insert(name.topic)
        }
        fetchAll()
    }

    /// Ends fetching; the handler is not called any more.
    func stop() {
        isStopped = true
        positions = []
        byName = [:]
    }

    /// Sends no further requests, or goes on; what is on its way still comes.
    func pause(_ isPaused: Bool) {
        self.isPaused = isPaused
        if !isPaused { fetchAll() }
    }

    /// The partitions that wait because their leaders cannot read the next records.
    var unreadable: [PartitionName] { positions.filter(\.isUnreadable).map(\.name) }

    // MARK: Fetching

    /// Sends a request to each leader that has none under way.
    private func fetchAll() {
        guard !isStopped, !isPaused else { return }
        var groups: [Address: [Position]] = [:]
        var busy: Set<Address> = []
        var isLost = false
        for position in positions where !position.isHeld {
            guard let leader = core.leader(of: position.name) else {
                hold(position)
                isLost = true
                continue
            }
            if position.isFetching {
                busy.insert(leader)
            } else {
                groups[leader, default: []] += [position]
            }
        }
        if isLost { return renew() }
        for (address, group) in groups where !busy.contains(address) {
            for position in group { position.isFetching = true }
            core.connection(to: address) { [self] result in
                switch result {
                case .success(let connection): fetch(group, over: connection)
                case .failure(let error): failed(group, error)
                }
            }
        }
    }

    private func fetch(_ group: [Position], over connection: BrokerConnection) {
        guard !isStopped else { return }
        var request = FetchRequest()
        request.replicaId = -1
        request.maxWaitMs = Int32(clamping: options.fetchWait.nanoseconds / 1_000_000)
        request.minBytes = Int32(clamping: options.bytesMin)
        request.maxBytes = Int32(clamping: reducedBytes[connection.address] ?? options.bytesMax)
        request.sessionEpoch = -1
        request.isolationLevel = options.isCommittedOnly ? 1 : 0
        for position in group {
            var partition = FetchRequest.FetchTopic.FetchPartition()
            partition.partition = position.name.partition
            partition.fetchOffset = position.offset
            partition.lastFetchedEpoch = position.epoch ?? -1
            partition.partitionMaxBytes = Int32(clamping: options.partitionBytesMax)
            if request.topics.last?.topic == position.name.topic {
                request.topics[request.topics.count - 1].partitions.append(partition)
            } else {
                var topic = FetchRequest.FetchTopic()
                topic.topic = position.name.topic
                topic.topicId = options.topicIDs[position.name.topic] ?? .zero
                topic.partitions = [partition]
                request.topics.append(topic)
            }
        }
        let timeout = core.options.requestTimeout + options.fetchWait
        let names = Dictionary(request.topics.map { ($0.topicId, $0.topic) }) { $1 }
        let version = names[.zero] == nil ? connection.versionOfFetchByID : nil
        let start = core.loop.now
        core.call(.fetch, request, over: connection, version: version, timeout: timeout) {
            [self] (result: Result<FetchResponse, KafkaClientError>) in
            guard !isStopped else { return }
            switch result {
            case .success(let response):
                if core.loop.now < start + Self.quickTime { askForMore(at: connection.address) }
                take(response, group, names: version == nil ? [:] : names)
            case .failure(let error):
                if connection.hasPartOfAnswer { askForLess(at: connection.address) }
                failed(group, error)
            }
        }
    }

    /// An answer is of use only when it is whole, and a slow link may never last long enough.
    private func askForLess(at address: Address) {
        let before = reducedBytes[address] ?? options.bytesMax
        guard before > Self.fetchBytesMin else { return }
        reducedBytes[address] = max(before / 8, Self.fetchBytesMin)
        reductionCount += 1
    }

    private func askForMore(at address: Address) {
        guard let before = reducedBytes[address] else { return }
        reducedBytes[address] = before * 2 < options.bytesMax ? before * 2 : nil
    }

    /// - Parameter names: the topics that were asked for by their ids.
    private func take(_ response: FetchResponse, _ group: [Position], names: [UniqueID: String]) {
        for position in group { position.isFetching = false }
        guard response.errorCode == 0 else { return retry(group) }
        var events: [ConsumerEvent] = []
        var mustRenew = false
        var served: Set<PartitionName> = []
        for topic in response.responses {
            let topicName = names[topic.topicId] ?? topic.topic
            let isReplaced = core.topics[topicName]?.replaces(options.topicIDs[topicName]) == true
            for answer in topic.partitions {
                let name = PartitionName(topicName, answer.partitionIndex)
                guard let position = byName[name] else { continue }
                if isReplaced {
                    remove(position)
                    events.append(.failed(name, .replaced(topicName)))
                } else if answer.errorCode == Self.inconsistentTopicID {
                    hold(position)
                    mustRenew = true
                } else if let error = KafkaClientError(code: answer.errorCode) {
                    mustRenew = take(error, position, &events) || mustRenew
                } else {
                    position.isUnreadable = false
                    let before = position.offset
                    take(answer, position, &events)
                    if position.offset > before { served.insert(name) }
                }
            }
        }
        // Brokers fill an answer in the order of the request, so partitions that got records move
        // to the end.
        if !served.isEmpty, served.count < positions.count {
            positions =
                positions.filter { !served.contains($0.name) }
                + positions.filter { served.contains($0.name) }
        }
        // The next request is under way while the handler works.
        if mustRenew { renew() } else { fetchAll() }
        for event in events where !isStopped { handler(event) }
    }

    private func take(
        _ answer: FetchResponse.FetchableTopicResponse.PartitionData,
        _ position: Position,
        _ events: inout [ConsumerEvent]
    ) {
        if position.epoch != nil, answer.divergingEpoch.endOffset >= 0 {
            // An epoch without records may be forgotten: the one before it will do as well.
            position.epoch = answer.divergingEpoch.epoch
            guard answer.divergingEpoch.endOffset < position.offset else { return }
            return giveUp(position, "has lost records that were read", &events)
        }
        do {
            let stable = options.isCommittedOnly ? answer.lastStableOffset : -1
            let end = stable < 0 ? answer.highWatermark : min(stable, answer.highWatermark)
            let batches = try FetchedBatch.split(
                answer.records ?? ByteBuffer(),
                partition: position.name,
                start: position.offset,
                highWatermark: answer.highWatermark,
                aborted: options.isCommittedOnly ? answer.abortedTransactions ?? [] : []
            )
            // A leader that has cleaned its log does not know any more where the old epoch ended.
            if let epoch = position.epoch, let last = batches.last,
                Int(last.epoch) - Int(epoch) > LogMark.epochLeap
            {
                return giveUp(position, "may have lost records that were read", &events)
            }
            for batch in batches { events.append(.batch(batch)) }
            if let last = batches.last {
                position.offset = last.header.lastOffset.rawValue + 1
                position.epoch = position.epoch.map { max($0, last.epoch) }
            }
            if position.offset >= end, position.toldEnd < position.offset {
                position.toldEnd = position.offset
                events.append(.end(position.name, offset: position.offset))
            }
        } catch {
            remove(position)
            events.append(.failed(position.name, error))
        }
    }

    // MARK: Errors

    /// Gives up a partition whose offset cannot be trusted any more.
    private func giveUp(_ position: Position, _ reason: String, _ events: inout [ConsumerEvent]) {
        remove(position)
        let message = "\(position.name) \(reason)"
        events.append(.failed(position.name, .refused(.offsetOutOfRange, message: message)))
    }

    /// Holds or removes a partition; tells whether the metadata must be renewed.
    private func take(
        _ error: KafkaClientError,
        _ position: Position,
        _ events: inout [ConsumerEvent]
    ) -> Bool {
        if case .refused(.offsetOutOfRange, _) = error {
            guard let place = options.resetTo else {
                remove(position)
                events.append(.failed(position.name, error))
                return false
            }
            reset(position, to: place)
            return false
        }
        guard error.isRetriable else {
            remove(position)
            events.append(.failed(position.name, error))
            return false
        }
        if case .refused(.kafkaStorageError, _) = error { position.isUnreadable = true }
        hold(position)
        return true
    }

    private func reset(_ position: Position, to place: OffsetPosition) {
        hold(position)
        let timestamp: Int64 = if case .latest = place { -1 } else { -2 }
        core.mark(of: position.name, at: timestamp) { [self] result in
            if case .success(let mark) = result { position.offset = mark.offset }
            release(after: core.options.retryPause)
        }
    }

    private func hold(_ position: Position) { position.isHeld = true }

    private func remove(_ position: Position) {
        positions.removeAll { $0 === position }
        byName[position.name] = nil
    }

    /// Goes on with partitions whose broker has not answered, unless it never will.
    private func failed(_ group: [Position], _ error: KafkaClientError) {
        switch error {
        case .unsupported, .login:
            for position in group {
                remove(position)
                handler(.failed(position.name, error))
            }
        default: retry(group)
        }
    }

    private func retry(_ group: [Position]) {
        for position in group {
            position.isFetching = false
            hold(position)
        }
        renew()
    }

    /// Renews the metadata and goes on with what was held; the others go on meanwhile.
    private func renew() {
        // A renewal releases all partitions, so one for each leader that fails would multiply.
        if !isRenewalPlanned {
            isRenewalPlanned = true
            core.after(core.options.retryPause) { [self] in
                isRenewalPlanned = false
                guard !isStopped else { return }
                core.refresh { [self] _ in release(after: .zero) }
            }
        }
        if positions.contains(where: { !$0.isHeld && !$0.isFetching }) { fetchAll() }
    }

    private func release(after pause: TimeAmount) {
        core.after(pause) { [self] in
            for position in positions { position.isHeld = false }
            fetchAll()
        }
    }
}

/// Reads partitions from given offsets on.
public final class Consumer: Sendable {
    private let client: ClusterClient
    private let bound: NIOLoopBoundBox<LoopConsumer?>

    /// Starts to read; the handler is called on the client's event loop and may block it, which
    /// holds back the brokers.
    public init(
        _ client: ClusterClient,
        from partitions: [(PartitionName, Int64)],
        options: ConsumerOptions = ConsumerOptions(),
        handler: @escaping @Sendable (ConsumerEvent) -> Void
    ) async {
        self.client = client
        self.bound = .makeEmptyBox(valueType: LoopConsumer.self, eventLoop: client.loop)
        let bound = self.bound
        await client.onLoop { core, done in
            let consumer = LoopConsumer(core: core, options: options, handler: handler)
            bound.value = consumer
            consumer.start(partitions)
            done(())
        }
    }

    /// Asks brokers for nothing more until it is called with false; what is on its way still comes.
    ///
    /// Calls count in their order, from whatever thread.
    public func pause(_ isPaused: Bool) {
        let bound = self.bound
        client.loop.execute { bound.value?.pause(isPaused) }
    }

    /// The partitions that wait because their leaders cannot read the next records.
    func unreadable() async -> [PartitionName] {
        let bound = self.bound
        return await client.onLoop { _, done in done(bound.value?.unreadable ?? []) }
    }

    /// How often less was asked for, because an answer was cut off.
    func reductionCount() async -> Int {
        let bound = self.bound
        return await client.onLoop { _, done in done(bound.value?.reductionCount ?? 0) }
    }

    /// Ends reading; afterwards the handler is not called any more.
    public func stop() async {
        let bound = self.bound
        await client.onLoop { _, done in
            bound.value?.stop()
            bound.value = nil
            done(())
        }
    }
}
