import Disk
import InterBrokerProtocol
import KafkaProtocol
import LogCapture
import Logging
import Metadata
import Model
import NIOCore
import NIOPosix
import RaftHost
import RaftLog
import RecordBatch
import Synchronization
import Telemetry

@testable import BrokerServer

/// A whole broker over files in memory, with a controller of its own in place of controllerd.
final class TestBroker: Sendable {
    let log: LogCapture
    /// The broker on all of its event loops.
    let reference: BrokerReference
    let port: Int
    let files: MemoryFiles
    private let group: MultiThreadedEventLoopGroup
    private let writer: ThreadExecutor
    private let segments: ThreadExecutor
    /// The housekeeper, and those that read for clients.
    private let readers: [ThreadExecutor]
    private let directory: LogDirectory
    let listener: any Channel
    /// What the controllers knew when this broker stopped.
    private let metadata = Mutex<ClusterMetadata?>(nil)

    static let path = "/data"

    private init(
        log: LogCapture,
        reference: BrokerReference,
        files: MemoryFiles,
        group: MultiThreadedEventLoopGroup,
        writer: ThreadExecutor,
        segments: ThreadExecutor,
        readers: [ThreadExecutor],
        directory: LogDirectory,
        listener: any Channel
    ) {
        self.log = log
        self.reference = reference
        self.files = files
        self.group = group
        self.writer = writer
        self.segments = segments
        self.readers = readers
        self.directory = directory
        self.listener = listener
        self.port = listener.localAddress?.port ?? 0
    }

    /// Starts a broker; after another one, on its files and with its cluster's metadata, unless no
    /// controller `answers`.
    ///
    /// - Parameter shards: how many event loops it has.
    static func start(
        after other: TestBroker? = nil,
        shards: Int = 1,
        answers: Bool = true,
        change: @Sendable (inout BrokerOptions) -> Void = { _ in },
        host changeHost: @escaping @Sendable (inout RaftHostOptions) -> Void = { _ in },
        segmentBytes: Int = 1 << 30
    ) async throws -> TestBroker {
        let files = other?.files ?? MemoryFiles()
        let cluster = other?.metadata.withLock { $0 }
        let group = MultiThreadedEventLoopGroup(numberOfThreads: shards)
        let loops = Array(group.makeIterator())
        let (writer, segments) = (ThreadExecutor(name: "writer"), ThreadExecutor(name: "segments"))
        let readers = ["keeper", "reader 1", "reader 2"].map { ThreadExecutor(name: $0) }
        var random = SystemRandomNumberGenerator()
        if try files.kind(of: path) == nil { try files.makeDirectory(path) }
        let (directory, firstLogs) = try LogDirectory.open(
            path: path,
            files: files,
            writer: writer,
            segments: segments,
            reader: readers[1],
            readers[2],
            housekeeper: readers[0],
            options: logOptions(segmentBytes: segmentBytes),
            shards: ShardMap(count: shards),
            cluster: TestController.cluster,
            random: &random
        )
        let options = brokerOptions(change)
        let firstGroups = NIOLoopBoundBox.makeBoxSendingValue(firstLogs, eventLoop: loops[0])
        let log = LogCapture()
        let brokers = try await makeBrokers(on: loops, options, log) { loop, shard, first in
            var host = RaftHostOptions()
            host.tick = .milliseconds(5)
            changeHost(&host)
            let manager = RaftManager(
                eventLoop: loop,
                directory: directory,
                shard: shard,
                options: host,
                random: SystemRandomNumberGenerator(),
                logger: log.logger
            )
            guard let first else {
                let journal = makeJournal(files, readers[0], loop, log)
                return (manager, journal, answers ? TestController(cluster) : nil)
            }
            return (manager, nil, answers ? DistantController(first, from: loop) : nil)
        }
        let reference = try await BrokerReference(joining: brokers)
        try await recover(brokers, firstGroups, directory)
        let listener = try await reference.run { broker in
            KafkaListener.bind(Address(host: "127.0.0.1", port: 0), broker: broker, on: group)
        }.get()
        return TestBroker(
            log: log,
            reference: reference,
            files: files,
            group: group,
            writer: writer,
            segments: segments,
            readers: readers,
            directory: directory,
            listener: listener
        )
    }

    /// Makes the broker on each of its event loops, of what `parts` gives.
    private static func makeBrokers(
        on loops: [any EventLoop],
        _ options: BrokerOptions,
        _ log: LogCapture,
        _ parts:
            @escaping @Sendable (
                any EventLoop, RaftShard, NIOLoopBound<Broker>?
            ) -> (RaftManager, MetadataJournal?, (any ControllerAccess)?)
    ) async throws -> [NIOLoopBound<Broker>] {
        let limits = SharedLimits(options)
        var brokers: [NIOLoopBound<Broker>] = []
        for shard in RaftShard.all(ShardMap(count: loops.count)) {
            let (loop, first) = (loops[shard.number], brokers.first)
            let made = try await loop.submit {
                let (manager, journal, controllers) = parts(loop, shard, first)
                let broker = makeBroker(manager, options, journal, controllers, log, limits)
                return NIOLoopBound(broker, eventLoop: loop)
            }.get()
            brokers.append(made)
        }
        return brokers
    }

    /// Starts the groups on every event loop, and its clock.
    private static func recover(
        _ brokers: [NIOLoopBound<Broker>],
        _ firstGroups: NIOLoopBoundBox<[GroupLog]>,
        _ directory: LogDirectory
    ) async throws {
        for (number, broker) in brokers.enumerated() {
            try await broker.eventLoop.submit {
                (broker.value.controllers as? TestController)?.begin(with: broker.value)
                let logs = try number == 0 ? firstGroups.value : directory.logs(ofShard: number)
                try broker.value.recover(logs)
                broker.value.manager.startTicking()
                broker.value.startTicking()
            }.get()
        }
    }

    static func makeJournal(
        _ files: MemoryFiles,
        _ executor: any DiskExecutor,
        _ eventLoop: any EventLoop,
        _ log: LogCapture
    ) -> MetadataJournal {
        MetadataJournal(
            directory: path,
            files: files,
            executor: executor,
            eventLoop: eventLoop,
            logger: log.logger
        )
    }

    private static func logOptions(segmentBytes: Int) -> RaftLogOptions {
        var options = RaftLogOptions()
        options.walFileBytes = 1 << 20
        options.walFilesMax = 2
        options.segmentBytesMax = segmentBytes
        return options
    }

    static func makeBroker(
        _ manager: RaftManager,
        _ options: BrokerOptions,
        _ file: MetadataJournal?,
        _ controller: (any ControllerAccess)?,
        _ log: LogCapture,
        _ limits: SharedLimits? = nil,
        brokers: (any BrokerAccess)? = nil
    ) -> Broker {
        Broker(
            options: options,
            limits: limits,
            clusterID: TestController.cluster,
            manager: manager,
            journal: file,
            controllers: controller,
            brokers: brokers,
            metrics: BrokerMetrics(MetricsRegistry()),
            logger: log.logger
        )
    }

    static func brokerOptions(
        _ change: (inout BrokerOptions) -> Void
    ) -> BrokerOptions {
        var options = BrokerOptions(
            brokerID: 1,
            advertisedClient: Address(host: "127.0.0.1", port: 9092)
        )
        options.defaultReplicationFactor = 1
        options.offsetsTopicReplicationFactor = 1
        // The metadata change only when the test wants it.
        options.spareProducerIDs = 0
        options.offsetsTopicPartitions = 2
        options.transactionTopicReplicationFactor = 1
        options.transactionTopicPartitions = 2
        options.consumerGroups.initialRebalanceDelay = .zero
        // A pass begins with the first tick, and could find planted damage before the test looks.
        options.scrubPeriod = .zero
        change(&options)
        return options
    }

    /// Stops in good order; the files can be opened again.
    func stop() async throws {
        try await listener.close()
        await reference.storeMetadata()
        let clusters = try await reference.all { broker in
            broker.shutdown()
            broker.manager.shutdown()
            return (broker.controllers as? TestController)?.cluster
        }
        metadata.withLock { $0 = clusters[0] }
        await withCheckedContinuation { continuation in
            directory.close { _ in continuation.resume() }
        }
        try await group.shutdownGracefully()
        writer.stop()
        segments.stop()
        for reader in readers { reader.stop() }
    }

    func client() async throws -> TestClient { try await TestClient.connect(port: port) }

    /// Connects the first client to a broker of two shards; `own` is the shard that serves it.
    func clientOfTwoShards() async throws
        -> (client: TestClient, own: NIOLoopBound<Broker>, other: NIOLoopBound<Broker>)
    {
        let connected = try await client()
        // A connection is there for its client before the broker has it.
        while await !reference.hasClients { await Task.yield() }
        let place = try await reference.all { $0.hasClients }.firstIndex(of: true) ?? 0
        let shards = try await reference.run { $0.others.brokers }
        return (connected, shards[place], shards[1 - place])
    }

    /// Creates a topic of one replica and waits until its partitions have leaders.
    func createTopic(_ name: String, partitions: Int32 = 1, configs: [String: String] = [:])
        async throws
    {
        _ = await reference.wait { (broker, done: @escaping @Sendable (Bool) -> Void) in
            broker.topicCreator.create(
                NewTopic(name: name, partitions: partitions, replicationFactor: 1, configs: configs)
            )
            done(true)
        }
        await waitForLeaders(of: name)
    }

    /// A group that would belong to a shard; it need not exist.
    func anyGroup(ofShard shard: Int) -> RaftGroupID {
        var number: UInt64 = 0
        while directory.shards.shard(of: RaftGroupID(number)) != shard { number += 1 }
        return RaftGroupID(number)
    }

    /// Returns once every partition of a topic has a leader that all event loops know.
    func waitForLeaders(of name: String) async {
        for shard in 0..<directory.shards.count {
            _ = await reference.wait(
                on: anyGroup(ofShard: shard)
            ) { (broker, done: @escaping @Sendable (Bool) -> Void) in
                broker.metadata.wait(
                    for: { broker.leaders.areKnown(of: name) },
                    atMost: .seconds(10),
                    then: { done(true) }
                )
            }
        }
    }
}

/// A batch of records, as a producer would send it.
func testBatch(
    _ values: [String],
    producer: (id: Int64, epoch: Int16, baseSequence: Int32)? = nil,
    timestamp: Int64 = 1_000
) -> ByteBuffer {
    var builder = RecordBatchBuilder()
    builder.producer = producer
    for (place, value) in values.enumerated() {
        builder.append(key: nil, value: Array(value.utf8), timestamp: timestamp + Int64(place))
    }
    return ByteBuffer(bytes: builder.build())
}

/// The values of the records in fetched batches, end to end.
func testValues(_ records: ByteBuffer?) -> [String] {
    var rest = records ?? ByteBuffer()
    var values: [String] = []
    while let length = rest.getInteger(at: rest.readerIndex + 8, as: Int32.self),
        let batch = rest.readBytes(length: Int(length) + 12),
        let header = RecordBatchHeader(batch)
    {
        var iterator = RecordIterator(
            Array(batch.dropFirst(RecordBatchHeader.size)),
            count: header.recordCount
        )
        while let record = iterator.next() {
            values.append(String(decoding: record.value ?? [], as: UTF8.self))
        }
    }
    return values
}
