import ActivityLog
import Metadata
import Model
import NIOCore
import RaftLog
import RecordBatch

/// What a fetch has got in one partition.
struct ShareFind: Sendable {
    var error = KafkaError.none
    var message: String?
    /// Whole batches, which may have other records than those that were locked.
    var records = ByteBuffer()
    /// The offsets that were locked for the member.
    ///
    /// The locks last until the leader is told to hand them over or to take them back.
    var locked: [ShareRun] = []
    /// The uptime when the locks were committed: a new leader may count their time from then on.
    var since: Int64 = 0
    /// The Raft group whose leader has given them; nil if its term is over.
    var group: RaftGroupID?
    /// As in `ShareStep`: the fetch asks no further partition.
    var isAlone = false
    /// Whether a batch was read in vain, since the answer has no room for it.
    var isTooLarge = false
}

// How records get to members.
extension ShareLeader {
    /// Locks records for a member.
    ///
    /// - Parameters:
    ///   - isFirst: whether the answer has no records yet, so that a batch of any size fits.
    ///   - decided: called first, perhaps before this returns, with what the member is to get.
    ///   - completion: called with what it may hear: the same, once that is committed.
    func acquire(
        for wish: ShareWish,
        isFirst: Bool,
        decided: @escaping (ShareFind) -> Void,
        completion: @escaping (ShareFind) -> Void
    ) {
        let (group, rules) = (wish.group, rules(of: wish.group))
        let end = { (find: ShareFind) in
            decided(find)
            completion(find)
        }
        guard let partition else { return end(ShareFind(error: .notLeaderOrFollower)) }
        search.doubted?.remove(group)
        guard !reading.contains(group) else { return end(ShareFind()) }
        guard let deliveries = table.groups[group] else {
            return begin(group, rules, in: partition) { [self] refusal in
                if let refusal { return end(refusal) }
                acquire(for: wish, isFirst: isFirst, decided: decided, completion: completion)
            }
        }
        let prefersNew = preferringNew.remove(group) != nil
        let next = deliveries.next(below: logEnd(rules), prefersNew: prefersNew, rules, service.now)
        guard let next else { return end(ShareFind()) }
        reading.insert(group)
        let gone = partition.abortedGone
        partition.readForShares(
            from: next.offset,
            count: min(next.count, wish.recordsMax),
            below: logEnd(rules),
            bytesMax: wish.bytesMax
        ) { [self] result in
            reading.remove(group)
            switch result {
            case .success where rules.readsCommitted && partition.abortedGone != gone:
                end(ShareFind())
            case .success(let bytes) where bytes.readableBytes > wish.bytesMax && !isFirst:
                end(ShareFind(isTooLarge: true))
            case .success(let bytes) where bytes.readableBytes > 0:
                let batches = bytes.recordBatches
                choose(in: batches, from: next.offset, for: wish, rules) { [self] step in
                    let read = (bytes: bytes, batches: batches)
                    lock(step, in: read, for: wish, isFirst: isFirst, rules, decided, completion)
                }
            case .success: end(ShareFind(error: .kafkaStorageError))
            // Retention was faster, and has moved the group on.
            case .failure(.offsetOutOfRange) where table.groups[group]?.start != deliveries.start:
                end(ShareFind())
            case .failure(let error):
                end(ShareFind(error: error == .offsetOutOfRange ? .kafkaStorageError : error))
            }
            offer(to: group)
        }
    }

    /// Decides what a member gets of some batches; the completion has to take the step at once.
    private func choose(
        in batches: [(header: RecordBatchHeader, bytes: ByteBuffer)],
        from offset: Int64,
        for wish: ShareWish,
        _ rules: ShareRules,
        completion: @escaping (ShareStep?) -> Void
    ) {
        let headers = batches.map(\.header)
        let offsets = describe(headers, rules)
        let lockEnd = service.makeUnheardEnd()
        func decide(_ parts: [ShareBatch]) -> ShareStep? {
            let (deliveries, now) = (table.groups[wish.group], service.now)
            return deliveries?.acquire(parts, from: offset, for: wish, until: lockEnd, rules, now)
        }
        if !wish.isExact, let step = decide(offsets), !step.mayLockOnlyGaps(in: headers) {
            return completion(step)
        }
        var room = ShareBatch.openedBytesMax
        let parts = zip(offsets, batches).map { $0.withoutGaps($1.header, $1.bytes, room: &room) }
        let step = decide(Array(parts.joined()))
        // An exact limit can be so small that a large batch would be opened for each record.
        guard !wish.isExact, step?.mayLockOnlyGaps(in: headers) == true,
            let run = step?.changes.first(where: { $0.lock != nil }),
            let index = offsets.firstIndex(where: { $0.last >= run.first }),
            parts[index] == [offsets[index]]
        else { return completion(step) }
        reading.insert(wish.group)
        openElsewhere(offsets[index], batches[index], from: offset) { [self] opened in
            reading.remove(wish.group)
            completion(decide(Array(parts[..<index].joined()) + opened))
            offer(to: wish.group)
        }
    }

    private func lock(
        _ step: ShareStep?,
        in read: (bytes: ByteBuffer, batches: [(header: RecordBatchHeader, bytes: ByteBuffer)]),
        for wish: ShareWish,
        isFirst: Bool,
        _ rules: ShareRules,
        _ decided: (ShareFind) -> Void,
        _ completion: @escaping (ShareFind) -> Void
    ) {
        guard let step, !step.changes.isEmpty, isFirst || !step.isAlone else {
            decided(ShareFind())
            return completion(ShareFind())
        }
        // With fewer tries there are no parts: new records that fail would pile up, and have their
        // last try together with a bad one.
        if step.isAlone, rules.deliveriesMax > 3 { preferringNew.insert(wish.group) }
        var find = ShareFind(locked: step.changes.filter { $0.lock != nil }, isAlone: step.isAlone)
        var rest = find.locked[...]
        var given: [ByteBuffer] = []
        for batch in read.batches {
            rest = rest.drop { $0.last < batch.header.baseOffset.rawValue }
            guard let run = rest.first, run.first <= batch.header.lastOffset.rawValue else {
                continue
            }
            given.append(batch.bytes)
        }
        // Only a part is copied: it would keep the whole buffer alive, and count far less.
        if given.reduce(0, { $0 + $1.readableBytes }) == read.bytes.readableBytes {
            find.records = read.bytes
        } else {
            for bytes in given { find.records.writeImmutableBuffer(bytes) }
        }
        // The answer of a step that fails at once has to come after the decision.
        var (isDecided, early) = (false, ShareFind?.none)
        let found = find
        let isTaken = take(step, of: wish.group) { [self] error in
            let find = committed(found, of: wish.group, error)
            if isDecided { completion(find) } else { early = find }
        }
        decided(isTaken ? find : early ?? ShareFind())
        isDecided = true
        if let early { completion(early) }
    }

    /// What is left of locks of which their member has not heard yet.
    private func stillUnheard(_ locked: [ShareRun], of group: String) -> [ShareRun] {
        guard let deliveries = table.groups[group] else { return [] }
        return locked.flatMap { given in
            deliveries.runs(from: given.first, through: given.last).filter { $0.lock == given.lock }
        }
    }

    /// What a member may hear once the note of its locks has come to an end.
    private func committed(_ find: ShareFind, of group: String, _ error: KafkaError) -> ShareFind {
        guard error == .none else {
            // The log may take nothing now: the locks end by themselves.
            handOver(find.locked, of: group)
            return ShareFind(error: error)
        }
        var find = find
        (find.locked, find.since) = (stillUnheard(find.locked, of: group), service.now.uptime)
        find.group = partition?.identity.group
        guard !find.locked.isEmpty else { return ShareFind() }
        partition?.traffic.bytesOut &+= Int64(find.records.readableBytes)
        return find
    }

    /// Lets locks begin now, when the member hears of them: its answer may have taken long.
    func handOver(_ locked: [ShareRun], of group: String) {
        let now = service.now
        let begun: [ShareRun] = stillUnheard(locked, of: group).compactMap { run in
            guard var lock = run.lock else { return nil }
            lock.end = now.uptime + Int64(lock.milliseconds)
            return run.with(.locked(lock))
        }
        table.groups[group]?.apply(begun)
        restsUntil[group] = nil
    }

    /// Frees records of which their member will never hear, without counting a try.
    func takeBack(_ locked: [ShareRun], of group: String) {
        var step = ShareStep()
        for run in stillUnheard(locked, of: group) { step.takeBack(run) }
        guard !step.changes.isEmpty else { return }
        // If the log takes nothing, the locks end by themselves.
        if !take(step, of: group, completion: { _ in }) { handOver(locked, of: group) }
        offer(to: group)
    }

    /// The offsets of batches, and which of them members do not get.
    private func describe(_ headers: [RecordBatchHeader], _ rules: ShareRules) -> [ShareBatch] {
        var aborted: [Int64: [AbortedTransaction]] = [:]
        if rules.readsCommitted, let partition, let first = headers.first, let last = headers.last {
            let all = partition.abortedTransactions(from: first.baseOffset, to: last.lastOffset + 1)
            aborted = Dictionary(grouping: all, by: \.producerID)
        }
        return headers.map { header in
            let isAborted = aborted[header.producerID]?.contains {
                ($0.firstOffset...$0.lastOffset).contains(header.baseOffset)
            }
            return ShareBatch(
                first: header.baseOffset.rawValue,
                last: header.lastOffset.rawValue,
                isSkipped: header.attributes.contains(.control) || header.recordCount == 0
                    || (header.attributes.contains(.transactional) && isAborted == true)
            )
        }
    }
}

// MARK: Where a group begins

extension ShareLeader {
    /// Lets a group begin here, unless it has; a fetch finds out later why that has failed.
    func begin(_ group: String) {
        guard let partition, table.groups[group] == nil, !reading.contains(group), hasRoomForGroup
        else { return }
        begin(group, rules(of: group), in: partition) { [self] _ in offer(to: group) }
    }

    /// Lets a group begin; the completion gets nil if it has a place now.
    ///
    /// Its settings say where, unless this partition was added to a topic that it had already.
    /// Producers may hear of such a partition before the group does (KAFKA-20742).
    /// If the partition has ever lost entries or its state, the group's place may have been there:
    /// then nothing is skipped.
    private func begin(
        _ group: String,
        _ rules: ShareRules,
        in partition: Partition,
        completion: @escaping (ShareFind?) -> Void
    ) {
        let end = firstEnds.removeValue(forKey: group) ?? logEnd(rules)
        // Only this sign of a loss is saved in each state, and so outlasts restarts and moves.
        guard partition.producers.lostIndex == 0 else {
            if rules.reset != .earliest { service.tellOfEarlyBeginning(of: group, in: partition) }
            return begin(group, at: .earliest, logEnd: end, completion: completion)
        }
        let maySkip = rules.reset != .earliest && partition.logStartOffset.rawValue < end
        guard maySkip, partition.id > 0, hasRoomForGroup, let ask = service.askWhetherAdded else {
            return begin(group, at: rules.reset, logEnd: end, completion: completion)
        }
        // The fetch goes on to other partitions: the coordinator may be away.
        defer { completion(ShareFind()) }
        guard reading.count < ShareTable.groupsMax else { return }
        reading.insert(group)
        ask(partition.identity.group, group) { [self] wasAdded in
            reading.remove(group)
            guard let wasAdded else {
                // The next fetch asks again.
                if firstEnds.count < ShareTable.groupsMax { firstEnds[group] = end }
                return
            }
            begin(group, at: wasAdded ? .earliest : rules.reset, logEnd: end) { [self] _ in
                offer(to: group)
            }
        }
    }

    private func begin(
        _ group: String,
        at reset: ShareOffsetReset,
        logEnd: Int64,
        completion: @escaping (ShareFind?) -> Void
    ) {
        guard let partition else { return completion(ShareFind(error: .notLeaderOrFollower)) }
        let begin = { [self] (offset: Int64) in
            guard table.groups[group] == nil else { return completion(nil) }
            guard hasRoomForGroup else {
                // The member gets nothing this time, and fetches again.
                if makeRoom() { return completion(ShareFind()) }
                service.tellOfTooManyGroups(group, in: partition)
                return completion(
                    ShareFind(error: .unknownServerError, message: Self.tooManyGroups)
                )
            }
            // Nobody has to wait for its commit: whatever a member gets stands behind it.
            var error = KafkaError.none
            let isWritten = write(.begin(offset), of: group) { error = $0 }
            completion(isWritten ? nil : ShareFind(error: error))
        }
        switch reset {
        case .latest: begin(logEnd)
        case .earliest: begin(partition.logStartOffset.rawValue)
        case .byDuration(let milliseconds):
            reading.insert(group)
            // What the group skips now it never gets, so one wrong clock must not decide that.
            let now = service.shard?.cautiousTime(for: service.now.unix) ?? service.now.unix
            let time = max(0, now - milliseconds)
            findInTurn(time) { [self] finding in
                reading.remove(group)
                switch finding {
                case .found(let offset, _, _): begin(offset < 0 ? logEnd : offset)
                // The member gets nothing this time, and fetches again.
                case .failed(.requestTimedOut): completion(ShareFind())
                case .failed(let error): completion(ShareFind(error: error))
                }
            }
        }
    }

    /// Searches by time, in turns with clients: many searches at once would hold up all reads.
    private func findInTurn(
        _ time: Int64,
        _ answer: @escaping (ListOffsetsHandler.Finding) -> Void
    ) {
        guard let shard = service.shard else { return answer(.failed(.notLeaderOrFollower)) }
        shard.searches.run(for: "share groups") { [self] done in
            let end = { (finding: ListOffsetsHandler.Finding) in
                answer(finding)
                done()
            }
            guard let partition else { return end(.failed(.notLeaderOrFollower)) }
            ListOffsetsHandler.findByTime(time, partition, end)
        } refused: {
            answer(.failed(.requestTimedOut))
        }
    }

    /// What a client is told if there is no room for its group.
    static let tooManyGroups =
        "\(ShareTable.groupsMax) share groups read this partition already: delete one of them"
}
