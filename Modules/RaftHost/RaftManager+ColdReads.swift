public import Model
public import NIOCore
import Raft
public import RaftLog
import Telemetry

/// Entries that are no longer in memory: read at once for the state machine, and within a budget
/// for replicas that lag.
extension RaftManager {
    /// Reads what a group's core has asked for in vain.
    func fetchColdEntries(of replica: Replica) {
        while let (from, to, bytes) = replica.log.takeWantedRange() {
            let read = ColdRead(replica: replica, from: from, to: to, bytes: bytes)
            if replica.isForOthers(from) {
                catchUps.add(read)
                if catchUps.hasBalance, !catchUps.isBlocked {
                    readForCatchUps()
                } else {
                    // It may need no balance, or have another lane than those that wait.
                    var place = catchUps.count - 1
                    _ = readNext(from: &place)
                    // Without a balance it waits for that, and not for a tick.
                    if !catchUps.hasBalance { catchUps.isBlocked = false }
                }
            } else {
                self.read(read, bytesMax: bytes) { _ in }
            }
        }
    }

    /// Lets a tick's bytes come in and reads what may be read now.
    func tickCatchUps() {
        if options.sparesProducers {
            pace = shard.common.tickPace(of: shard, commitTimes, isFilling: catchUps.wasUsed)
        }
        commitTimes = CommitTimes()
        catchUps.refill(pace.share)
        if catchUps.isTurnOfBases { answerBaseQuestions() }
        // Only here all are looked at: there may be thousands, and some need no balance.
        var place = 0
        while readNext(from: &place) {}
        catchUps.isBlocked = catchUps.hasBalance
        answerBaseQuestions()
    }

    /// Reads those that have waited longest, while the balance lasts.
    private func readForCatchUps() {
        var place = 0
        while catchUps.hasBalance, readNext(from: &place) {}
        // If budget is left and a read still waits, its lane is full.
        catchUps.isBlocked = catchUps.hasBalance
    }

    /// Starts the first read from a place on that may go; false if there is none.
    private func readNext(from place: inout Int) -> Bool {
        let hasBalance = catchUps.hasBalance
        let (read, dropped) = catchUps.next(from: &place) { judge($0, hasBalance) }
        for read in dropped {
            read.replica.log.finishRead(from: read.from, [])
            // The log may have refused another read while this one held its place.
            if !read.replica.isStopped { read.replica.retriesReads = true }
        }
        guard let read else { return false }
        // What it really takes is known when it returns. One that goes without a balance is free:
        // all other replicas would wait until the debt for a whole log is paid.
        if hasBalance { catchUps.spend(read.bytes) }
        self.read(read, bytesMax: bytesMax(of: read)) { [self] bytes in
            if hasBalance { catchUps.spend(bytes - read.bytes) }
            metrics.catchUpBytes.add(bytes)
            if catchUps.count > 0, !catchUps.isBlocked { readForCatchUps() }
        }
        return true
    }

    private func judge(_ read: ColdRead, _ hasBalance: Bool) -> CatchUpQueue.Verdict {
        let replica = read.replica
        let nodes = replica.isStopped || replica.isSuspect ? [] : replica.waiting(for: read.from)
        guard replica.isForOthers(read.from), !nodes.isEmpty else { return .drop }
        if nodes.allSatisfy({ replica.wasSentInVain(read.from, to: $0) }) { return .wait }
        guard nodes.contains(where: { sender?.takesCatchUp(to: $0.owner) ?? false }) else {
            return .wait
        }
        return hasBalance || replica.needsThoseBehind ? .go : .wait
    }

    /// How many bytes a read for replicas that lag may take now; it always takes one entry.
    ///
    /// Both ends keep what is read until the replica's disk has it, and all groups may lag at once.
    private func bytesMax(of read: ColdRead) -> Int {
        let replica = read.replica
        // After an election, a short probe could delay the first commit by a round trip.
        if replica.needsThoseBehind { return read.bytes }
        var most = 0
        for node in replica.waiting(for: read.from) {
            // No window counts a probe, and one entry is enough to find where the logs match. But a
            // full replica might take that one, and then be sent a whole window in vain.
            let isProbed = replica.core.progress(of: node)?.state == .probe
            if isProbed, hasRoom(on: node, for: replica) { continue }
            // The window may have shrunk while the read waited.
            most = max(most, peerWindows.share(at: node.owner, among: catchUps.count + 1))
        }
        return min(read.bytes, most)
    }

    /// Reads entries; `done` learns how many bytes they have, on the event loop.
    private func read(_ read: ColdRead, bytesMax: Int, done: @escaping (_ bytes: Int) -> Void) {
        let bound = NIOLoopBound((self, read, done), eventLoop: eventLoop)
        let loop = eventLoop
        read.replica.directory.readEntries(
            read.replica.id,
            from: read.from,
            to: read.to,
            maxBytes: bytesMax
        ) { result in
            loop.execute {
                let (manager, read, done) = bound.value
                manager.takeWithRemains(result, of: read)
                let entries = (try? result.get()) ?? []
                done(entries.reduce(0) { $0 + $1.payload.count })
            }
        }
    }

    /// Ends a read, but first reads what is left of an entry that is about to be passed over.
    ///
    /// The log counts the read as running until then, so it is not asked for a second time.
    private func takeWithRemains(_ result: Result<[Entry], RaftLogError>, of read: ColdRead) {
        let replica = read.replica
        guard !replica.isStopped, case .failure(.entryDamaged(let damage)) = result,
            damage.index == damage.last, replica.waitsInVain(for: damage, at: read.from)
        else { return take(result, of: read, remains: nil) }
        let bound = NIOLoopBound((self, read), eventLoop: eventLoop)
        let loop = eventLoop
        replica.directory.readRemains(replica.id, at: damage.index) { found in
            loop.execute {
                let (manager, read) = bound.value
                switch found {
                case .success(let remains): manager.take(result, of: read, remains: remains)
                case .failure(let error): manager.take(.failure(error), of: read, remains: nil)
                }
            }
        }
    }

    private func take(
        _ result: Result<[Entry], RaftLogError>,
        of read: ColdRead,
        remains: EntryRemains?
    ) {
        let replica = read.replica
        guard !replica.isStopped, !replica.isSuspect else { return }
        switch result {
        case .success(let entries): replica.log.finishRead(from: read.from, entries)
        case .failure(let error):
            replica.log.finishRead(from: read.from, [])
            replica.watchFailedRead(error, from: read.from, to: read.to, bytes: read.bytes)
            replica.readFailed(error)
            guard case .entryDamaged(let damage) = error,
                replica.passes(damage, at: read.from, remains: remains)
            else {
                // Later it is asked for again: at once would be without end.
                replica.retriesReads = true
                return
            }
        }
        replica.node.entriesFetched()
        markDirty(replica)
    }
}

// Reads from disk for a state machine's clients, such as fetches; they have no budget here.
extension Replica {
    /// Reads whole batches from disk, from the one that holds `from` on and all before `below`.
    ///
    /// - Parameters:
    ///   - bytesMax: not exceeded, except by the first batch, which is always whole.
    ///   - look: makes of them what is wanted, on the reader's thread.
    ///   - completion: called on the event loop.
    public func readBatches<Value: Sendable>(
        from: Offset,
        below: Offset,
        bytesMax: Int,
        _ look: @escaping @Sendable (ByteBuffer) -> Value,
        completion: @escaping (Result<Value, RaftLogError>) -> Void
    ) {
        let bound = NIOLoopBound(completion, eventLoop: manager.eventLoop)
        let loop = manager.eventLoop
        // Clients may read from a follower, too.
        log.hasReaders = true
        directory.readBatches(id, from: from, below: below, maxBytes: bytesMax) { result in
            let found = result.map(look)
            loop.execute { bound.value(found) }
        }
    }

    /// Reads stretches of applied notes from disk, as ``LogDirectory`` does.
    ///
    /// - Parameters:
    ///   - look: makes of them what is wanted, on the reader's thread.
    ///   - completion: called on the event loop.
    public func readParts<Value: Sendable>(
        _ parts: [PayloadPart],
        isWhole: @escaping @Sendable ([UInt8]) -> Bool,
        _ look: @escaping @Sendable ([Result<[UInt8], RaftLogError>]) -> Value,
        completion: @escaping (Value) -> Void
    ) {
        let bound = NIOLoopBound(completion, eventLoop: manager.eventLoop)
        let loop = manager.eventLoop
        directory.readParts(id, parts, isWhole: isWhole) { results in
            let found = look(results)
            loop.execute { bound.value(found) }
        }
    }

    /// Finds the first batch from `from` on whose largest timestamp is not before a time, and gives
    /// its offset; nil if there is none before `below`.
    ///
    /// - Parameter completion: called on the event loop.
    public func findBatch(
        at timestamp: Int64,
        from: Offset,
        below: Offset,
        completion: @escaping (Result<Offset?, RaftLogError>) -> Void
    ) {
        let bound = NIOLoopBound(completion, eventLoop: manager.eventLoop)
        let loop = manager.eventLoop
        directory.offset(at: timestamp, from: from, below: below, of: id) { result in
            let found = result.map { found in found.flatMap { $0.offset < below ? $0.offset : nil }
            }
            loop.execute { bound.value(found) }
        }
    }
}
