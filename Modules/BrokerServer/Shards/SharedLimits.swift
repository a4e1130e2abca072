import ActivityLog
import Synchronization
import TLS

/// What all event loops of a broker count together, so that its limits do not grow with their
/// number.
///
/// - Thread: any.
public final class SharedLimits: Sendable {
    /// What the requests and answers of all clients hold, in bytes.
    let clientBytes = Atomic(0)
    /// Whether one of the event loops favors a connection: see `ClientMemory`.
    let isFavoring = Atomic(false)
    /// What that connection holds, as its event loop has said last: all others share the rest.
    let favoredBytes = Atomic(0)
    /// The memory for produces that are half read when no other is left.
    let produceReserve: ProduceReserve
    /// What the clients of each address held at the last ticks; empty unless memory is short.
    let bytesByAddress = Mutex<[String: Int]>([:])
    /// What the `CrowdingAddress` holds.
    let crowdingBytes = Atomic(0)
    /// What the shards have sent each other and not yet handled.
    let backlog = ShardBacklog()
    /// Who cleans a log, which may take all of the memory that there is for keys.
    let cleaningTurns = Mutex(CleaningTurns())
    /// What the controllers' clock says of this machine's.
    let controllersClock = ControllersClock()
    /// The time on which most brokers agree.
    let clusterClock = ClusterClock()
    /// How many partitions the fetch sessions of all clients hold.
    let sessionPartitions = Atomic(0)
    /// How many partitions their share sessions hold.
    let shareSessions = Mutex(ShareSessionRoom())
    /// How many producers all replicas remember, as `ProducerMemory` counts them.
    let producers = Atomic(0)
    /// What the replicas of each shard hold and cannot forget, as `PartitionMemory` counts it.
    let partitionLoads = Mutex<[Int: PartitionMemory.Load]>([:])
    /// How many messages all replicas hold back, half messages by their weight.
    let heldMessages = Atomic(0)
    /// The bytes of held messages that leaders move for cleanings, or have just moved.
    let movingBytes = Atomic(0)
    /// The connections of clients.
    let connections: Mutex<ConnectionLimits>
    /// Their sockets, from the moment when they are accepted.
    let sockets: AcceptLimit
    /// How many connections a listener accepts in a turn of its event loop.
    let acceptsPerTurn: UInt
    /// What clients have used of their quotas.
    let quotaBuckets = Mutex(QuotaBuckets())
    /// The topics that clients have created.
    let creations: Mutex<TopicCreations>
    /// What `/metrics` shows of topics and groups.
    let topicMetrics = TopicMetrics()
    /// What has hurt clients of late.
    let troubles = Troubles()
    /// What the broker has done, for charts.
    let history = MetricHistory()
    private let oldSettings = Atomic(false)

    /// Whether the metadata of the start may have settings that were replaced long ago.
    ///
    /// Then a shard deletes nothing until it has caught up with the controllers.
    var mayHaveOldSettings: Bool {
        get { oldSettings.load(ordering: .relaxed) }
        set { oldSettings.store(newValue, ordering: .relaxed) }
    }

    /// Begins to count what the options limit.
    public init(_ options: BrokerOptions) {
        let (socketsMax, listeners) = (options.limits.socketsMax, options.moreListeners.count + 1)
        // The last sixteenth is for one more turn of each listener.
        sockets = AcceptLimit(socketsMax: socketsMax - socketsMax / 16)
        acceptsPerTurn = UInt(min(max(1, socketsMax / 16 / listeners), 64))
        connections = Mutex(
            ConnectionLimits(
                totalMax: options.limits.connectionsMax,
                perAddressMax: options.limits.connectionsPerAddressMax,
                descriptorLimit: options.limits.descriptorLimit,
                socketsMax: socketsMax
            )
        )
        produceReserve = ProduceReserve(size: options.limits.reserveBytes)
        creations = Mutex(TopicCreations(perSecond: options.autoCreateTopicsPerSecond))
    }

    /// Begins something that only one event loop may do at a time; false if another one does it.
    static func begin(_ flag: borrowing Atomic<Bool>) -> Bool {
        flag.compareExchange(expected: false, desired: true, ordering: .acquiringAndReleasing)
            .exchanged
    }
}
