import Disk
import Model
import Raft
import Synchronization

extension LogWriter {
    /// Turns a change into writes, at its turn.
    func admit(_ item: inout WriteItem) {
        switch item.change {
        case .writes: break
        case .create(let store, let join):
            let group = store.state.identity.group
            let isNew = registry.withLock { registry in
                guard registry[group] == nil, dying[group] == nil else { return false }
                registry[group] = store
                return true
            }
            guard isNew else { return refuse(&item, .groupExists(group)) }
            newGroupLooks = newGroupLooks ?? 0
            var records: [WALRecord] = [.created(store.state.identity)]
            // A replica that joins knows no members until the leader's entries name them.
            if join { records.append(.configuration(ConfState(), at: 0)) }
            item.change = .writes([GroupWrite(group: group, controls: records)])
        case .delete(let group):
            guard let store = registry.withLock({ $0.removeValue(forKey: group) }) else {
                return refuse(&item, .unknownGroup(group))
            }
            dying[group] = store
            let tombstone = WALRecord.tombstone(store.state.identity.topicID)
            item.change = .writes([GroupWrite(group: group, controls: [tombstone])])
        case .snapshotSaved(let store, let mark, let snapshot):
            let group = store.state.identity.group
            // The group may be deleted by now, and even created again.
            guard self.store(of: group) === store else {
                return refuse(&item, .unknownGroup(group))
            }
            admit(mark, snapshot, of: store, &item)
        case .truncatePrefix(let store, let place, let beginning):
            guard self.store(of: store.state.identity.group) === store else {
                return refuse(&item, .unknownGroup(store.state.identity.group))
            }
            admitTruncation(of: store, to: place, beginning, &item)
        case .forgetPrefix(let store, let place):
            let group = store.state.identity.group
            guard self.store(of: group) === store else {
                return refuse(&item, .unknownGroup(group))
            }
            // If the log begins later by now, this frame or one before it says so; and it does not
            // begin there if something else has come first.
            let isDue = store.framedSnapshot <= place.index && store.state.start == place
            let record = WALRecord.prefixTruncated(place, hasBase: framedBase(of: store) != nil)
            let controls = isDue ? [record] : []
            item.change = .writes([GroupWrite(group: group, controls: controls)])
        case .close:
            closing = item.completion
            // Tried once more, since a checkpoint makes the next start quicker.
            _ = retrySegments()
            shortage = []
            item = WriteItem(change: .writes([]), completion: { _ in })
        }
    }

    /// Where a group's base ends after the frame that is being built; nil if it has none then.
    private func framedBase(of store: GroupStore) -> LogPoint? {
        var state = store.state
        for part in framed where part.store === store {
            for record in part.records { state.apply(record) }
        }
        return state.hasBase ? state.start : nil
    }

    private func refuse(_ item: inout WriteItem, _ error: RaftLogError) {
        let completion = item.completion
        item = WriteItem(change: .writes([]), completion: { _ in completion(.failure(error)) })
    }

    /// A snapshot's file is durable: says so, and lets whole segments before it go.
    private func admit(
        _ mark: SnapshotMark,
        _ snapshot: Snapshot,
        of store: GroupStore,
        _ item: inout WriteItem
    ) {
        // A newer one may have come meanwhile, perhaps in this very frame.
        guard mark.point.index > store.framedSnapshot else {
            item.change = .writes([])
            return
        }
        var records: [WALRecord] = [.snapshot(mark)]
        let place = withSegments { store.placeToCut(after: mark.point.index) }
        if place.index > store.state.start.index { records.append(.prefixTruncated(place)) }
        let completion = item.completion
        item.change = .writes([GroupWrite(group: store.state.identity.group, controls: records)])
        item.completion = { result in
            if case .success = result { store.beginning.publish(snapshot, start: place) }
            completion(result)
        }
    }

    /// The state at a place is durable: lets everything before it go.
    private func admitTruncation(
        of store: GroupStore,
        to place: LogPoint,
        _ beginning: CleanedBeginning,
        _ item: inout WriteItem
    ) {
        // A leader's snapshot may have replaced the log meanwhile, perhaps in this very frame.
        let newest = max(store.framedSnapshot, store.state.start.index)
        // At the same place it may only lose what was left before it.
        let isNew = place.index > newest || place == framedBase(of: store)
        guard isNew, place.index >= newest, beginning.former.map({ $0.index == newest }) ?? true
        else {
            item.change = .writes([])
            return
        }
        let base = beginning.base
        if let base { store.bases.next = base }
        let record = WALRecord.prefixTruncated(place, hasBase: base != nil)
        let write = GroupWrite(group: store.state.identity.group, controls: [record])
        let completion = item.completion
        item.change = .writes([write])
        item.completion = { result in
            if case .success = result { store.beginning.publish(start: place, base) }
            completion(result)
        }
    }

    /// Removes the files that lie before a place, where a log has begun for two durable frames.
    ///
    /// - Parameter leftBehind: the first entries of segments there that the store no longer has.
    func remove(before place: LogPoint, of store: GroupStore, leftBehind: [LogIndex] = []) {
        let (files, cache, directory) = (files, cache, store.directory)
        let reused = segments.reused
        let identity = store.state.identity
        let states = StatePointFiles(directory: directory, identity: identity, files: files)
        // Another replica may have been put in its place meanwhile, with the same directory.
        let isThere = { @Sendable in self.store(of: identity.group) === store }
        let (forgotten, bases) = withSegments {
            let forgotten = store.takeForgotten(before: place)
            for segment in forgotten { segments.forget(segment) }
            segments.forget(leftBehind, in: directory)
            return (forgotten.map(\.first) + leftBehind, store.bases.takeForgotten())
        }
        var steps = forgotten.map { first in
            BackgroundStep { () throws(DiskError) in
                for ending in SegmentPath.endings where isThere() {
                    let path = SegmentPath.of(directory, first, ending)
                    // No read has it in view, so none opens it again after this.
                    cache.forget(path)
                    if ending == "log" {
                        let name = SegmentPath.of("", first, ending).dropFirst()
                        if try reused.keep(String(name), in: directory) { continue }
                    }
                    guard try Self.clear(path, files) else {
                        // Even this may need room.
                        return self.step { writer in
                            writer.withSegments { store.keepForNow(first) }
                        }
                    }
                }
            }
        }
        steps.append(
            BackgroundStep { () throws(DiskError) in
                if isThere() { try states.remove(before: place.index) }
            }
        )
        let removal = steps[...]
        afterReads(of: identity.group) { self.backgroundSteps(removal) }
        remove(bases, of: store)
    }

    /// Lets a log begin with another base of the same beginning, and removes the old one.
    ///
    /// Until the new one has its name, and that is durable, the old one counts.
    /// - Thread: the housekeeper's; blocks.
    /// - Parameters:
    ///   - made: a whole and durable one that lies in a place of its own.
    ///   - completion: called on the writer's thread; false if the log begins elsewhere by now.
    func replace(
        _ old: LogBase,
        by made: LogBase,
        of store: GroupStore,
        completion: @escaping @Sendable (Bool) -> Void
    ) throws(DiskError) {
        let directory = old.successor(in: store.directory)
        // There may be one whose name found no room to become durable.
        try Recovery.removeTree(directory, files)
        try files.rename(made.directory, to: directory)
        try files.syncDirectory(store.directory)
        let new = LogBase(made, movedTo: directory)
        executor.run { [self] in
            let isReplaced = withSegments { store.replaced(old, by: new) }
            // Readers that begin from now on look at the one that counts.
            remove([isReplaced ? old : new], of: store)
            completion(isReplaced)
        }
    }

    /// Removes bases that a log no longer begins with, file by file.
    func remove(_ bases: [LogBase], of store: GroupStore) {
        let (files, cache, group) = (files, cache, store.identity.group)
        for base in bases {
            backgroundStep(afterReadsOf: group) { () throws(DiskError) in
                let directory = base.directory
                // Another replica may have been put in its place meanwhile, with the same
                // directory.
                guard self.store(of: group) === store,
                    (try? files.kind(of: directory)) == .directory
                else { return }
                cache.forget(directory)
                var names: [String] = []
                do throws(DiskError) { names = try files.list(directory) } catch {
                    // The group may be deleted at this moment, and its directory renamed.
                    guard error.isMissing else { throw error }
                }
                let paths = names.map { "\(directory)/\($0)" } + [directory]
                let steps = paths.map { path in
                    BackgroundStep { () throws(DiskError) in
                        guard self.store(of: group) === store else { return }
                        // What finds no room for that is removed at the next start.
                        _ = try Self.clear(path, files)
                    }
                }
                self.backgroundSteps(steps[...])
            }
        }
    }

    /// Writes a leader's snapshot, so that its record never names a file that is not there.
    ///
    /// - Returns: false if there is no room for it.
    func save(_ install: SnapshotInstall, of store: GroupStore) throws(DiskError) -> Bool {
        do throws(DiskError) { try writeFile(of: install, store) } catch {
            try holdBack(.log, after: error)
            snapshotBytesWanted = install.snapshot.data.count
            return false
        }
        (snapshotBytesWanted, bytesGivenInVain) = (nil, 0)
        return true
    }

    private func writeFile(of install: SnapshotInstall, _ store: GroupStore) throws(DiskError) {
        let cluster = try withSegments { () throws(DiskError) in
            try store.makeDirectory(segments)
            return segments.cluster
        }
        try files.syncDirectory("\(root)/partitions")
        let bytes = SnapshotFile.encoded(
            install.snapshot,
            at: install.mark.point,
            store.state.identity,
            cluster
        )
        try SnapshotFile.write(
            bytes,
            index: install.mark.point.index,
            in: store.directory,
            files
        )
    }

    /// The tombstone is durable: takes the directory out of the way and empties it later; for
    /// whoever holds the segments.
    func removeDeleted(_ store: GroupStore) throws(DiskError) {
        let identity = store.state.identity
        dying[identity.group] = nil
        formerGroups.insert(identity.group)
        waiting.remove(store)
        store.dropPending()
        segments.forget(directory: store.directory)
        store.closeFiles()
        guard store.hasDirectory else { return }
        tombstones.append(identity)
        let grave = "\(root)/partitions/deleted-\(identity.group)-\(nextFrame)"
        let (files, root, cache) = (files, root, cache)
        let opened = "\(store.directory)/"
        do throws(DiskError) { try files.rename(store.directory, to: grave) } catch {
            // Somebody may have removed it by hand.
            guard error.isOutOfRoom || error.isMissing else { throw error }
            // Even a name may need room; the files themselves make some.
            try Recovery.removeTree(store.directory, files)
        }
        backgroundStep(afterReadsOf: identity.group) { () throws(DiskError) in
            try self.clear(grave: grave) { () throws(DiskError) in
                // None of them was opened since the reads before this have ended.
                cache.forget(opened)
                try files.syncDirectory("\(root)/partitions")
                self.step { writer throws(DiskError) in
                    writer.tombstones.removeAll { $0.group == identity.group }
                    // There is more room now.
                    try writer.tryAgain()
                }
            }
        }
    }

    /// Removes the directory of a deleted group file by file, with reads in between.
    ///
    /// - Thread: the housekeeper's.
    /// - Parameter body: called when it is gone, unless not even that found room.
    func clear(
        grave: String,
        then body: @escaping @Sendable () throws(DiskError) -> Void
    ) throws(DiskError) {
        let (files, tell) = (files, options.onForbiddenRemoval)
        let names = try files.kind(of: grave) == .directory ? files.list(grave) : []
        var steps = names.map { name in
            BackgroundStep { () throws(DiskError) in
                _ = try Self.clear(deleted: "\(grave)/\(name)", files) { _ in }
            }
        }
        steps.append(
            BackgroundStep { () throws(DiskError) in
                if try Self.clear(deleted: grave, files, ifForbidden: tell) { try body() }
            }
        )
        backgroundSteps(steps[...])
    }

    /// Removes what a deleted group has left; false if not even that found room.
    ///
    /// What this user may not remove stays: it may be a copy that an operator has saved there.
    /// So does a file whose name is not UTF-8, which no path of ours can lead to.
    /// Nothing reads it, so that is no reason to end the process.
    private static func clear(
        deleted path: String,
        _ files: any FileStore,
        ifForbidden tell: (String) -> Void
    ) throws(DiskError) -> Bool {
        do throws(DiskError) { return try clear(path, files) } catch {
            guard error.isForbidden || error.isNotEmpty else { throw error }
            tell(path)
            return true
        }
    }

    /// Removes a file or a directory of files, unless it is gone; false if not even that found
    /// room: then the next start does it.
    static func clear(
        _ path: String,
        _ files: any FileStore
    ) throws(DiskError) -> Bool {
        do throws(DiskError) {
            if try files.kind(of: path) == .file { try files.remove(path) }
            try Recovery.removeTree(path, files)
            return true
        } catch {
            // The directory of a group that is deleted is renamed at any time.
            if error.isMissing { return true }
            guard error.isOutOfRoom else { throw error }
            return false
        }
    }
}
