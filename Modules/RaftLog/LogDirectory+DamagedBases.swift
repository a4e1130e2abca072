import Disk
public import Model
import NIOCore
import Synchronization

/// What is damaged before a log's first entry is mended as a whole, and so is an entry that all
/// others have cleaned away: a copy takes its place.
extension LogDirectory {
    /// How much of what is sound is taken over at once; bytes.
    private static let sliceBytes = 512 << 10

    /// Begins to copy what is left of the records before a group's first entry, because it is
    /// damaged here.
    ///
    /// - Parameters:
    ///   - places: entries of which the log is to begin behind one, since others have cleaned away
    ///     what is damaged there; nil if it is to begin where it does.
    ///   - completion: as for ``copyBase(of:before:completion:)``; nil only if the log here is
    ///     being cleaned or copied already. Fails with `outOfRange` if there is no base, or if the
    ///     log can begin behind none of `places`, and at once if there is no room for another base.
    public func copyDamagedBase(
        of group: RaftGroupID,
        behind places: ClosedRange<LogIndex>? = nil,
        completion: @escaping @Sendable (Result<BaseCopy?, RaftLogError>) -> Void
    ) {
        guard let store = writer.store(of: group) else {
            return completion(.failure(.unknownGroup(group)))
        }
        guard store.bases.beginChange() else { return completion(.success(nil)) }
        writer.background.run { [self] in
            let reader = segments(store)
            let (start, base) = (reader.view.start, reader.view.base)
            do throws(RaftLogError) {
                var point = base == nil ? nil : start
                if let places { point = try beginning(behind: places, store, reader) }
                guard let point else { throw .outOfRange }
                let ending = places == nil ? LogBase.copyEnding : LogBase.ending
                let first = base?.firstOffset ?? start.nextOffset
                begin(point, from: first, store, ending) { result in
                    // Only now is what earlier attempts have left out of the way.
                    guard case .success = result, !self.hasRoom(for: base, store) else {
                        return completion(result)
                    }
                    completion(.failure(.disk(.outOfRoom(store.directory))))
                }
            } catch {
                store.bases.endChange()
                completion(.failure(error))
            }
        }
    }

    /// Whether another base of the same size can be written beside one.
    private func hasRoom(for base: LogBase?, _ store: GroupStore) -> Bool {
        guard let base, let room = try? writer.files.room(of: store.directory) else { return true }
        let kept = Double(room.bytesTotal) * writer.options.cleanedPercentFreeMin / 100
        return Double(room.bytesFree) >= kept + Double(base.bytes)
    }

    /// The first place behind some entries where the log can begin; nil if there is none.
    private func beginning(
        behind places: ClosedRange<LogIndex>,
        _ store: GroupStore,
        _ reader: SegmentReader
    ) throws(RaftLogError) -> LogPoint? {
        let states = statePoints(store)
        for index in try states.indexes().reversed()
        where places.contains(index) && index > reader.view.start.index {
            if let point = try beginning(at: index, states, reader) { return point }
        }
        return nil
    }

    /// Takes over from a damaged base what can still be read, up to what cannot.
    ///
    /// Only for a copy that ``BaseCopy/mayKeepSound``. What is damaged is added next, and then this
    /// is called again.
    ///
    /// - Parameter completion: called on the housekeeper's thread: the offsets that cannot be
    ///   read, nil if the copy is whole and durable.
    public func addSound(
        to copy: BaseCopy,
        completion: @escaping @Sendable (Result<Range<Offset>?, RaftLogError>) -> Void
    ) {
        writer.background.run { [self] in
            // Otherwise a file would stay open until somebody reads again, though it is removed.
            defer { copy.store.sequentialReads.readAhead() }
            do throws(RaftLogError) {
                guard !writer.hasFailed else { throw .halted }
                // The log may begin elsewhere by now.
                guard copy.mayKeepSound else { throw .compacted }
                let sound: [UInt8]
                do throws(RaftLogError) {
                    let bytes = try segments(copy.store).batchesFromBase(
                        from: copy.next,
                        below: copy.end,
                        maxBytes: Self.sliceBytes
                    )
                    sound = Array(bytes.readableBytesView)
                } catch {
                    guard case .baseDamaged(let part) = error, part.nextOffset > copy.next else {
                        throw error
                    }
                    return completion(.success(copy.next..<min(part.nextOffset, copy.end)))
                }
                // None at all would mean that nothing is left up to the end.
                guard !sound.isEmpty else { throw .outOfRange }
                guard try copy.take(sound, learntEnd: copy.end, below: copy.end) != nil else {
                    return completion(.success(nil))
                }
                // Other reads come in between.
                addSound(to: copy, completion: completion)
            } catch {
                writer.failIfBroken(error)
                completion(.failure(error))
            }
        }
    }

    /// Has the log begin with a copy: in the place of the damaged base that it was made for, or
    /// behind damaged entries.
    ///
    /// - Parameter completion: called on the housekeeper's or the writer's thread; fails with
    ///   `compacted` if the log begins elsewhere by now.
    public func replaceBase(
        by copy: BaseCopy,
        completion: @escaping @Sendable (Result<Void, RaftLogError>) -> Void
    ) {
        let (writer, store) = (writer, copy.store)
        let finish = { @Sendable (isTaken: Bool) in
            // No cleaning may begin before this.
            withExtendedLifetime(copy) {
                completion(isTaken ? .success(()) : .failure(.compacted))
            }
        }
        writer.background.run { [self] in
            let view = store.view.withLock { $0 }
            do throws(RaftLogError) {
                guard !writer.hasFailed else { throw .halted }
                guard let made = copy.base, view.start.index <= copy.index else { throw .compacted }
                if view.start.index < copy.index {
                    return try begin(with: made, of: copy, from: view.start, completion: finish)
                }
                guard let old = view.base else { throw .compacted }
                try reading { () throws(DiskError) in
                    try writer.replace(old, by: made, of: store, completion: finish)
                }
            } catch {
                writer.failIfBroken(error)
                completion(.failure(error))
            }
        }
    }

    /// Lets a log begin later than it did.
    private func begin(
        with base: LogBase,
        of copy: BaseCopy,
        from start: LogPoint,
        completion: @escaping @Sendable (Bool) -> Void
    ) throws(RaftLogError) {
        let (writer, store) = (writer, copy.store)
        guard try keepState(at: copy.index, statePoints(store)) else { throw .compacted }
        writer.begin(store, from: start, at: copy.point, with: base) { result in
            let hasBegun = store.view.withLock { $0.base === base }
            if case .success = result, !hasBegun { writer.remove([base], of: store) }
            completion(hasBegun)
        }
    }
}

extension BaseCopy {
    /// Whether what can still be read of the damaged base may stand beside other replicas' records.
    ///
    /// Only if all keys were learnt on both sides, up to the copy's end. Then no record is left
    /// there that a later one has replaced, and no deletion that is gone on one side is missed by
    /// the other.
    public var mayKeepSound: Bool {
        let (start, base) = store.view.withLock { ($0.start, $0.base) }
        guard let base, start == point else { return false }
        return base.damage == nil && base.learntEnd == end
    }
}
