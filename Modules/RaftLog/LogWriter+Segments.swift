import Disk
import Model
import Raft
import Synchronization

/// What is durable on its way to segments, and how far these lag behind.
struct SegmentBacklog: Sendable {
    /// Entries of whole frames, in order, that the segments' side has not taken over yet.
    var parts: [LogWriter.FramedPart] = []
    /// How many bytes these take in frames.
    var partBytes = 0
    /// How many bytes wait in the groups' stores.
    var waitingBytes = 0
    /// How many groups these belong to.
    var waitingGroupCount = 0
    /// How many files of segments wait for a sync.
    var dirtyFileCount = 0
    /// Whether a turn of the segments' thread is queued or under way.
    var hasTurn = false
    /// Whether everything is to be written that waits now, and not only what is too much.
    var isAllWanted = false
    /// Whether the writer waits until there is less.
    var isWriterWaiting = false
    /// Whether entries found no room on the disk; they are not tried again before somebody says so.
    var hasNoRoom = false
    /// Whether they are being tried again.
    var isTried = false
    /// How many groups waited when everything was wanted last.
    var groupCount = 0
    /// How many times in a row that was put off since, because these were many.
    private var passes = 0

    /// After so many bytes of one group others have their turn.
    static let pieceBytesMax = 4 << 20

    /// So many bytes for each group that waits are enough for large writes.
    private static let groupBytesMin = 2 << 20

    /// If so many groups wait, everything is written less often: each of them costs two writes,
    /// however little it has.
    private static let groupCountMax = 64
    /// So many times in a row that can be put off.
    private static let passesMax = 3

    var bytes: Int { partBytes + waitingBytes }

    /// From so many bytes on segments are written; at most `limit`.
    ///
    /// The sooner that is, the more of them are still in the processor's caches.
    func flushBytes(atMost limit: Int) -> Int {
        min(limit, max(1, waitingGroupCount) * Self.groupBytesMin)
    }

    /// Whether everything is to be written now; to be asked about once a second.
    mutating func isAllDue() -> Bool {
        passes = groupCount < Self.groupCountMax || passes == Self.passesMax ? 0 : passes + 1
        return passes == 0
    }

    /// Whether a turn must be queued, which counts as queued then.
    ///
    /// - Parameter limit: so many bytes never wait for company.
    mutating func beginsTurn(from limit: Int) -> Bool {
        let bytesMin = flushBytes(atMost: limit)
        guard !hasTurn, !hasNoRoom, bytes > 0, isAllWanted || bytes >= bytesMin else {
            return false
        }
        hasTurn = true
        return true
    }
}

/// The groups that wait to be written to segments, the one that has waited longest first.
struct WaitingGroups {
    /// Those before `head` are gone.
    private var stores: [GroupStore] = []
    private var head = 0

    var count: Int { stores.count - head }
    var isEmpty: Bool { count == 0 }

    mutating func append(_ store: GroupStore) { stores.append(store) }

    /// Puts a group back to where ``popFirst()`` took it from.
    mutating func putBack(_ store: GroupStore) {
        if head == 0 { return stores.insert(store, at: 0) }
        head -= 1
        stores[head] = store
    }

    mutating func popFirst() -> GroupStore? {
        guard head < stores.count else { return nil }
        defer {
            head += 1
            // Half of them at once, so that it costs little for each.
            if 2 * head >= stores.count { compact() }
        }
        return stores[head]
    }

    mutating func remove(_ store: GroupStore) {
        compact()
        stores.removeAll { $0 === store }
    }

    private mutating func compact() {
        stores.removeFirst(head)
        head = 0
    }
}

// Segments are written on a thread of their own, so that no frame waits for them. Whatever else
// changes them may run on any thread, but holds them meanwhile.
extension LogWriter {
    /// Does something with the segments, which nobody else touches meanwhile.
    ///
    /// Every entry that is durable by now waits in its group's store then. The caller waits no
    /// longer than for a piece of one group to be written. It must not be called by somebody who
    /// holds the segments already, nor may `body` call completions.
    func withSegments<Value, Failure: Error>(
        _ body: () throws(Failure) -> Value
    ) throws(Failure) -> Value {
        var value: Value?
        try segmentsHeld.withLock { _ throws(Failure) in
            takeOver()
            defer { tellBacklog() }
            value = try body()
        }
        guard let value else { preconditionFailure("a body that returns has a value") }
        return value
    }

    /// Runs a step on the segments' thread, while it holds the segments; a failure is everybody's.
    ///
    /// - Parameter body: returns what is to be called when the segments are free again.
    func segmentStep(
        _ body: @escaping @Sendable (LogWriter) throws(DiskError) -> (@Sendable () -> Void)?
    ) {
        segmentExecutor.run {
            do throws(DiskError) {
                let next = try self.withSegments { () throws(DiskError) in
                    // Something may have failed, or the directory be closed, while this waited.
                    try self.hasFailed ? nil : body(self)
                }
                next?()
            } catch { self.failInBackground(error) }
        }
    }

    // MARK: The writer's thread

    /// Lets a frame's entries go to their segments, on the segments' thread.
    func handOver(_ parts: [FramedPart]) {
        let begins = segmentBacklog.withLock { backlog in
            for part in parts where !part.entries.isEmpty {
                backlog.parts.append(part)
                backlog.partBytes += part.bytes
            }
            return backlog.beginsTurn(from: options.segmentFlushBytes)
        }
        if begins { takeSegmentTurn() }
    }

    /// Lets the entries that were handed over wait in their groups, unless segments are being
    /// written: then that thread does it.
    ///
    /// It is cheaper here, since the entries are still in the processor's caches.
    func takeOverIfFree() {
        // What waits for room may be very much, and readers share it: it would be copied.
        guard !hasNoRoomForSegments else { return }
        _ = segmentsHeld.withLockIfAvailable { _ in
            takeOver()
            tellBacklog()
        }
    }

    /// Has everything written to segments that waits now, unless it waits for room.
    func flushSegments() {
        let begins = segmentBacklog.withLock { backlog in
            if backlog.bytes > 0 { backlog.isAllWanted = true }
            return backlog.beginsTurn(from: 0)
        }
        if begins { takeSegmentTurn() }
    }

    /// Tries again what found no room in segments, and has the rest written if that is due; whether
    /// there was anything without room.
    func retrySegments() -> Bool {
        let (wasShort, isDue) = segmentBacklog.withLock { backlog in
            let wasShort = backlog.hasNoRoom
            // They may still be tried since the last time.
            backlog.isTried = backlog.bytes > 0 && (wasShort || backlog.isTried)
            backlog.hasNoRoom = false
            return (wasShort, backlog.isAllDue() || backlog.isTried)
        }
        if isDue { flushSegments() }
        return wasShort
    }

    /// Whether so much waits for its segments that the writer has to wait, too; then it is woken.
    ///
    /// What waits for room is limited by the write-ahead log alone, also while it is tried again:
    /// it may be far more, and no write is to wait for all of that.
    func mustWaitForSegments() -> Bool {
        segmentBacklog.withLock { backlog in
            let isTooMuch = backlog.bytes >= options.segmentBacklogBytesMax
            backlog.isWriterWaiting = isTooMuch && !backlog.hasNoRoom && !backlog.isTried
            return backlog.isWriterWaiting
        }
    }

    /// Whether entries wait for room in their segments; any thread.
    var hasNoRoomForSegments: Bool { segmentBacklog.withLock { $0.hasNoRoom } }

    // MARK: Whoever holds the segments

    /// Takes over what has become durable.
    private func takeOver() {
        let parts = segmentBacklog.withLock { backlog in
            let parts = backlog.parts
            backlog.parts = []
            backlog.waitingBytes += backlog.partBytes
            backlog.partBytes = 0
            return parts
        }
        for part in parts { take(part) }
    }

    /// Lets a group's entries wait for their segment.
    func take(_ part: FramedPart) {
        guard !part.entries.isEmpty else { return }
        let store = part.store
        let before = store.pendingBytes
        store.take(part.entries, before: part.before)
        waitingBytes += store.pendingBytes - before
        if !store.isWaiting { waiting.append(store) }
        store.isWaiting = true
    }

    /// Says how much waits now, and wakes whoever is concerned.
    private func tellBacklog() {
        if waiting.isEmpty { waitingBytes = 0 }
        let (begins, wakes) = segmentBacklog.withLock { backlog in
            backlog.waitingBytes = waitingBytes
            backlog.waitingGroupCount = waiting.count
            backlog.dirtyFileCount = segments.dirtyFileCount
            let isEnough = backlog.bytes <= options.segmentBacklogBytesMax / 2
            let wakes = backlog.isWriterWaiting && (isEnough || backlog.hasNoRoom)
            if wakes { backlog.isWriterWaiting = false }
            return (backlog.beginsTurn(from: options.segmentFlushBytes), wakes)
        }
        if begins { takeSegmentTurn() }
        if wakes { step { $0.resume() } }
    }

    /// Writes what waits of one group into its segments, if there may be room for it.
    func flush(_ store: GroupStore) throws(DiskError) {
        guard store.isWaiting, !hasNoRoomForSegments else { return }
        _ = try flush(store, bytesMax: .max)
    }

    /// Writes what waits of one group, or a piece of it; false if there is no room for it.
    private func flush(_ store: GroupStore, bytesMax: Int) throws(DiskError) -> Bool {
        let before = store.pendingBytes
        defer { waitingBytes += store.pendingBytes - before }
        do throws(DiskError) {
            try store.flush(segments, bytesMax: bytesMax)
            return true
        } catch {
            guard error.isOutOfRoom else { throw error }
            segmentBacklog.withLock { $0.hasNoRoom = true }
            return false
        }
    }

    /// Writes the group, or a piece of it, that has waited longest; false if none waits or there is
    /// no room for it.
    func flushNext(bytesMax: Int) throws(DiskError) -> Bool {
        guard let store = waiting.popFirst() else {
            roundLeft = 0
            return false
        }
        let hasRoom = try flush(store, bytesMax: bytesMax)
        if hasRoom, store.pendingBytes > 0 {
            waiting.putBack(store)
            return true
        }
        roundLeft = max(0, roundLeft - 1)
        // Others may find room.
        if !hasRoom { waiting.append(store) }
        store.isWaiting = !hasRoom
        return hasRoom
    }

    // MARK: The segments' thread

    /// Writes one group, and goes on until there is little enough.
    ///
    /// In between others have their turn, and small entries have time to become one large write.
    private func takeSegmentTurn() {
        segmentStep { writer throws(DiskError) in
            let isAllWanted = writer.segmentBacklog.withLock { backlog in
                defer { backlog.isAllWanted = false }
                return backlog.isAllWanted
            }
            if isAllWanted {
                let count = writer.waiting.count
                writer.roundLeft = count
                writer.segmentBacklog.withLock { $0.groupCount = count }
            }
            _ = try writer.flushNext(bytesMax: SegmentBacklog.pieceBytesMax)
            guard writer.needsSegmentTurn() else { return nil }
            return { writer.takeSegmentTurn() }
        }
    }

    private func needsSegmentTurn() -> Bool {
        segmentBacklog.withLock { backlog in
            let bytes = backlog.partBytes + (waiting.isEmpty ? 0 : waitingBytes)
            let isTooMuch = bytes > backlog.flushBytes(atMost: options.segmentFlushBytes) / 2
            backlog.hasTurn =
                roundLeft > 0 || (!backlog.hasNoRoom && (backlog.isAllWanted || isTooMuch))
            let isEnough =
                roundLeft == 0 && !backlog.isAllWanted
                && bytes <= options.segmentBacklogBytesMax / 2
            if !backlog.hasTurn || isEnough { backlog.isTried = false }
            return backlog.hasTurn
        }
    }

    /// Writes what waits of one group into its segments, ahead of the others; then calls `body`,
    /// whatever came of it.
    ///
    /// - Parameter bytes: how much is left of what waited at the beginning; nil at the beginning.
    func flush(
        _ store: GroupStore,
        _ bytes: Int? = nil,
        then body: @escaping @Sendable () -> Void
    ) {
        segmentExecutor.run {
            var left = 0
            do throws(DiskError) {
                left = try self.withSegments { () throws(DiskError) -> Int in
                    guard !self.hasFailed, store.isWaiting, !self.hasNoRoomForSegments else {
                        // What waits for room is read from memory, as it is at this moment.
                        if store.isWaiting { store.viewWritten(isStuck: true) }
                        return 0
                    }
                    let bytes = bytes ?? store.pendingBytes
                    let piece = SegmentBacklog.pieceBytesMax
                    return try self.flush(store, bytesMax: piece) ? bytes - piece : 0
                }
            } catch { self.failInBackground(error) }
            // Others have the segments in between.
            if left > 0 { self.flush(store, left, then: body) } else { body() }
        }
    }
}
