public import Disk
import InterBroker
public import Metadata
public import Model
import Raft
import RaftLog

/// Writes the data directory of the first controller of a cluster that has lost all controllers.
///
/// The directory has the usual format: its log begins with the metadata as a snapshot, and the
/// controller is the only member of its group.
public enum RecoveredController {
    /// How much higher than the newest known epoch the next one is; a newer one may have been lost.
    private static let epochGap: UInt64 = 1_000

    /// Why the directory was not written.
    public enum Failure: Error, Equatable, Sendable, CustomStringConvertible {
        /// The metadata contain no cluster id.
        case noCluster
        /// A file could not be written.
        case storage(String)

        /// A sentence for the operator.
        public var description: String {
            switch self {
            case .noCluster: "the metadata name no cluster"
            case .storage(let reason): reason
            }
        }
    }

    /// Whether something takes connections at the address of a former controller.
    ///
    /// Nothing is asked: only a daemon of the cluster would get an answer.
    public static func isListening(at address: String) async -> Bool {
        guard let connection = try? await connectToSpecificBroker(address, timeout: .seconds(3))
        else { return false }
        connection.close()
        return true
    }

    /// Whether the writing of a directory was cut short; blocks.
    ///
    /// It may have the cluster's id and none of its metadata, so no controller may start on it.
    public static func isUnfinished(_ path: String, files: any FileStore) -> Bool {
        (try? files.kind(of: "\(path)/\(LogDirectory.unfinishedName)")) == .file
    }

    /// Writes the directory, which must be empty; returns when everything is durable.
    ///
    /// - Parameter epoch: the newest controller epoch that any broker has seen.
    public static func write(
        _ metadata: ClusterMetadata,
        after epoch: ControllerEpoch,
        for controller: ControllerID,
        at address: String,
        in path: String,
        files: any FileStore
    ) async throws(Failure) {
        guard let cluster = metadata.clusterID else { throw .noCluster }
        let writer = ThreadExecutor(name: "wal")
        let reader = ThreadExecutor(name: "reader")
        defer {
            writer.stop()
            reader.stop()
        }
        do {
            let mark = "\(path)/\(LogDirectory.unfinishedName)"
            try files.open(mark, .create).sync()
            try files.syncDirectory(path)
            var options = RaftLogOptions()
            options.walFileBytes = 8 << 20
            options.walFilesMax = 2
            var random = SystemRandomNumberGenerator()
            let (directory, _) = try LogDirectory.open(
                path: path,
                files: files,
                writer: writer,
                reader: reader,
                options: options,
                cluster: cluster,
                random: &random
            )
            let (seed, node) = metadata.recovered(
                by: controller,
                at: address,
                in: directory.directoryID
            )
            let identity = GroupIdentity.metadata(
                node,
                members: [GroupIdentity.Member(node: node, address: address)]
            )
            try await done { directory.create(identity, completion: $0) }
            let term = Term(epoch.rawValue + epochGap)
            let write = try install(seed, node, term, in: directory)
            try await done { directory.submit([write], completion: $0) }
            try await done { directory.close(completion: $0) }
            try files.remove(mark)
            try files.syncDirectory(path)
        } catch {
            throw .storage("\(error)")
        }
    }

    /// The write that puts the metadata at the beginning of the group's log.
    private static func install(
        _ seed: ClusterMetadata,
        _ node: NodeID,
        _ term: Term,
        in directory: LogDirectory
    ) throws(RaftLogError) -> GroupWrite {
        let log = try directory.newGroupLog(.metadata)
        let index = LogIndex(seed.version.rawValue)
        let state = SnapshotState(
            chain: log.identity.chainStart,
            nextOffset: 0,
            state: seed.json
        )
        let members = ConfState(voters: [node])
        return try log.prepare(
            entries: EntryList(),
            hardState: HardState(term: term, commit: index),
            snapshot: Snapshot(
                metadata: SnapshotMetadata(index: index, term: term, confState: members),
                data: state.payload
            )
        )
    }

    private static func done(
        _ work: (@escaping @Sendable (Result<Void, RaftLogError>) -> Void) -> Void
    ) async throws {
        try await withCheckedThrowingContinuation { continuation in
            work { continuation.resume(with: $0) }
        }
    }
}
