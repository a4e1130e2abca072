import KafkaProtocol
import Model
import NIOCore
import Telemetry

/// Names a fetch on a shard that another shard has asked for.
struct GuestFetch: Hashable, Sendable {
    /// The shard that asks.
    let shard: Int
    /// Different for each of its questions.
    let number: UInt64
}

/// A fetch from partitions of which other shards host some.
///
/// Each shard looks for what it has. If that is less than its part of what is wanted, it waits like
/// for a client of its own, so that nothing is missed between a look and the wait. The first answer
/// ends the waits of the others. If together they still have too little, each is asked again for
/// more than it had.
///
/// All are asked at once, so the limit of bytes is divided before anything is found. Shards that
/// had more than they could give to the connection's last fetch get most of it.
///
/// - Thread: the event loop of the client's connection.
/// - Invariant: the request is answered once. Only a read from disk can delay that beyond its
///   deadline.
final class SpreadFetch: WaitingFetch {
    /// What one shard is asked for.
    private struct Part {
        let shard: Int
        /// The places of its partitions among all.
        var places: [Int] = []
        /// With less than this it waits.
        var bytesMin = 0
        /// The most that it may give, apart from its first batch.
        var bytesMax = 0
        var name = GuestFetch(shard: 0, number: 0)
        var isAnswered = false
        /// What it has found.
        var bytes = 0
    }

    private let broker: Broker
    private let request: KafkaRequest
    private let session: FetchSession?
    private var items: [FetchItem]
    private var limits: FetchLimits
    private var parts: [Part] = []
    /// The most that all shards together may give.
    private var bytesMax = 0
    private var missing = 0
    /// The bytes found so far; they count as the client's memory until they are answered or
    /// dropped.
    private var heldBytes = 0
    /// What all have found when they were asked before.
    private var bytesBefore = 0
    private var isOver = false
    /// Whether it is to answer with what it has.
    private var isHurried = false

    init(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ session: FetchSession?,
        _ items: [FetchItem],
        _ limits: FetchLimits
    ) {
        self.broker = broker
        self.request = request
        self.session = session
        self.items = items
        self.limits = limits
        for (place, item) in items.enumerated() {
            // A partition that no shard hosts goes to this one, which answers with an error.
            let shard =
                item.groupElsewhere.map { broker.others.map.shard(of: $0) } ?? broker.others.number
            var part = parts.firstIndex { $0.shard == shard } ?? parts.count
            if part == parts.count {
                // This shard comes last: it may answer at once, so the others are asked first.
                if shard != broker.others.number { part = 0 }
                parts.insert(Part(shard: shard), at: part)
            }
            parts[part].places.append(place)
        }
        for part in parts.indices { parts[part].bytesMin = share(of: limits.bytesMin) }
    }

    /// A part's share of a number of bytes: when all parts together have that many, at least one
    /// has its share.
    private func share(of bytes: Int) -> Int { (bytes + parts.count - 1) / parts.count }

    /// Asks all shards.
    func begin() {
        request.connection.parkedFetch = self
        broker.metrics.fetchesWaiting.add(1)
        limits.heldMax = broker.memory.heldMax(of: request.connection)
        ask()
    }

    /// Gives each part its limit; together they stay within that of the fetch.
    private func divideLimit() {
        bytesMax = min(limits.bytesMax, request.connection.answerBytesMax)
        let busy = request.connection.busyShards
        let busyCount = parts.count { busy.contains($0.shard) }
        let even = bytesMax / parts.count
        // The others keep a little: records may have come to them meanwhile.
        let small = busyCount == 0 ? even : even / 4
        let large = (bytesMax - small * (parts.count - busyCount)) / max(1, busyCount)
        for part in parts.indices {
            parts[part].bytesMax = max(1, busy.contains(parts[part].shard) ? large : small)
        }
    }

    /// Whether a partition has records for the client beyond those that it is about to get.
    private func hasMore(_ item: FetchItem) -> Bool {
        let end = limits.readsCommitted ? item.lastStableOffset : item.highWatermark
        return !item.hasNews && (item.endOffset ?? item.offset).rawValue < end
    }

    private func ask() {
        divideLimit()
        missing = parts.count
        for part in parts.indices { parts[part].isAnswered = false }
        for part in parts.indices {
            broker.nextGuest += 1
            let name = GuestFetch(shard: broker.others.number, number: broker.nextGuest)
            parts[part].name = name
            let wanted = parts[part].places.map { items[$0] }
            var limits = limits
            (limits.bytesMin, limits.bytesMax) = (parts[part].bytesMin, parts[part].bytesMax)
            broker.ask(parts[part].shard) { [limits] broker, answer in
                broker.fetch(wanted, limits, for: name, answer)
            } then: { found in
                self.take(found, part)
            }
        }
    }

    private func take(_ found: [FetchItem], _ part: Int) {
        let bytes = found.reduce(0) { $0 + $1.bytes }
        heldBytes += bytes
        guard !isOver else { return release() }
        parts[part].isAnswered = true
        parts[part].bytes = bytes
        for (place, item) in zip(parts[part].places, found) { items[place] = item }
        missing -= 1
        guard missing > 0 else { return finish() }
        guard missing == parts.count - 1 else { return }
        tellWaiting { $0.hurry() }
    }

    /// Tells something to the fetches on other shards that have not answered.
    private func tellWaiting(_ message: @escaping @Sendable (PendingFetch) -> Void) {
        for part in parts where !part.isAnswered {
            let name = part.name
            let work = { @Sendable (broker: Broker) in
                if let fetch = broker.guests[name] { message(fetch) }
            }
            if part.shard == broker.others.number {
                work(broker)
            } else {
                broker.others.send(.work(work), to: part.shard)
            }
        }
    }

    /// Answers with what all have found, or asks again if that is too little.
    private func finish() {
        let bytes = parts.reduce(0) { $0 + $1.bytes }
        let mustAnswer =
            isHurried || bytes >= min(limits.bytesMin, bytesMax) || .now() >= limits.deadline
            || parts.contains { $0.bytes >= $0.bytesMax }
            || items.contains { $0.hasNews || $0.records != nil }
            // The rest does not fit, or something else than records has ended the wait: a shard
            // that does not wait would be asked again and again.
            || bytes <= bytesBefore
        guard !mustAnswer else { return answer() }
        bytesBefore = bytes
        for part in parts.indices {
            parts[part].bytesMin = parts[part].bytes + share(of: limits.bytesMin - bytes)
        }
        for place in items.indices { items[place].clear() }
        release()
        ask()
    }

    /// Gives back the memory of what was found.
    private func release() {
        broker.memory.change(by: -heldBytes)
        heldBytes = 0
    }

    private func answer() {
        end()
        let bytes = keepWhatFits()
        request.connection.busyShards.removeAll(keepingCapacity: true)
        for part in parts where part.places.contains(where: { hasMore(items[$0]) }) {
            request.connection.busyShards.append(part.shard)
        }
        broker.metrics.fetched(bytes: bytes)
        FetchResponseWriter.answer(request, items, session, broker)
    }

    /// Drops what is beyond the limit: each shard gives one whole batch at least.
    private func keepWhatFits() -> Int {
        var bytes = 0
        for place in items.indices {
            let found = items[place].bytes
            if bytes > 0, bytes + found > bytesMax { items[place].clear() }
            bytes += items[place].bytes
        }
        return bytes
    }

    private func end() {
        isOver = true
        release()
        request.connection.parkedFetch = nil
        broker.metrics.fetchesWaiting.add(-1)
    }

    func hurry() {
        guard !isOver else { return }
        isHurried = true
        tellWaiting { $0.hurry() }
    }

    func giveUp() {
        guard !isOver else { return }
        end()
        tellWaiting { $0.giveUp() }
        request.answerNothing()
    }
}

extension Broker {
    /// Fetches from partitions of this shard for a spread fetch, wherever its client is.
    func fetch(
        _ wanted: [FetchItem],
        _ limits: FetchLimits,
        for name: GuestFetch,
        _ answer: @escaping ([FetchItem]) -> Void
    ) {
        let partitions: [Partition?] = wanted.map { item in
            guard !item.isDenied else { return nil }
            return item.groupElsewhere.map { shard.table.partition(of: $0) }
                ?? shard.table.partition(item.topic, item.partitionID)
        }
        let asker = PendingFetch.Asker.shard { [unowned self] found in
            guests[name] = nil
            answer(found)
        }
        let fetch = PendingFetch(self, wanted, partitions, limits, for: asker)
        guests[name] = fetch
        fetch.look(mayPark: limits.deadline > .now())
    }
}
