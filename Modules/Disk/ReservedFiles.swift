/// A file system with a reserve: a call that finds no room is tried again with a piece of it.
///
/// Other errors are never tried again, and a sync never is: after a failed one, whatever the
/// reason, nobody knows what the disk holds. `allocate` leaves the reserve alone, since it only
/// makes later writes cheaper.
/// - Thread: any.
public struct ReservedFiles: FileStore {
    /// What is given up when there is no room.
    public let reserve: DiskReserve
    private let files: any FileStore
    private let urgentSuffixes: [String]

    /// Adds a reserve to a file system.
    ///
    /// - Parameter urgentSuffixes: how the names of those files end without which no room can be
    ///   made. The last part of the reserve is kept for them and for removals. With none, every
    ///   call may take all of it.
    public init(_ files: any FileStore, reserve: DiskReserve, urgentSuffixes: [String] = []) {
        self.files = files
        self.reserve = reserve
        self.urgentSuffixes = urgentSuffixes
    }

    private func loan(for path: String) -> Loan {
        guard !urgentSuffixes.isEmpty else { return Loan(reserve, .all) }
        let isUrgent = urgentSuffixes.contains { path.hasSuffix($0) }
        return Loan(reserve, isUrgent ? .allInSmallPieces : .allButLastPart)
    }

    private var loanForRemoval: Loan {
        Loan(reserve, urgentSuffixes.isEmpty ? .all : .allInSmallPieces)
    }

    /// Opens a file.
    public func open(_ path: String, _ mode: OpenMode) throws(DiskError) -> any OpenFile {
        let loan = loan(for: path)
        let file = try loan.lend { () throws(DiskError) in try files.open(path, mode) }
        return mode == .read || mode == .scan ? file : ReservedFile(file, loan)
    }

    /// The names in a directory.
    public func list(_ directory: String) throws(DiskError) -> [String] {
        try files.list(directory)
    }

    /// What lies under a path; fails when that cannot be told.
    public func kind(of path: String) throws(DiskError) -> FileKind? {
        try files.kind(of: path)
    }

    /// How much room there is, the reserve not counted.
    public func room(of directory: String) throws(DiskError) -> DiskRoom {
        try files.room(of: directory)
    }

    /// Creates a directory.
    public func makeDirectory(_ path: String) throws(DiskError) {
        try loan(for: path).lend { () throws(DiskError) in try files.makeDirectory(path) }
    }

    /// Gives a file or directory another name.
    public func rename(_ path: String, to target: String) throws(DiskError) {
        try loan(for: path).lend { () throws(DiskError) in try files.rename(path, to: target) }
    }

    /// Removes a file; some file systems need room even for that.
    public func remove(_ path: String) throws(DiskError) {
        try loanForRemoval.lend { () throws(DiskError) in try files.remove(path) }
    }

    /// Removes an empty directory.
    public func removeDirectory(_ path: String) throws(DiskError) {
        try loanForRemoval.lend { () throws(DiskError) in try files.removeDirectory(path) }
    }

    /// Makes the names in a directory durable.
    public func syncDirectory(_ path: String) throws(DiskError) { try files.syncDirectory(path) }

    /// Opens the file system that a directory has for itself.
    public func ownFileSystem(of directory: String) -> (any OpenFileSystem)? {
        files.ownFileSystem(of: directory)
    }

    /// Keeps later syncs of some files from reporting earlier failed writes.
    public func dismissFailures(in directory: String, where isMeant: (String) -> Bool) {
        files.dismissFailures(in: directory, where: isMeant)
    }

    /// Takes the lock of a directory.
    public func lock(_ directory: String) throws(DiskError) -> any DirectoryLock {
        try files.lock(directory)
    }
}

/// What a call may take of a reserve.
private struct Loan: Sendable {
    enum Extent { case all, allButLastPart, allInSmallPieces }

    private let reserve: DiskReserve
    private let extent: Extent

    init(_ reserve: DiskReserve, _ extent: Extent) {
        (self.reserve, self.extent) = (reserve, extent)
    }

    /// Makes a call, and repeats it with more room as long as the reserve has any for it.
    func lend<Value>(_ body: () throws(DiskError) -> Value) throws(DiskError) -> Value {
        // What is freed and not used is soon taken by others, so small pieces begin very small.
        var piece: UInt64 = 4 << 10
        while true {
            do throws(DiskError) { return try body() } catch {
                guard error.isOutOfRoom, give(piece) else { throw error }
                piece = min(2 * piece, 1 << 30)
            }
        }
    }

    private func give(_ smallPiece: UInt64) -> Bool {
        switch extent {
        case .all: reserve.give()
        case .allButLastPart: reserve.giveButLastPart()
        case .allInSmallPieces: reserve.give(leaving: 0, piece: smallPiece)
        }
    }
}

/// A file that is written to, with the reserve behind it.
private final class ReservedFile: OpenFile {
    private let file: any OpenFile
    private let loan: Loan

    init(_ file: any OpenFile, _ loan: Loan) {
        self.file = file
        self.loan = loan
    }

    var path: String { file.path }

    var isDisplaced: Bool { file.isDisplaced }

    func size() throws(DiskError) -> UInt64 { try file.size() }

    func read(
        into buffer: UnsafeMutableRawBufferPointer,
        at position: UInt64
    ) throws(DiskError) -> Int {
        try file.read(into: buffer, at: position)
    }

    func forgetCached(_ count: Int, at position: UInt64) { file.forgetCached(count, at: position) }

    func write(_ parts: [UnsafeRawBufferPointer], at position: UInt64) throws(DiskError) {
        try loan.lend { () throws(DiskError) in try file.write(parts, at: position) }
    }

    func writeBulk(_ parts: [UnsafeRawBufferPointer], at position: UInt64) throws(DiskError) {
        try loan.lend { () throws(DiskError) in try file.writeBulk(parts, at: position) }
    }

    func writeUncached(_ parts: [UnsafeRawBufferPointer], at position: UInt64) throws(DiskError) {
        try loan.lend { () throws(DiskError) in try file.writeUncached(parts, at: position) }
    }

    func writeOut(from start: UInt64, to end: UInt64?) { file.writeOut(from: start, to: end) }

    func allocate(from start: UInt64, to end: UInt64) throws(DiskError) {
        try file.allocate(from: start, to: end)
    }

    func sync() throws(DiskError) { try file.sync() }

    func truncate(to size: UInt64) throws(DiskError) {
        try loan.lend { () throws(DiskError) in try file.truncate(to: size) }
    }
}
