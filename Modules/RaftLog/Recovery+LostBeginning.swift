import Disk
import Model
import Raft

// Lost frames of a write-ahead log may have said that a log begins later. The files before that
// place are gone, so the log cannot begin where it did. An only copy finds the place by its files.
// So does a suspect copy, since it may be salvaged.
extension Recovery {
    /// Lets an only copy begin where it was last cleaned or trimmed; no file is changed.
    ///
    /// A state is saved only after a committed entry, so no entry counts that did not before.
    func findBeginning(of folded: inout FoldedGroup) throws(RaftLogError) {
        let identity = folded.state.identity
        let path = "\(root)/partitions/\(identity.directoryName)"
        let isAlone = folded.isSoleVoter && folded.state.suspicion == nil
        // An internal topic is trimmed when all that counts was written to its end again. It must
        // not go on as if there had been nothing.
        guard isAlone || folded.state.lacksOnlyFrames, !folded.wasAway,
            TopicName(identity.topicName)?.isInternal != true, try files.has(.directory, at: path)
        else { return }
        let names = try reading { () throws(DiskError) in try files.list(path) }
        let bases = Set(names.compactMap { BaseName($0)?.index })
        let segments = Set(names.compactMap { SegmentPath.first(in: $0) })
        let states = StatePointFiles(directory: path, identity: identity, files: files)
        let saved = try states.indexes()
        for index in saved.reversed() where index > folded.state.start.index {
            let start = folded.state.start.index
            // This file goes first. While it is there, a later base may be unfinished.
            if try files.has(.file, at: SegmentPath.of(path, start + 1, "log")) { return }
            let hasBase = bases.contains(index)
            let hasState = start == 0 || folded.state.snapshot != nil || saved.contains(start)
            // Otherwise a crash may have taken the files, and the write-ahead log has the entries.
            let isBroken =
                folded.trusted > start || !hasState
                || (segments.contains(index + 1) && folded.lacksPayloads(upTo: index))
            let isRemoved =
                isBroken && segments.allSatisfy { $0 > index } && bases.allSatisfy { $0 >= index }
            guard isRemoved || hasBase, let place = try states.read(index)?.0.point,
                folded.mayLead(to: place)
            else { continue }
            if !isRemoved {
                let base = try LogBase.load(before: place, identity, in: path, files)
                if base.damage != nil { continue }
            }
            folded.begin(at: place, hasBase: hasBase)
        }
    }
}

extension FoldedGroup {
    /// Whether the write-ahead log cannot give back all entries up to one.
    fileprivate func lacksPayloads(upTo index: LogIndex) -> Bool {
        index > state.end.index
            || entries.contains { $0.row.index <= index && (!$0.isWhole || $0.segment != nil) }
    }

    /// Whether a place after the log's beginning fits what is known of the log.
    fileprivate func mayLead(to place: LogPoint) -> Bool {
        let end = state.end
        if let row = entries.first(where: { $0.row.index >= place.index && $0.row.isKnown })?.row,
            entries.contains(where: { $0.row.index == place.index && !$0.row.isKnown })
        {
            // The term of a lost entry is only a guess.
            return place.term <= row.term && place.nextOffset <= row.nextOffset
        }
        if place.index < end.index { return state.terms.term(at: place.index) == place.term }
        if place.index == end.index { return place == end }
        return place.term >= end.term && place.nextOffset >= end.nextOffset
    }

    /// Begins after a committed entry, which may be among the lost ones.
    fileprivate mutating func begin(at place: LogPoint, hasBase: Bool) {
        if place.index > state.end.index { (state.end, state.terms) = (place, TermRuns()) }
        take(.prefixTruncated(place, hasBase: hasBase))
        state.hardState.term = max(state.hardState.term, place.term)
        state.hardState.commit = max(state.hardState.commit, place.index)
    }
}
