public import Model
import NIOCore
import Raft
public import RaftLog

/// The beginning of a new log that follows a lost one: a state, as if one entry had led to it.
public struct LogBeginning: Sendable {
    /// The entry that the state stands for.
    public static let index: LogIndex = 1

    let offset: Offset
    let term: Term
    let state: [UInt8]

    /// Joins the offset of the first record, a term before all leaders, and the state there.
    public init(offset: Offset, term: Term, state: [UInt8]) {
        self.offset = offset
        self.term = term
        self.state = state
    }

    /// Puts the state into an empty log, together with its first members.
    fileprivate func write(to log: GroupLog) throws(RaftLogError) -> GroupWrite {
        let members = ConfState(voters: log.identity.members.map(\.node))
        let data = SnapshotState(chain: log.identity.chainStart, nextOffset: offset, state: state)
        return try log.prepare(
            entries: EntryList(),
            hardState: HardState(term: term, commit: Self.index),
            snapshot: Snapshot(
                metadata: SnapshotMetadata(index: Self.index, term: term, confState: members),
                data: data.payload
            )
        )
    }
}

extension RaftManager {
    /// Starts a group that this daemon does not hold yet.
    ///
    /// A durable record of it is written first; `completion` is called on the event loop. With
    /// `join` the replica waits to be added by the group's leader, otherwise it takes its
    /// identity's members as the group's first configuration.
    ///
    /// - Parameter directory: one of ``directories``; nil for the first one.
    /// - Parameter beginning: where the logs of all founders begin; nil for offset 0 and no state.
    public func startRaftGroup(
        _ identity: GroupIdentity,
        in directory: DirectoryID? = nil,
        stateMachine: any StateMachine,
        join: Bool,
        beginning: LogBeginning? = nil,
        completion: @escaping (Result<Void, RaftHostError>) -> Void
    ) {
        eventLoop.preconditionInEventLoop()
        guard table[identity.group] == nil else {
            return completion(.failure(.alreadyRunning(identity.group)))
        }
        guard let storage = directory.map({ storage($0) }) ?? storages[0] else {
            return completion(.failure(.storage("there is no such data directory")))
        }
        let bound = NIOLoopBound((self, storage, stateMachine, completion), eventLoop: eventLoop)
        let loop = eventLoop
        // The members come with the beginning, so that a crash before it leaves nobody who leads.
        storage.log.create(identity, join: join || beginning != nil) { result in
            loop.execute {
                let (manager, storage, stateMachine, completion) = bound.value
                switch result {
                case .success:
                    manager.runCreated(identity, in: storage, beginning, stateMachine, completion)
                case .failure(let error):
                    completion(.failure(.storage("\(error)")))
                }
            }
        }
    }

    private func runCreated(
        _ identity: GroupIdentity,
        in storage: StorageDirectory,
        _ beginning: LogBeginning?,
        _ stateMachine: any StateMachine,
        _ completion: @escaping (Result<Void, RaftHostError>) -> Void
    ) {
        guard table[identity.group] == nil else {
            return completion(.failure(.alreadyRunning(identity.group)))
        }
        do throws(RaftLogError) {
            let log = try storage.log.newGroupLog(identity.group)
            if let beginning { return try begin(log, with: beginning, stateMachine, completion) }
            start(run(log, stateMachine: stateMachine, applied: 0))
        } catch {
            return completion(.failure(.storage("\(error)")))
        }
        completion(.success(()))
    }

    /// Makes the beginning of a new log durable, and runs its replica.
    private func begin(
        _ log: GroupLog,
        with beginning: LogBeginning,
        _ stateMachine: any StateMachine,
        _ completion: @escaping (Result<Void, RaftHostError>) -> Void
    ) throws(RaftLogError) {
        let write = try beginning.write(to: log)
        let bound = NIOLoopBound((self, log, stateMachine, completion), eventLoop: eventLoop)
        let loop = eventLoop
        storage(of: log).log.submit([write]) { result in
            loop.execute {
                let (manager, log, stateMachine, completion) = bound.value
                if case .failure(let error) = result {
                    return completion(.failure(.storage("\(error)")))
                }
                let isKnown = stateMachine.restore(beginning.state, index: LogBeginning.index)
                precondition(isKnown, "group \(log.identity.group) begins with an unknown state")
                log.persisted(upTo: LogBeginning.index)
                manager.start(
                    manager.run(log, stateMachine: stateMachine, applied: LogBeginning.index)
                )
                completion(.success(()))
            }
        }
    }
}
