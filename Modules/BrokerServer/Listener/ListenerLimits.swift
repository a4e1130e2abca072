import Model
public import NIOCore

/// The limits of the client listener.
public struct ListenerLimits: Sendable {
    /// The largest request frame; Kafka's `socket.request.max.bytes`, 100 MiB.
    public var frameBytesMax = KafkaFrameSplitter.frameBytesMax
    /// Memory that requests and answers of all clients may hold; 256 MiB.
    public var memoryMax = 256 << 20
    /// Bytes of unanswered requests of one connection before it is read no further; 32 MiB.
    public var inFlightBytesMax = 32 << 20
    /// Bytes of answers that one client has not read before no more are made; 16 MiB.
    public var answerBytesMax = 16 << 20
    /// The longest answer that is made of parts; by default a quarter of the memory of all clients.
    public var joinedAnswerBytesMax: Int?
    /// Unanswered requests of one connection before it is read no further; 10,000.
    public var requestsInFlightMax = 10_000
    /// Client connections in total; 10,000.
    public var connectionsMax = 10_000
    /// Client connections from one address; 2,000.
    public var connectionsPerAddressMax = 2_000
    /// Files that the process may have open, clients' connections among them; by default no limit.
    public var descriptorLimit = Int.max
    /// The clients' share of these, on all listeners together; by default no limit.
    public var socketsMax = Int.max
    /// A connection on which nothing happens for this long is closed; 10 min, as in Kafka.
    public var idleMax: TimeAmount = .minutes(10)
    /// Time for a request to arrive whole, and for a client to take a part of its answers; 30 s.
    public var requestTimeMax: TimeAmount = .seconds(30)
    /// The time for some progress while memory is short; 3 s.
    public var shortTimeMax: TimeAmount = .seconds(3)

    /// The defaults.
    public init() {}

    /// What a request may hold beside its largest message: 64 KiB.
    private static let headerBytesMax = 64 << 10

    /// The largest request.
    ///
    /// Most of the memory is left for all others. But half of it may go to one request where that
    /// lets every message through that a topic can be configured for.
    var requestBytesMax: Int {
        let largest = MessageSize.bytesMax <= memoryMax / 2 ? MessageSize.bytesMax : 0
        return min(frameBytesMax, max(memoryMax / 4, largest) + Self.headerBytesMax)
    }

    /// What is kept aside for produces that are half read: the size of the largest request.
    ///
    /// Where that may have more than a quarter, the heap's holes have to make room for the rest.
    var reserveBytes: Int { min(requestBytesMax, memoryMax / 4 + Self.headerBytesMax) }

    /// How much of its answers a client has to take in which time, or its connection is closed.
    ///
    /// It would ask for the same again, and on a slow link never get any. So little is asked of it
    /// while nobody needs the memory.
    func readingPace(holding held: Int, isMemoryShort: Bool) -> (bytes: Int, time: TimeAmount) {
        guard isMemoryShort else { return (min(held / 8, 32 << 10), requestTimeMax) }
        return (min(held / 8, 1 << 20), shortTimeMax)
    }

    /// The largest message that a request carries.
    var messageBytesMax: Int { requestBytesMax - Self.headerBytesMax }
}
