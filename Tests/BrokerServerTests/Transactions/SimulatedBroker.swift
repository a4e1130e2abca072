import Captures
import Disk
import KafkaProtocol
import Logging
import Metadata
import Model
import NIOCore
import NIOEmbedded
import RaftHost
import RaftLog
import Telemetry

@testable import BrokerServer

/// One machine of a simulated cluster: a disk that stays, and a whole broker that comes and goes.
///
/// - Thread: the simulation's only one.
final class SimulatedBroker {
    /// A client's connection for one request after the other.
    final class Line {
        fileprivate var channel: EmbeddedChannel?
        /// The process that it leads to.
        fileprivate var life = 0
    }

    /// A client's connection while it waits for an answer.
    private final class Connection {
        let channel: EmbeddedChannel
        var staysOpen = false
        let answered: (ByteBuffer) -> Void
        var splitter = KafkaFrameSplitter()

        init(_ channel: EmbeddedChannel, _ answered: @escaping (ByteBuffer) -> Void) {
            (self.channel, self.answered) = (channel, answered)
        }
    }

    let id: Int32
    /// How many processes there were; what belongs to an earlier one is void.
    private(set) var life = 0
    /// Nil while no process runs.
    private(set) var broker: Broker?
    /// Whether a job of its disk waits for its time.
    var isDiskScheduled = false
    private let files = MemoryFiles()
    private var loop = EmbeddedEventLoop()
    private var writer = ManualExecutor()
    private var reader = ManualExecutor()
    private var directory: LogDirectory?
    private var connections: [Connection] = []
    /// Processes that ended, each with a loop on which tasks may wait for ever.
    private var ended: [(loop: EmbeddedEventLoop, broker: Broker)] = []

    init(id: Int32) throws {
        self.id = id
        try files.makeDirectory("/data")
        try files.syncDirectory("/")
    }

    /// Small files and frequent states, so that a start goes on from a state and the log after it.
    private static let logOptions: RaftLogOptions = {
        var options = RaftLogOptions()
        options.walFileBytes = 128 << 10
        options.walFilesMax = 2
        options.segmentBytesMax = 16 << 10
        return options
    }()

    private static let hostOptions: RaftHostOptions = {
        var options = RaftHostOptions()
        options.stateEntries = 40
        options.snapshotEntries = 100
        return options
    }()

    private func options() -> BrokerOptions {
        var options = BrokerOptions(
            brokerID: BrokerID(id),
            advertisedClient: Address(host: "127.0.0.1", port: 9092)
        )
        options.transactions.timeoutCheckInterval = .seconds(1)
        return options
    }

    /// Starts a process on the disk, as the daemon does.
    func start(
        at time: UInt64,
        wire: SimulatedWire,
        controllers: SimulatedControllers,
        random: SeededRandom
    ) throws {
        life += 1
        loop = EmbeddedEventLoop()
        loop.advanceTime(to: .uptimeNanoseconds(time * 1_000))
        (writer, reader) = (ManualExecutor(), ManualExecutor())
        isDiskScheduled = false
        var random = random
        let (directory, logs) = try LogDirectory.open(
            path: "/data",
            files: files,
            writer: writer,
            reader: reader,
            options: Self.logOptions,
            cluster: TestController.cluster,
            random: &random
        )
        let logger = Logger(label: "simulation") { _ in SwiftLogNoOpLogHandler() }
        let manager = RaftManager(
            eventLoop: loop,
            directory: directory,
            options: Self.hostOptions,
            random: random,
            logger: logger
        )
        manager.connect(to: wire)
        let broker = Broker(
            options: options(),
            clusterID: TestController.cluster,
            manager: manager,
            journal: nil,
            controllers: controllers,
            brokers: wire,
            metrics: BrokerMetrics(MetricsRegistry()),
            logger: logger
        )
        (self.broker, self.directory) = (broker, directory)
        try controllers.greet(broker, life: life)
        try broker.recover(logs)
        manager.startTicking()
        broker.startTicking()
    }

    /// Ends the process: whatever it had not handed to its disk is gone.
    func end(_ loss: MemoryFiles.Loss) {
        guard let broker else { return }
        self.broker = nil
        connections = []
        writer.dropAll()
        reader.dropAll()
        broker.shutdown()
        broker.manager.shutdown()
        directory?.abandon()
        directory = nil
        ended.append((loop, broker))
        files.restart(after: loss)
    }

    /// Frees what all processes have left, when nothing can come of it any more.
    ///
    /// Tasks that wait on a loop hold that loop, so only their end frees it.
    func tearDown() {
        end(.nothing)
        for (loop, _) in ended { try? loop.syncShutdownGracefully() }
        writer.dropAll()
        reader.dropAll()
        ended = []
    }

    // MARK: Work

    /// Runs the process until it waits for its disk, the network or the clock.
    func run(at time: UInt64) {
        guard broker != nil else { return }
        loop.advanceTime(to: .uptimeNanoseconds(time * 1_000))
        collectAnswers()
    }

    var hasDiskWork: Bool { broker != nil && writer.count + reader.count > 0 }

    /// Does the next job of each of the disk's threads.
    func workDisk() {
        writer.runOne()
        reader.runOne()
    }

    /// Takes a client's request on its line, or else on a connection of its own.
    ///
    /// - Parameter answered: never called if the process ends before.
    func receive(
        _ request: ByteBuffer,
        on line: Line? = nil,
        answered: @escaping (ByteBuffer) -> Void
    ) {
        guard let broker else { return }
        let open = line?.life == life ? line?.channel : nil
        let channel = open ?? EmbeddedChannel(loop: loop)
        guard open != nil || (try? broker.clients.accept(channel, for: broker)) != nil else {
            return channel.close(promise: nil)
        }
        line?.channel = channel
        line?.life = life
        let connection = Connection(channel, answered)
        connection.staysOpen = line != nil
        connections.append(connection)
        channel.pipeline.syncOperations.fireChannelRead(NIOAny(request))
        channel.pipeline.syncOperations.fireChannelReadComplete()
    }

    /// Closes a client's connection.
    func hangUp(_ line: Line) {
        guard broker != nil, line.life == life, let channel = line.channel else { return }
        line.channel = nil
        connections.removeAll { $0.channel === channel }
        channel.close(promise: nil)
    }

    private func collectAnswers() {
        var waiting: [Connection] = []
        for connection in connections {
            while let bytes = try? connection.channel.readOutbound(as: ByteBuffer.self) {
                connection.splitter.append(bytes)
            }
            if let frame = try? connection.splitter.next() {
                connection.answered(frame)
                if !connection.staysOpen { connection.channel.close(promise: nil) }
            } else {
                waiting.append(connection)
            }
        }
        connections = waiting
    }
}
