import KafkaProtocol
import Metadata
import NIOCore

/// What a connection remembers of its client's searches for leaders and coordinators.
struct LeaderSearches {
    /// How often it was told of no leader since it last asked for something else.
    var vainCount = 0
    /// Whether its last search for a coordinator has found none.
    var lacksCoordinator = false
    private var hasFetched = false
    private var countBeforeFetch = 0
    private var readsUntil = NIODeadline.distantPast

    /// Notes a request that begins.
    mutating func note(_ api: ApiKey) {
        guard api != .metadata, api != .findCoordinator else { return }
        countBeforeFetch = api == .fetch ? vainCount : 0
        vainCount = 0
        if api == .fetch { hasFetched = true }
    }

    /// Notes that this broker leads nothing of what the last fetch wanted: the search goes on.
    ///
    /// Java's consumer fetches from the former leader until it is told of a new one.
    mutating func noteVainFetch() {
        vainCount += countBeforeFetch
        countBeforeFetch = 0
    }

    /// Notes that a fetch has come to the right broker.
    mutating func noteServedFetch(at now: NIODeadline) { readsUntil = now + .seconds(10) }

    /// Whether the client has read lately.
    ///
    /// While one search waits, librdkafka sends many more. Its next fetch stands behind them all.
    func isReading(at now: NIODeadline) -> Bool { now < readsUntil }

    /// How long a search waits for a coordinator that is not known.
    ///
    /// The wait saves a client's tries during an election. But answers leave in order, so it also
    /// holds up the fetches of healthy partitions. A reader therefore waits in vain only once.
    ///
    /// If it stops reading while no controller leads, it waits again. Otherwise a second without
    /// a controller leader would be enough to close its connection.
    func coordinatorWait(isLed: Bool) -> TimeAmount {
        hasFetched && lacksCoordinator && (isLed || vainCount < 2) ? .zero : .seconds(3)
    }
}

extension KafkaRequest {
    /// librdkafka asks about twice a second.
    static let vainSearchesMax = 8

    /// Counts an answer that would lack a leader; true if the connection was closed instead.
    ///
    /// A broker that is cut off never learns who has taken over. librdkafka asks no other one while
    /// its connection is open. A connection that is used for anything else stays.
    func endsVainSearch() -> Bool {
        guard part?.whole.isVainSearch != true, let controllers = connection.broker.controllers,
            controllers.standing != .led || mayBeOnSmallerSide
        else { return false }
        part?.whole.isVainSearch = true
        connection.searches.vainCount += 1
        guard connection.searches.vainCount > Self.vainSearchesMax else { return false }
        if controllers.standing == .led, connection.searches.isReading(at: .now()) { return false }
        close(.noCluster)
        return true
    }

    /// Whether the client is about to be sent away, and must know where else it can ask.
    ///
    /// Clients forget the brokers that an answer leaves out. A request for all topics is not told
    /// of them: monitors count the brokers in its answer.
    var needsOfflineBrokers: Bool {
        connection.searches.vainCount >= Self.vainSearchesMax / 2 && !isOfAllTopics
            && mayBeOnSmallerSide
    }

    /// Whether the brokers that seem to be offline may be running without this one.
    ///
    /// False for Martlet's own tools: they are to report what this broker knows.
    private var mayBeOnSmallerSide: Bool {
        connection.softwareName != "martlet" && connection.broker.metadata.missesHalfOfBrokers
    }
}
