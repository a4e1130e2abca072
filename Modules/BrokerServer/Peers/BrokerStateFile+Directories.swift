import Disk
public import InterBrokerProtocol
public import Model
import Synchronization

/// How far the log of a further data directory has come, as the broker sees it.
public struct FurtherLog: Sendable {
    /// The directory.
    public var id: DirectoryID
    /// How far its log has come.
    public var age: LogAge
    /// When a person accepted an older copy of it last; see ``AcceptedCopies``.
    public var acceptance: UInt32

    /// Describes a log.
    public init(id: DirectoryID, age: LogAge, acceptance: UInt32) {
        self.id = id
        self.age = age
        self.acceptance = acceptance
    }
}

// The data directories besides the first one, in whose file all of this stands.
extension BrokerStateFile {
    /// The further data directories that the broker has had at the paths of its settings.
    public var directories: [KnownDirectory] {
        (state.withLock { $0.directories } ?? []).map(\.place)
    }

    /// Those among them that failed after the last start.
    public var failedDirectories: [KnownDirectory] {
        (state.withLock { $0.directories } ?? []).filter { $0.hasFailed == true }.map(\.place)
    }

    /// Stores that the further data directory at a path has failed, until ``save(_:)`` is called;
    /// returns once that is durable.
    ///
    /// Those that this run has left out stay out, too: two broken disks would else take turns at
    /// ending the broker, for ever.
    public func failed(_ path: String) async throws {
        try await change { state in
            guard let id = state.directories?.first(where: { $0.place.path == path })?.place.id
            else { return }
            state.change(id) { $0.hasFailed = true }
            for place in self.leftOut {
                state.change(place.id) { if $0.place == place { $0.hasFailed = true } }
            }
        }
    }

    /// Stores the further data directories; returns once that is durable.
    ///
    /// None of them counts as failed any more.
    ///
    /// To be called before anything is kept in a new one: without this record, an empty path would
    /// be taken for another new directory when its disk is not mounted.
    public func save(_ directories: [KnownDirectory]) async throws {
        guard directories != self.directories || !failedDirectories.isEmpty else { return }
        try await change { state in
            let former = state.directories ?? []
            state.directories = directories.map { place in
                var directory =
                    former.first { $0.place.id == place.id } ?? State.Directory(place: place)
                directory.place = place
                directory.hasFailed = nil
                return directory
            }
        }
    }

    /// What the controllers are to be told of the further directories; nil without any.
    func told(_ logs: [FurtherLog]) -> [FurtherDirectory]? {
        let known = state.withLock { $0.directories } ?? []
        let told = logs.map { log in
            let former = known.first { $0.place.id == log.id }
            return FurtherDirectory(
                directoryID: log.id,
                logAge: Self.told(
                    log.age,
                    log.acceptance,
                    refused: former?.refusedLog,
                    admitted: former?.acceptance
                )
            )
        }
        return told.isEmpty ? nil : told
    }

    /// Stores that the controllers have refused the broker because of an older copy; returns once
    /// that is durable.
    ///
    /// They name only one directory. For the others this changes nothing: none of them is told to
    /// have less than it had at this start, until the broker is let in.
    func refused(_ more: [FurtherDirectory]) async throws {
        guard !more.isEmpty else { return }
        try await change { state in
            for told in more {
                state.change(told.directoryID) { directory in
                    directory.refusedLog = told.logAge.found
                    let path = directory.place.path
                    let isMarked = (try? self.files.replace(Self.mark, in: path, with: [])) != nil
                    directory.isMarked = isMarked ? true : nil
                }
            }
        }
    }

    /// The file in a further directory which says that this copy of it was refused.
    private static let mark = "refused"

    /// Forgets the refusals of those directories that are other copies than the refused ones.
    ///
    /// The refusal stands in the first directory, and stays there when the right copy of another
    /// one is put back. Only the mark goes with the copy.
    func forgetRefusals(ofReplaced logs: [FurtherLog]) async throws {
        let known = state.withLock { $0.directories } ?? []
        guard known.contains(where: { $0.isMarked == true }) else { return }
        try await change { state in
            for log in logs {
                state.change(log.id) { directory in
                    guard directory.isMarked == true,
                        let names = try? self.files.list(directory.place.path),
                        !names.contains(Self.mark)
                    else { return }
                    (directory.refusedLog, directory.isMarked) = (nil, nil)
                }
            }
        }
    }

    /// Stores that they have let the further directories in; returns once that is durable.
    func admitted(_ logs: [FurtherLog]) async throws {
        let known = state.withLock { $0.directories } ?? []
        let isNews = logs.contains { log in
            known.contains {
                $0.place.id == log.id
                    && ($0.refusedLog != nil || ($0.acceptance ?? 0) != log.acceptance)
            }
        }
        if isNews {
            try await change { state in
                for log in logs {
                    state.change(log.id) {
                        ($0.refusedLog, $0.isMarked, $0.acceptance) = (nil, nil, log.acceptance)
                    }
                }
            }
        }
        // Only now: a copy without its mark is taken for another one. And each time: with a mark
        // that was left behind, this copy would be taken for the next one that is refused.
        for directory in known where logs.contains(where: { $0.id == directory.place.id }) {
            try? files.remove("\(directory.place.path)/\(Self.mark)")
        }
    }
}

extension BrokerStateFile.State {
    fileprivate mutating func change(_ id: DirectoryID, _ body: (inout Directory) -> Void) {
        guard let place = directories?.firstIndex(where: { $0.place.id == id }) else { return }
        if var directory = directories?[place] {
            body(&directory)
            directories?[place] = directory
        }
    }
}
