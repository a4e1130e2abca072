import Model

// MARK: Entries

extension RaftNode {
    /// Sends every member what it lacks, or at least the commit index.
    mutating func broadcastAppend() {
        for place in tracker.peers.indices where tracker.peers[place].id != id {
            _ = maybeSendAppend(place, evenIfEmpty: true)
        }
    }

    /// Sends every member the entries that it lacks, and the new commit index if it cannot wait.
    mutating func broadcastCommit() {
        for place in tracker.peers.indices where tracker.peers[place].id != id {
            _ = maybeSendAppend(place, evenIfEmpty: mustHearCommit(place))
        }
    }

    /// Whether the commit index is sent to a member without waiting for entries or a heartbeat.
    ///
    /// A change of members takes effect when it is applied, and a member that it removes hears
    /// nothing more afterwards. With the first commit of a term all entries before it count.
    func mustHearCommit(_ place: Int) -> Bool {
        if config.sendsCommitAtOnce { return true }
        let awaited = max(firstOwnIndex, pendingConfIndex)
        return tracker.peers[place].sentCommit < awaited && awaited <= log.committed
    }

    /// Sends a member its next entries, or a snapshot if the log does not reach back so far.
    ///
    /// Returns whether something was sent.
    mutating func maybeSendAppend(_ place: Int, evenIfEmpty: Bool) -> Bool {
        if tracker.peers[place].isPaused { return false }
        let next = tracker.peers[place].next
        if !evenIfEmpty, next > log.lastIndex { return false }
        let previous: LogIndex = next - 1
        guard let previousTerm = try? log.term(at: previous) else {
            return maybeSendSnapshot(place)
        }
        var entries = EntryList()
        // With a full window an empty append still finds out whether the others got lost.
        if tracker.peers[place].state != .replicate || !tracker.peers[place].inflights.isFull {
            let bytesMax = min(config.maxBytesPerMessage, tracker.peers[place].inflights.window)
            do {
                entries = try log.entries(from: next, bytesMax: bytesMax)
            } catch .temporarilyUnavailable {
                tracker.peers[place].isWaitingForEntries = true
                return false
            } catch {
                return evenIfEmpty ? maybeSendSnapshot(place) : false
            }
        }
        if entries.isEmpty, !evenIfEmpty { return false }
        let count = entries.count
        let bytes = entries.payloadBytes
        send(
            Message(
                type: .append,
                to: tracker.peers[place].id,
                logTerm: previousTerm,
                index: previous,
                entries: entries,
                commit: log.committed
            )
        )
        tracker.peers[place].sentEntries(count, bytes: bytes)
        tracker.peers[place].sentCommit = log.committed
        tracker.peers[place].wasSentAppend = true
        return true
    }

    private mutating func maybeSendSnapshot(_ place: Int) -> Bool {
        let peer = tracker.peers[place].id
        guard tracker.peers[place].isRecentlyActive else {
            sink.debug(
                "ignore sending snapshot to \(peer.hexadecimal) since it is not recently active"
            )
            return false
        }
        guard let snapshot = try? log.snapshot(), !snapshot.isEmpty else {
            sink.debug(
                "\(id.hexadecimal) failed to send snapshot to \(peer.hexadecimal) because "
                    + "snapshot is temporarily unavailable"
            )
            return false
        }
        let metadata = snapshot.metadata
        sink.debug(
            "\(id.hexadecimal) [firstindex: \(log.firstIndex), commit: \(log.committed)] sent "
                + "snapshot[index: \(metadata.index), term: \(metadata.term)] to "
                + "\(peer.hexadecimal) [\(tracker.peers[place])]"
        )
        tracker.peers[place].becomeSnapshot(metadata.index)
        sink.debug(
            "\(id.hexadecimal) paused sending replication messages to \(peer.hexadecimal) "
                + "[\(tracker.peers[place])]"
        )
        send(Message(type: .snapshot, to: peer, snapshot: snapshot))
        return true
    }

    /// Goes on where entries were missing that storage has read from disk meanwhile.
    public mutating func entriesFetched() {
        log.entriesFetched()
        guard role == .leader else { return }
        for place in tracker.peers.indices where tracker.peers[place].isWaitingForEntries {
            tracker.peers[place].isWaitingForEntries = false
            while maybeSendAppend(place, evenIfEmpty: false) {}
        }
    }

    /// Limits the unanswered bytes of each other member further than the configuration does.
    ///
    /// So a host can divide one budget among many groups. A message always carries one entry.
    /// - Parameter window: gets a member and its unanswered bytes, and gives its limit, at least 1.
    public mutating func limitWindows(_ window: (NodeID, _ bytes: Int) -> Int) {
        for place in tracker.peers.indices where tracker.peers[place].id != id {
            let limit = window(tracker.peers[place].id, tracker.peers[place].inflights.bytes)
            precondition(limit >= 1, "with a window of \(limit) bytes nothing could be sent")
            tracker.peers[place].inflights.window = limit
        }
    }

    /// Commits what a quorum has, if it is of this term.
    mutating func maybeCommit() -> Bool {
        let isNews = log.maybeCommit(tracker.committed, term: term)
        trace(.commit)
        return isNews
    }
}

// MARK: Heartbeats

extension RaftNode {
    /// Tells every member that the leader lives, and of the reads that wait.
    ///
    /// - Parameter isForAll: whether also those that can do without.
    mutating func broadcastHeartbeat(isForAll: Bool = true) {
        let position = reads.position
        for place in tracker.peers.indices where tracker.peers[place].id != id {
            let isLeftOut = tracker.peers[place]
                .leavesOutBeat(log.lastIndex, patience: config.heartbeatPatience)
            if isLeftOut, !isForAll { continue }
            // Beyond its match a member's log may differ: nothing there is committed for it.
            let commit = min(tracker.peers[place].match, log.committed)
            send(
                Message(
                    type: .heartbeat,
                    to: tracker.peers[place].id,
                    commit: commit,
                    context: position
                )
            )
            tracker.peers[place].sentCommit = commit
        }
    }
}
