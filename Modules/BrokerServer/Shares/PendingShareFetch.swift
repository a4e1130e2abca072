import Model
import NIOCore
import Telemetry

/// A partition of a share session that may be read, with its Raft group.
struct ShareSource: Sendable {
    let place: SharePlace
    let group: RaftGroupID
}

/// A fetch of a share group, until it has records or its time is over.
///
/// It visits one shard after the other, and ends at the first one that has records: two shards at
/// once would lock more than the member has asked for.
///
/// - Thread: the event loop of the connection.
final class PendingShareFetch: WaitingFetch {
    private let exchange: ShareExchange
    private let broker: Broker
    private let id: ShareFetchID
    private let wish: ShareWish
    /// The session's partitions by shard, in the session's order.
    private var stops: [(shard: Int, sources: [ShareSource])] = []
    private var deadline: NIODeadline
    private var timer: Scheduled<Void>?
    private var isLooking = false
    /// Whether a partition has had news since the look began.
    private var isWoken = false
    private var mustEnd = false

    /// The most bytes of one answer; its first batch may be larger.
    private static let bytesMax = 8 << 20
    /// The longest wait after an error or a lack of memory; clients then ask again at once.
    private static let errorPause = TimeAmount.milliseconds(50)

    init(_ exchange: ShareExchange, _ wish: ShareWish, wait: TimeAmount) {
        (self.exchange, broker, self.wish) = (exchange, exchange.broker, wish)
        id = broker.shard.shares.makeFetchID()
        deadline = min(broker.eventLoop.now + wait, exchange.request.connection.sessionEnd)
    }

    private var connection: KafkaConnection { exchange.request.connection }

    func start() {
        exchange.begin()
        for place in exchange.session.places {
            switch exchange.group(of: place) {
            case .failure(let error): note(ShareFind(error: error), at: place)
            case .success(let group):
                let shard = broker.others.map.shard(of: group)
                let stop = stops.firstIndex { $0.shard == shard } ?? stops.count
                if stop == stops.count { stops.append((shard, [])) }
                stops[stop].sources.append(ShareSource(place: place, group: group))
            }
        }
        // No record can come, and the request that names partitions waits behind this one.
        if stops.isEmpty { endSoon() }
        broker.shard.shares.fetches[id.number] = self
        connection.parkedFetch = self
        mustEnd = connection.mustWaitForRecords(exchange.request.clientID)
        look()
    }

    /// Looks again, since a partition may have records.
    func wake() {
        isWoken = true
        if !isLooking { look() }
    }

    /// Answers without another look: the client's rights may have changed.
    func hurry() {
        mustEnd = true
        if !isLooking { finish() }
    }

    func giveUp() { hurry() }

    private func note(_ find: ShareFind, at place: SharePlace) {
        exchange.tell(of: place) { $0.find = find }
        if find.error != .none { endSoon() }
    }

    private func endSoon() { deadline = min(deadline, broker.eventLoop.now + Self.errorPause) }

    private func look() {
        stopWaiting()
        (isLooking, isWoken) = (true, false)
        visit(0)
    }

    private func visit(_ stop: Int) {
        guard stop < stops.count, !mustEnd else { return wait() }
        var limited = wish
        limited.bytesMax = min(wish.bytesMax, connection.answerBytesMax, Self.bytesMax)
        let (wish, id, sources) = (limited, id, stops[stop].sources)
        let isSpared = broker.memory.isSpared(connection)
        connection.reserve(wish.bytesMax)
        broker.ask(stops[stop].shard) { broker, answer in
            // Many fetches may have begun, or been woken, before the first of their reads counted.
            guard isSpared || !broker.memory.isExhausted else { return answer(nil) }
            ShareVisit(broker, sources, for: wish, of: id, answer: { answer($0) }).goOn()
        } then: { [self] (finds: [ShareVisit.Find]?) in
            connection.reserve(-wish.bytesMax)
            guard let finds else {
                // Nothing wakes this fetch when memory is free: the client has to ask again.
                endSoon()
                return visit(stop + 1)
            }
            exchange.takeOver(bytes: ShareVisit.bytes(of: finds))
            for (place, find) in finds { note(find, at: place) }
            guard let first = finds.first(where: { !$0.find.locked.isEmpty }) else {
                return visit(stop + 1)
            }
            // The next fetch begins with another shard, and within this one with another partition.
            // Only the first with records has had its turn: a later batch may not have fitted.
            exchange.session.putLast(sources.map(\.place), after: first.place)
            finish()
        }
    }

    private func wait() {
        isLooking = false
        guard !mustEnd, broker.eventLoop.now < deadline else { return finish() }
        let bound = NIOLoopBound(self, eventLoop: broker.eventLoop)
        timer = broker.eventLoop.scheduleTask(deadline: deadline) { bound.value.hurry() }
        broker.metrics.fetchesWaiting.add(1)
        if isWoken { broker.shard.shares.wake(id) }
    }

    private func stopWaiting() {
        guard let timer else { return }
        timer.cancel()
        self.timer = nil
        broker.metrics.fetchesWaiting.add(-1)
    }

    private func finish() {
        guard broker.shard.shares.fetches.removeValue(forKey: id.number) != nil else { return }
        stopWaiting()
        connection.parkedFetch = nil
        let (id, name) = (id, wish.group)
        for (_, sources) in stops {
            guard let first = sources.first else { continue }
            broker.tell(first.group) { broker in
                for source in sources {
                    broker.shard.shares.leaders[source.group]?.forget(id, of: name)
                }
            }
        }
        exchange.end()
    }
}

/// One look of a fetch into the partitions of one shard.
///
/// They are asked one after the other, each for what is still wanted; all commits go on at once.
///
/// - Thread: that shard's event loop.
private final class ShareVisit {
    typealias Find = (place: SharePlace, find: ShareFind)

    private let shard: Shard
    private let memory: ClientMemory
    /// By how much the first batch is larger than what the connection has reserved.
    private var extraBytes = 0
    /// The same for the batch that is being read from disk, as far as that is known before.
    private var readingBytes = 0
    private let fetch: ShareFetchID
    private var sources: ArraySlice<ShareSource>
    /// What is still wanted.
    private var wish: ShareWish
    private var hasRecords = false
    /// As in `PendingFetch`: how many batches were read and did not fit.
    private var wastedReads = 0
    /// In the order of the partitions that were asked.
    private var finds: [Find] = []
    /// Partitions whose answers are missing, and one for the look itself.
    private var missing = 1
    private let answer: ([Find]) -> Void

    init(
        _ broker: Broker,
        _ sources: [ShareSource],
        for wish: ShareWish,
        of fetch: ShareFetchID,
        answer: @escaping ([Find]) -> Void
    ) {
        (self.shard, self.sources, self.wish) = (broker.shard, sources[...], wish)
        self.memory = broker.memory
        (self.fetch, self.answer) = (fetch, answer)
    }

    /// Asks partitions until one has to read from its disk, or nothing more is wanted.
    func goOn() {
        while wish.recordsMax > 0, wish.bytesMax > 0, let source = sources.popFirst() {
            guard let leader = shard.table.partition(of: source.group)?.leadShares() else {
                finds.append((source.place, ShareFind(error: .notLeaderOrFollower)))
                continue
            }
            let index = finds.count
            finds.append((source.place, ShareFind()))
            missing += 1
            var (isDecided, hasReturned) = (false, false)
            leader.acquire(for: wish, isFirst: !hasRecords) { [self] find in
                count(find, of: leader)
                isDecided = true
                if hasReturned { goOn() }
            } completion: { [self] find in
                finds[index].find = find
                end()
            }
            hasReturned = true
            guard isDecided else { return countRead(of: leader) }
        }
        end()
    }

    /// Counts a read that has begun: its first batch is whole, however little is wanted.
    private func countRead(of leader: ShareLeader) {
        readingBytes = max(0, (leader.partition?.coldBatchBytes ?? 0) - wish.bytesMax)
        memory.change(by: readingBytes)
    }

    private func count(_ find: ShareFind, of leader: ShareLeader) {
        memory.change(by: -readingBytes)
        readingBytes = 0
        wish.recordsMax -= find.locked.offsetCount
        if find.isTooLarge { wastedReads += 1 }
        if find.isAlone || wastedReads >= PendingFetch.wastedReadsMax { wish.recordsMax = 0 }
        wish.bytesMax -= find.records.readableBytes
        if wish.bytesMax < 0, extraBytes == 0 {
            extraBytes = -wish.bytesMax
            memory.change(by: extraBytes)
        }
        if !find.locked.isEmpty { hasRecords = true }
        if find.error == .none, !hasRecords { leader.notify(fetch, of: wish.group) }
    }

    private func end() {
        missing -= 1
        guard missing == 0 else { return }
        // The records stay counted: the connection's shard may be late in taking them.
        let told = finds.filter { $0.find.error != .none || !$0.find.locked.isEmpty }
        memory.change(by: Self.bytes(of: told) - extraBytes)
        answer(told)
    }

    /// The memory that is counted for the answer of a visit, and that its receiver gives back.
    static func bytes(of finds: [Find]) -> Int {
        finds.reduce(0) { $0 + $1.find.records.readableBytes }
    }
}
