public import Disk
public import InterBroker
import InterBrokerProtocol
public import Model
import NIOCore
import RecordBatch
import Synchronization

/// What a broker remembers of the controllers over restarts: the cluster, the newest epoch, and
/// where they are.
///
/// - Shape: the file `broker.json` in the data directory; JSON with sorted keys, replaced as a
///   whole (new file, sync, rename, sync of the directory), so that it is never half written.
///   A first field `checksum` has the CRC-32C of all bytes behind its comma. Releases up to 0.10.11
///   ignore it, and write none. An empty `broker.json.new` holds an inode for the next write.
/// - Thread: any; writes run on the disk executor, one after the other.
public final class BrokerStateFile: ControllerEpochStore {
    /// The file's content.
    public struct State: Codable, Equatable, Sendable {
        /// The version of the format.
        public var formatVersion = 1
        /// The broker that the directory belongs to.
        public var brokerID: Int32
        /// The cluster that it belongs to; nil before the first registration.
        public var clusterID: String?
        /// The newest controller epoch that was seen.
        public var controllerEpoch: UInt64 = 0
        /// Where the controllers were when they last said so; nil before that.
        public var controllers: [Controller]?
        /// The `LogAge.found` of a start that the controllers refused as an older copy; nil if they
        /// have accepted the broker since.
        public var refusedLog: UInt64?
        /// The last acceptance of an older copy with which they have let it in; see
        /// ``AcceptedCopies``.
        public var acceptance: UInt32?
        /// The data directories besides this one, open or missing; nil if there never were any.
        public var directories: [Directory]?

        /// A further data directory, with what ``refusedLog`` and ``acceptance`` are for this one.
        public struct Directory: Codable, Equatable, Sendable {
            /// Where and which it is.
            public var place: KnownDirectory
            /// What the controllers refused as an older copy.
            public var refusedLog: UInt64?
            /// Whether the copy that they refused has got a file that says so; nil if not.
            public var isMarked: Bool?
            /// The last acceptance with which they have let it in.
            public var acceptance: UInt32?
            /// Whether it failed while the broker ran; nil if not.
            public var hasFailed: Bool?

            private enum CodingKeys: String, CodingKey {
                case place
                case refusedLog = "refused_log"
                case isMarked = "is_marked"
                case acceptance
                case hasFailed = "has_failed"
            }
        }

        /// A controller's number and peer address.
        public struct Controller: Codable, Equatable, Sendable {
            /// The number.
            public var id: Int32
            /// The address.
            public var address: String
        }

        private enum CodingKeys: String, CodingKey {
            case formatVersion = "format_version"
            case brokerID = "broker_id"
            case clusterID = "cluster_id"
            case controllerEpoch = "controller_epoch"
            case controllers
            case refusedLog = "refused_log"
            case acceptance
            case directories
        }
    }

    /// Why the file is of no use.
    public enum Failure: Error, Equatable, Sendable, CustomStringConvertible {
        /// It could not be read or written.
        case disk(DiskError)
        /// It is not what this program writes.
        case unreadable(String)
        /// The directory belongs to another broker.
        case otherBroker(Int32, path: String)

        /// A sentence for the log.
        public var description: String {
            switch self {
            case .disk(let error) where error.isUnreadable:
                """
                \(error); start again when the disk works. If that place is bad for ever, move \
                this one file away first
                """
            case .disk(let error): "\(error)"
            case .unreadable(let path):
                """
                \(path) cannot be understood: move this one file away and start brokerd again; \
                the controllers tell it what stood there
                """
            case .otherBroker(let id, let path):
                """
                \(path) says that this directory belongs to broker \(id): correct broker_id, or \
                give this broker an empty directory if it is a new one
                """
            }
        }
    }

    private static let name = "broker.json"

    private let directory: String
    let files: any FileStore
    private let executor: any DiskExecutor
    let state: Mutex<State>
    /// The further data directories that this run leaves out, because they had failed before it.
    let leftOut: [KnownDirectory]

    private init(
        _ directory: String,
        _ files: any FileStore,
        _ executor: any DiskExecutor,
        _ state: State
    ) {
        self.directory = directory
        self.files = files
        self.executor = executor
        self.leftOut = (state.directories ?? []).filter { $0.hasFailed == true }.map(\.place)
        self.state = Mutex(state)
    }

    /// Reads the file, or begins with nothing if there is none.
    public static func open(
        directory: String,
        broker: BrokerID,
        files: any FileStore,
        executor: any DiskExecutor
    ) throws(Failure) -> BrokerStateFile {
        let found = try read(directory: directory, files: files)
        let state = found ?? State(brokerID: broker.rawValue)
        guard state.brokerID == broker.rawValue else {
            throw .otherBroker(state.brokerID, path: "\(directory)/\(name)")
        }
        let file = BrokerStateFile(directory, files, executor, state)
        // A new folder has to stay empty until it is a data directory.
        if found != nil { file.prepareNextWrite() }
        return file
    }

    /// The file's content; nil if there is none.
    static func read(directory: String, files: any FileStore) throws(Failure) -> State? {
        let path = "\(directory)/\(name)"
        let bytes: [UInt8]
        do {
            guard try files.kind(of: path) != nil else { return nil }
            let file = try files.open(path, .read)
            bytes = try file.read(Int(clamping: min(file.size(), 1 << 16)), at: 0)
        } catch {
            throw .disk(error)
        }
        guard isWhole(bytes),
            let state = try? InterBrokerJSON.decode(State.self, from: ByteBuffer(bytes: bytes)),
            state.formatVersion == 1
        else { throw .unreadable(path) }
        return state
    }

    private static let checksumStart = Array(#"{"checksum":"#.utf8)

    /// A file's bytes, from those of a JSON object without its opening brace.
    private static func sealed(_ fields: [UInt8]) -> [UInt8] {
        checksumStart + Array("\(crc32c(fields)),".utf8) + fields
    }

    /// Whether a file has the right checksum, or none.
    private static func isWhole(_ bytes: [UInt8]) -> Bool {
        guard bytes.starts(with: checksumStart) else { return true }
        guard let comma = bytes.firstIndex(of: UInt8(ascii: ",")) else { return false }
        return bytes == sealed(Array(bytes[(comma + 1)...]))
    }

    /// The cluster that the directory belongs to.
    public var clusterID: ClusterID? {
        state.withLock { $0.clusterID }.flatMap { ClusterID(text: $0) }
    }

    /// The newest controller epoch that was stored.
    public var controllerEpoch: ControllerEpoch {
        ControllerEpoch(state.withLock { $0.controllerEpoch })
    }

    /// Stores the cluster; returns once that is durable.
    public func save(_ cluster: ClusterID) async throws {
        try await change { $0.clusterID = cluster.description }
    }

    /// Stores the newest controller epoch; returns once that is durable.
    public func save(_ epoch: ControllerEpoch) async throws {
        try await change { $0.controllerEpoch = epoch.rawValue }
    }

    /// Where the controllers were when they last said so, in order of numbers.
    public var controllers: [InterBrokerTarget] {
        (state.withLock { $0.controllers } ?? []).map {
            InterBrokerTarget(id: $0.id, address: $0.address)
        }
    }

    /// Stores where the controllers are; returns once that is durable.
    public func save(_ controllers: [InterBrokerTarget]) async throws {
        try await change { state in
            state.controllers = controllers.map {
                State.Controller(id: $0.id, address: $0.address)
            }
        }
    }

    /// What the controllers are to be told of the directory when this broker registers.
    ///
    /// A copy that was refused has written more since, at each start. That does not make it newer.
    ///
    /// - Parameter age: the directory as it is.
    /// - Parameter acceptance: when an older copy was accepted last.
    func told(_ age: LogAge, acceptance: UInt32) -> LogAge {
        let (refused, admitted) = state.withLock { ($0.refusedLog, $0.acceptance) }
        return Self.told(age, acceptance, refused: refused, admitted: admitted)
    }

    static func told(
        _ age: LogAge,
        _ acceptance: UInt32,
        refused: UInt64?,
        admitted: UInt32?
    ) -> LogAge {
        var age = age
        if acceptance > admitted ?? 0 {
            age.isAccepted = true
        } else if let refused {
            age.found = min(age.found, refused)
            age.reached = age.found
        }
        return age
    }

    /// Stores that the controllers have refused the directory; returns once that is durable.
    func refused(_ age: LogAge) async throws {
        try await change { $0.refusedLog = age.found }
    }

    /// Stores that they have let it in; returns once that is durable.
    func admitted(acceptance: UInt32) async throws {
        let isNews = state.withLock { $0.refusedLog != nil || ($0.acceptance ?? 0) != acceptance }
        guard isNews else { return }
        try await change { ($0.refusedLog, $0.acceptance) = (nil, acceptance) }
    }

    func change(_ body: @escaping @Sendable (inout State) -> Void) async throws {
        let result: Result<Void, Failure> = await withCheckedContinuation { continuation in
            executor.run {
                let state = self.state.withLock { state in
                    body(&state)
                    return state
                }
                continuation.resume(returning: self.write(state))
            }
        }
        try result.get()
    }

    private func write(_ state: State) -> Result<Void, Failure> {
        guard let text = try? InterBrokerJSON.encode(state) else {
            return .failure(.unreadable(Self.name))
        }
        do throws(DiskError) {
            let bytes = Self.sealed(Array(text.readableBytesView.dropFirst()))
            do throws(DiskError) {
                try files.replace(Self.name, in: directory, with: bytes)
            } catch {
                // After a start as root, the prepared file belongs to root.
                let isRefused = error.operation == .open && !error.isShortage && !error.isOutOfRoom
                guard isRefused, (try? files.remove(nextPath)) != nil else {
                    throw error
                }
                try files.replace(Self.name, in: directory, with: bytes)
            }
            prepareNextWrite()
            return .success(())
        } catch {
            return .failure(.disk(error))
        }
    }

    /// Makes the file that the next write uses on its way, if that is possible.
    ///
    /// Then a disk without free inodes still takes a new epoch, without which nothing is deleted.
    private func prepareNextWrite() {
        _ = try? files.open(nextPath, .create)
    }

    private var nextPath: String { "\(directory)/\(Self.name).new" }
}
