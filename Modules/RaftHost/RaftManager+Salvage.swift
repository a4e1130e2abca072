public import Model
import NIOCore
public import RaftLog

extension RaftManager {
    /// Makes a suspect replica the only member of its group: a person has given up the others.
    ///
    /// - Parameters:
    ///   - term: the newest term that is known of the group.
    ///   - completion: called on the event loop when that is durable. The silent replica still runs
    ///     then: the caller stops it, and recovers the group from the new log.
    public func salvage(
        _ group: RaftGroupID,
        after term: Term,
        completion: @escaping (Result<GroupLog, RaftHostError>) -> Void
    ) {
        eventLoop.preconditionInEventLoop()
        guard let replica = table[group], let write = replica.log.salvage(after: term) else {
            return completion(.failure(.notRunning(group)))
        }
        // A second record could raise the stored term behind the back of the new log.
        guard !replica.isSalvaged else { return completion(.failure(.alreadyRunning(group))) }
        replica.isSalvaged = true
        let bound = NIOLoopBound((replica, completion), eventLoop: eventLoop)
        let loop = eventLoop
        replica.directory.submit([write]) { result in
            loop.execute {
                let (replica, completion) = bound.value
                guard !replica.isStopped else { return completion(.failure(.notRunning(group))) }
                do throws(RaftLogError) {
                    try result.get()
                    completion(.success(try replica.directory.newGroupLog(group)))
                } catch {
                    replica.isSalvaged = false
                    completion(.failure(.storage("\(error)")))
                }
            }
        }
    }
}
