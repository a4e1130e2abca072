import KafkaProtocol
import NIOCore

/// What a connection remembers of its client's searches for leaders and coordinators.
struct LeaderSearches {
    /// How often it was told of no leader since it last asked for something else.
    var vainCount = 0
    /// Whether its last search for a coordinator has found none.
    var lacksCoordinator = false
    private var hasFetched = false

    /// Notes a request that begins.
    mutating func note(_ api: ApiKey) {
        if api != .metadata, api != .findCoordinator { vainCount = 0 }
        if api == .fetch { hasFetched = true }
    }

    /// How long a search waits for a coordinator that is not known.
    ///
    /// The wait saves a client's tries during an election. But answers leave in order, so it also
    /// holds up the fetches of healthy partitions. A reader therefore waits in vain only once.
    ///
    /// If it stops reading while searches count as vain, it waits again. Otherwise a second without
    /// a controller leader would be enough to close its connection.
    var coordinatorWait: TimeAmount {
        hasFetched && lacksCoordinator && vainCount < 2 ? .zero : .seconds(3)
    }
}
