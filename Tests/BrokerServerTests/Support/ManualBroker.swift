import Disk
import KafkaProtocol
import LogCapture
import Metadata
import Model
import NIOCore
import NIOEmbedded
import RaftHost
import RaftLog
import Telemetry

@testable import BrokerServer

/// A broker in the test's own thread: its clock, disk and clients move when the test says so.
final class ManualBroker {
    let loop = EmbeddedEventLoop()
    let log = LogCapture()
    private let writer = ManualExecutor()
    private let reader = ManualExecutor()
    let broker: Broker
    /// Kept: the broker does not.
    let controller: TestController

    /// Starts on the disks that there are, each with a data directory.
    init(
        on disks: [MemoryFiles] = [MemoryFiles()],
        cluster: ClusterMetadata? = nil,
        brokers: (any BrokerAccess)? = nil,
        host: RaftHostOptions = RaftHostOptions(),
        tailCacheBytes: Int = RaftLogOptions().tailCacheBytes,
        options change: (inout BrokerOptions) -> Void = { _ in }
    ) throws {
        var random = SystemRandomNumberGenerator()
        var (directories, logs): ([LogDirectory], [GroupLog]) = ([], [])
        var logOptions = RaftLogOptions()
        // To fill files of the usual size in memory would take seconds in each test.
        logOptions.walFileBytes = 4 << 20
        logOptions.tailCacheBytes = tailCacheBytes
        for files in disks {
            if try files.kind(of: "/data") == nil { try files.makeDirectory("/data") }
            let (directory, found) = try LogDirectory.open(
                path: "/data",
                files: files,
                writer: writer,
                reader: reader,
                options: logOptions,
                besides: directories.first,
                cluster: TestController.cluster,
                random: &random
            )
            directories.append(directory)
            logs += found
        }
        let files = disks[0]
        let manager = RaftManager(
            eventLoop: loop,
            directory: directories[0],
            further: Array(directories.dropFirst()),
            options: host,
            random: random,
            logger: log.logger
        )
        let journal = TestBroker.makeJournal(files, reader, loop, log)
        let options = TestBroker.brokerOptions(change)
        controller = TestController(cluster)
        broker = TestBroker.makeBroker(
            manager,
            options,
            journal,
            controller,
            log,
            brokers: brokers
        )
        controller.begin(with: broker)
        try broker.recover(logs)
        manager.startTicking()
        broker.startTicking()
    }

    /// Runs until nothing happens any more without time going by.
    func settle() {
        repeat { loop.run() } while writer.runOne() || reader.runOne()
    }

    /// Ends in good order; the disks can be used again.
    func close() {
        broker.shutdown()
        broker.manager.shutdown()
        for directory in broker.manager.directories { directory.close { _ in } }
        settle()
    }

    /// Creates a topic of one partition, and returns once it can be written.
    func createTopic(_ name: String) {
        controller.place(name, on: [1])
        for _ in 0..<100 where broker.shard.table.partition(name, 0)?.isConfirmedLeader != true {
            settle()
            loop.advanceTime(by: .milliseconds(100))
        }
        settle()
    }

    /// Connects a client.
    func connect(from address: String? = nil) throws -> EmbeddedChannel {
        let channel = EmbeddedChannel(loop: loop)
        if let address { channel.remoteAddress = try SocketAddress(ipAddress: address, port: 1) }
        try broker.clients.accept(channel, for: broker)
        return channel
    }

    /// Lets bytes arrive in one read.
    func receive(_ bytes: ByteBuffer, on channel: EmbeddedChannel) {
        channel.pipeline.syncOperations.fireChannelRead(NIOAny(bytes))
        channel.pipeline.syncOperations.fireChannelReadComplete()
    }

    /// What the client has been sent since this was called last, end to end.
    func answers(on channel: EmbeddedChannel) throws -> ByteBuffer {
        var answers = ByteBuffer()
        while let bytes = try channel.readOutbound(as: ByteBuffer.self) {
            answers.writeImmutableBuffer(bytes)
        }
        return answers
    }

    /// The answers to produces of a version, in their order.
    func produced(on channel: EmbeddedChannel, version: Int16 = 9) throws -> [ProduceResponse] {
        var splitter = KafkaFrameSplitter()
        splitter.append(try answers(on: channel))
        var responses: [ProduceResponse] = []
        while let frame = try splitter.next() {
            responses.append(
                try TestClient.decode(frame, .produce, version, ProduceResponse.self)
            )
        }
        return responses
    }
}
