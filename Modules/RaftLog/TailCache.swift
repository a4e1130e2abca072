import Telemetry

/// Bounds what the groups of one event loop keep of their newest payloads in memory.
///
/// - Thread: the event loop of the groups only, like ``GroupLog`` itself. Groups on another loop
///   have a cache of their own.
/// - Invariant: payloads above a group's applied index are never dropped, unless the group has to
///   read the next one from disk anyway; of the others, those of the group that appended least
///   recently go first, or that was asked for room least recently and had to keep what it has.
///   That order is kept only roughly.
final class TailCache: @unchecked Sendable {
    // `@unchecked Sendable`: the directory carries it between threads, but only `GroupLog`s touch
    // it, and all that get the same cache belong to one event loop.
    private(set) var bytesMax: Int
    /// What all event loops divide among them; nil if there is no other one.
    private let shares: TailShares?
    /// How many bytes were dropped for lack of room since the last look at `shares`.
    private var droppedBytes = 0
    /// See ``RaftLogOptions/unreadTailBytesMax``.
    let unreadBytesMax: Int
    private let metric: GaugeMetric
    private var gauge: GaugePart
    private(set) var bytes = 0
    /// How many bytes have ever come in.
    private var addedBytes = 0
    /// The groups that may have payloads to lose, in a ring: the one that appended least recently
    /// follows this link.
    let sentinel = TailLink()

    init(bytesMax: Int, unreadBytesMax: Int, gauge: GaugeMetric, shares: TailShares? = nil) {
        self.bytesMax = bytesMax
        self.shares = shares
        self.unreadBytesMax = unreadBytesMax
        metric = gauge
        // Caches of several loops are counted together, with each append.
        self.gauge = GaugePart(gauge, step: 64 << 10)
        sentinel.next = sentinel
        sentinel.previous = sentinel
    }

    deinit {
        // The ring of links holds itself alive.
        var link = sentinel.next
        while let current = link, current !== sentinel {
            link = current.next
            current.next = nil
            current.previous = nil
        }
        sentinel.next = nil
        sentinel.previous = nil
        gauge.set(0)
    }

    /// A group kept `count` more bytes: it is the last one to lose any.
    func add(_ count: Int, _ link: TailLink) {
        bytes += count
        gauge.set(bytes)
        addedBytes &+= count
        // To move a link touches two other groups. One that was moved lately is far enough back.
        guard link.next == nil || addedBytes &- link.movedAt > bytesMax / 8 else { return }
        putLast(link)
    }

    private func putLast(_ link: TailLink) {
        link.unlink()
        link.movedAt = addedBytes
        link.previous = sentinel.previous
        link.next = sentinel
        sentinel.previous?.next = link
        sentinel.previous = link
    }

    func remove(_ count: Int) {
        bytes -= count
        gauge.set(bytes)
    }

    /// Lets a group go that has `count` bytes here; gives it a cache that is its own.
    func separate(_ count: Int, _ link: TailLink) -> TailCache {
        remove(count)
        link.unlink()
        let own = TailCache(bytesMax: bytesMax, unreadBytesMax: unreadBytesMax, gauge: metric)
        own.add(count, link)
        return own
    }

    /// Takes the share that this cache's event loop has now, and drops what is beyond it.
    func takeShare(of loop: Int) {
        guard let shares else { return }
        bytesMax = shares.share(of: loop, dropped: droppedBytes)
        evict()
        // What is dropped only to make room for others must not bring that room back.
        droppedBytes = 0
    }

    /// Whether the payloads exceed the budget by more than a quarter, and by more than 1 MiB.
    ///
    /// It tries to drop some first. That looks at a few groups only, so with many groups the answer
    /// can be yes although more could be dropped.
    func isOverfull() -> Bool {
        let limit = bytesMax + max(bytesMax / 4, 1 << 20)
        guard bytes > limit else { return false }
        evict()
        return bytes > limit
    }

    /// So many groups are looked at for an entry.
    static let looksMax = 8

    /// Drops payloads until the budget holds, or enough groups were looked at.
    ///
    /// It is called for each entry that is applied. Thousands of groups may have nothing to lose:
    /// quiet ones, and followers that wait to hear what is committed.
    func evict() {
        for _ in 0..<Self.looksMax {
            guard bytes > bytesMax, let oldest = sentinel.next, oldest !== sentinel else { return }
            guard let owner = oldest.owner else {
                oldest.unlink()
                continue
            }
            // A little more than is needed, so that the next entries find room without a look.
            let before = bytes
            owner.dropPayloads(atLeast: bytes - bytesMax + bytesMax / 1024)
            droppedBytes &+= before - bytes
            if owner.tail.heldBytes == 0 {
                // Its next append brings it back.
                oldest.unlink()
            } else if bytes > bytesMax {
                // It needs what is left, and is asked again after all others.
                putLast(oldest)
            }
        }
    }
}

/// A group's place in the order of eviction.
final class TailLink {
    /// Not `weak`, which would make every use of the log slower; a log leaves the ring at its end.
    unowned var owner: GroupLog?
    /// What the cache had taken in when this was last moved to the end; bytes.
    var movedAt = 0
    var next: TailLink?
    var previous: TailLink?

    func unlink() {
        previous?.next = next
        next?.previous = previous
        next = nil
        previous = nil
    }
}
