import Disk

/// Does work that may give up what it cannot read, and fails instead if the disk refuses a read.
func strictly<Value>(
    _ files: any FileStore,
    _ work: (any FileStore) throws(RaftLogError) -> Value
) throws(RaftLogError) -> Value {
    let strict = StrictFiles(files)
    let result = Result { () throws(RaftLogError) in try work(strict) }
    try reading { () throws(DiskError) in try strict.finish() }
    return try result.get()
}

/// What a start does about reads that the disk refuses.
///
/// Only the operator can know whether that will pass. Other copies are no reason to go on: their
/// disks may be failing at the same time.
struct RefusedReads: Sendable {
    /// The file by which the operator lets one start take them for damage.
    static let consentName = "accept-read-errors"

    private let consent: String
    let areAccepted: Bool

    /// Uses up the operator's consent, if a data directory has it.
    init(in root: String, _ files: any FileStore) throws(RaftLogError) {
        let path = "\(root)/\(Self.consentName)"
        (consent, areAccepted) = (path, (try? files.kind(of: path)) == .file)
        // Recovery syncs the directory before anything else.
        if areAccepted { try reading { () throws(DiskError) in try files.remove(path) } }
    }

    /// Does a part of the start.
    func watch<Value>(
        _ files: any FileStore,
        _ work: (any FileStore) throws(RaftLogError) -> Value
    ) throws(RaftLogError) -> Value {
        if areAccepted { return try work(files) }
        do throws(RaftLogError) { return try strictly(files, work) } catch {
            guard case .disk(let failure) = error, failure.isUnreadable else { throw error }
            throw .readRefused(failure, consent: consent)
        }
    }
}

extension SegmentReader {
    /// A reader of the same segments that opens their files anew.
    func through(_ files: any FileStore) -> SegmentReader {
        SegmentReader(
            view: view,
            files: FileCache(files: files, countMax: 4),
            takesMissingForDamage: takesMissingForDamage,
            thread: thread
        )
    }
}
