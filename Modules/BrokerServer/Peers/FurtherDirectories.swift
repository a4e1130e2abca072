public import Disk
public import Logging
import Metadata
public import Model
import RaftLog

/// What a broker finds at the paths of its data directories besides the first one.
///
/// A path where a data directory has been, and where there is none now, is never made into a new
/// one by itself: its disk may only be not mounted. The broker goes on without it, until the disk
/// is back or an operator puts a file named ``newDiskName`` into the empty folder.
public struct FurtherDirectories: Equatable, Sendable {
    /// A data directory to open.
    public struct Place: Equatable, Sendable {
        /// Its path, which exists.
        public var path: String
        /// Its id; nil for a new one, which gets its id when it is opened.
        public var id: DirectoryID?
    }

    /// A data directory that the broker has had, and cannot open now.
    public struct Missing: Equatable, Sendable {
        /// Its path.
        public var path: String
        /// Its id.
        public var id: DirectoryID
        /// What was found instead, in words for an operator.
        public var reason: String

        /// Describes a directory that could not be opened.
        public init(path: String, id: DirectoryID, reason: String) {
            (self.path, self.id, self.reason) = (path, id, reason)
        }

        /// Writes a line to the journal.
        public func report(to logger: Logger) { BrokerLogLines.directoryMissing(self, logger) }
    }

    /// Why the settings cannot be followed.
    public enum Failure: Error, Equatable, Sendable, CustomStringConvertible {
        /// Two paths lead to the same data directory, or to copies of one.
        case same(String, String)
        /// There never was a data directory at the path, and none can be made.
        case unusable(path: String, reason: String)
        /// The first data directory is not there, although `other` is one.
        case firstMissing(path: String, other: String, reason: String)
        /// Descriptors or memory were lacking; the next start may work.
        case shortage(String)

        /// A sentence for the log.
        public var description: String {
            switch self {
            case .shortage(let reason): reason
            case .same(let one, let other):
                """
                \(one) and \(other) hold the same data directory, or copies of one: \
                data_directories may name only one of them
                """
            case .unusable(let path, let reason):
                """
                cannot use \(path), which data_directories names: \(reason). If its disk is not \
                mounted, mount it first. The folder must belong to the \
                user of the daemon; under systemd, each path but the default one also needs \
                ReadWritePaths=-\(path) in a drop-in (systemctl edit brokerd)
                """
            case .firstMissing(let path, let other, let reason):
                """
                the broker cannot start without \(path), the first of its data_directories, and \
                \(other) shows that it has run before: \(reason)
                """
            }
        }
    }

    /// The name of the file with which an operator says that an empty folder is on a new disk.
    ///
    /// The start that makes the folder a new data directory removes the file.
    public static let newDiskName = "new-disk"

    /// The directories to open, in the order of the settings.
    public private(set) var places: [Place] = []
    /// The directories to go on without, in the order of the settings.
    public private(set) var missing: [Missing] = []

    /// Looks at each path, and makes the folders of new data directories; blocks.
    ///
    /// - Parameters:
    ///   - paths: The further paths in the settings.
    ///   - first: The first data directory, which is open already.
    ///   - known: What the broker remembers of earlier starts.
    ///   - failed: Those among them that failed when the broker ran last: it goes on without them
    ///     this time, so that a broken disk does not end it again and again.
    public init(
        at paths: [String],
        besides first: KnownDirectory,
        known: [KnownDirectory],
        failed: [KnownDirectory] = [],
        _ files: any FileStore
    ) throws(Failure) {
        var found = [first]
        var reasons: [String: String] = [:]
        for path in paths {
            let id: DirectoryID?
            do throws(RaftLogError) {
                id = try LogDirectory.id(at: path, files)
            } catch {
                if error.isShortage { throw .shortage("\(error)") }
                reasons[path] = "\(error)"
                continue
            }
            guard let id else { continue }
            if failed.contains(KnownDirectory(path: path, id: id)) {
                reasons[path] =
                    "it failed when the broker ran last, and the next start tries it again"
                continue
            }
            if let same = found.first(where: { $0.id == id }) { throw .same(same.path, path) }
            found.append(KnownDirectory(path: path, id: id))
        }
        for path in paths {
            if let here = found.first(where: { $0.path == path }) {
                places.append(Place(path: path, id: here.id))
                continue
            }
            if let former = Self.absent(from: path, known: known, found: found) {
                if let reason = reasons[path] ?? Self.takeNewDisk(at: path, files) {
                    missing.append(Missing(path: path, id: former.id, reason: reason))
                } else {
                    places.append(Place(path: path, id: nil))
                }
            } else if let reason = reasons[path] {
                throw .unusable(path: path, reason: reason)
            } else {
                try Self.makeFolder(path, files)
                places.append(Place(path: path, id: nil))
            }
        }
    }

    /// The directory that is missing if a path holds none; nil if the path is free for a new one.
    ///
    /// A directory that is at another path now has moved there, and is not missing. But the one
    /// whose place it has taken may be: when a disk is gone, the next ones may get other names.
    private static func absent(
        from path: String,
        known: [KnownDirectory],
        found: [KnownDirectory]
    ) -> KnownDirectory? {
        var path = path
        for _ in known {
            guard let former = known.first(where: { $0.path == path }) else { return nil }
            guard let moved = found.first(where: { $0.id == former.id }) else { return former }
            path = moved.path
        }
        return nil
    }

    /// Refuses to begin with an empty first directory while another path holds a data directory,
    /// unless an operator has said that the disk is new; blocks.
    ///
    /// What the broker remembers of its directories is gone with the first one. But that is made
    /// before all others, so each of them shows that there has been one.
    ///
    /// - Parameter paths: All paths in the settings; the first one is not open yet.
    public static func requireFirst(of paths: [String], _ files: any FileStore) throws(Failure) {
        func holdsDirectory(_ path: String) -> Bool {
            do throws(RaftLogError) { return try LogDirectory.id(at: path, files) != nil } catch {
                // A new folder of another user is refused later, in better words.
                if case .disk(let failure) = error, failure.isOutOfReach { return false }
                // One whose id cannot be read is there, too.
                return true
            }
        }
        guard let first = paths.first, !holdsDirectory(first) else { return }
        // Partitions without an id are damage, which the opening refuses in its own words.
        if holdsPartitions(first, files) { return }
        guard let other = paths.dropFirst().first(where: holdsDirectory) else {
            // Not needed here, but it would keep the folder from becoming a data directory.
            try? files.remove("\(first)/\(newDiskName)")
            return
        }
        if let reason = takeNewDisk(at: first, files) {
            throw .firstMissing(path: first, other: other, reason: reason)
        }
    }

    /// Whether a data directory that has failed can be written and read again; blocks.
    public static func works(_ directory: KnownDirectory, _ files: any FileStore) -> Bool {
        guard (try? LogDirectory.id(at: directory.path, files)) == directory.id else {
            return false
        }
        let name = "works-again"
        let bytes = [UInt8](repeating: 0x5a, count: 64 << 10)
        do throws(DiskError) {
            try files.replace(name, in: directory.path, with: bytes)
            let path = "\(directory.path)/\(name)"
            let read = try files.open(path, .read).read(bytes.count, at: 0)
            try files.remove(path)
            return read == bytes
        } catch {
            return false
        }
    }

    private static func holdsPartitions(_ path: String, _ files: any FileStore) -> Bool {
        (try? files.list("\(path)/partitions"))?.isEmpty == false
    }

    /// Takes the folder at a path where a data directory has been for a new disk, if an operator
    /// has said so.
    ///
    /// - Returns: why it is not taken, in words for an operator; nil if it is.
    private static func takeNewDisk(at path: String, _ files: any FileStore) -> String? {
        let file = "\(path)/\(newDiskName)"
        // Nobody is told to empty such a folder: it may hold the only copies of records.
        guard !holdsPartitions(path, files) else {
            return """
                it holds partitions, but its file directory_id is missing. Put that file back if \
                you have it, also from an old backup. Otherwise move \(path) away, and keep it if \
                anything has no other copy; make it anew with an empty file \(newDiskName) in it. \
                Then restart the broker
                """
        }
        guard (try? files.kind(of: file)) == .file else {
            return """
                no data directory is there. If its disk is not mounted, mount it. If this is a new \
                disk, run: mkdir -p \(path) && touch \(file) (the folder must belong to the user \
                of the daemon). Then restart the broker
                """
        }
        do throws(DiskError) {
            // A broker that still runs when its folder is emptied makes its reserve there again.
            let harmless = [newDiskName, "lost+found", DiskReserve.name]
            let others = try files.list(path).filter { !harmless.contains($0) }
            guard others.isEmpty else {
                return """
                    \(file) says that the disk is new, but the folder also holds \
                    \(others.sorted()[0]). Empty it except for \(newDiskName), and restart the \
                    broker
                    """
            }
            try files.remove(file)
            return nil
        } catch {
            return """
                \(file) says that the disk is new, but the folder cannot be used: \(error). It \
                must belong to the user of the daemon (chown). Then restart the broker
                """
        }
    }

    private static func makeFolder(_ path: String, _ files: any FileStore) throws(Failure) {
        do throws(DiskError) {
            try files.makeDirectories(path)
            // Not needed at a path that is new itself, but somebody may have created it.
            let file = "\(path)/\(newDiskName)"
            if (try? files.kind(of: file)) == .file { try files.remove(file) }
        } catch {
            throw .unusable(path: path, reason: "\(error)")
        }
    }

    /// What to remember for the next start.
    ///
    /// - Parameter opened: the directories of ``places``, with the ids of the new ones. Those that
    ///   could not be opened are missing as well.
    public func known(_ opened: [KnownDirectory]) -> [KnownDirectory] {
        let others = places.compactMap { place in
            place.id.map { KnownDirectory(path: place.path, id: $0) }
        }
        let away = missing.map { KnownDirectory(path: $0.path, id: $0.id) }
        return opened + (others + away).filter { one in !opened.contains { $0.id == one.id } }
    }
}

extension Broker {
    /// Whether partitions have no leader as long as this broker goes on without a data directory.
    public func needs(_ directory: KnownDirectory) -> Bool {
        metadata.cluster.needs(directory.id, of: options.brokerID)
    }
}

/// A data directory and where it was.
public struct KnownDirectory: Codable, Equatable, Sendable {
    /// Its path in the settings.
    public var path: String
    /// Its id.
    public var id: DirectoryID

    /// Describes a directory.
    public init(path: String, id: DirectoryID) {
        self.path = path
        self.id = id
    }

    private enum CodingKeys: String, CodingKey {
        case path
        case id = "directory_id"
    }
}
