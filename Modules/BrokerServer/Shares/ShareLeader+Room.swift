import Model

/// What its coordinator says of a share group that has a place in a partition.
enum ShareGroupStanding: Sendable {
    /// It has members or had some of late, or its coordinator does not answer.
    case inUse
    /// It has been without members for as long as consumer groups keep their offsets.
    case abandoned
    /// Nobody has joined it, or it was deleted: a fetch may name any group.
    case unknown
}

/// How far the leader of a partition is with making room for another share group.
struct ShareRoomSearch {
    /// The groups that have done nothing since their coordinators were asked; nil unless they are.
    var doubted: Set<String>?
    /// The uptime before which they are not asked again, since that has freed nothing.
    var notBefore = Int64.min
}

// Coordinators are asked only when all places are taken, so that no other fetch waits for them.
extension ShareLeader {
    /// The pause after a search that has freed nothing; milliseconds.
    private static let searchPause: Int64 = 10_000

    /// Whether another group may begin here.
    var hasRoomForGroup: Bool { table.groups.count < ShareTable.groupsMax }

    /// Begins to free the places of groups that do not need them.
    ///
    /// - Returns: whether it is worth trying again soon.
    func makeRoom() -> Bool {
        guard search.doubted == nil else { return true }
        guard search.notBefore <= service.now.uptime, let ask = service.askCoordinators else {
            return false
        }
        let groups = table.groups.keys.sortedByBytes()
        search.doubted = Set(groups)
        ask(groups) { [self] standings in
            let doubted = search.doubted ?? []
            search.doubted = nil
            func found(_ wanted: ShareGroupStanding) -> [String] {
                zip(groups, standings).filter { group, standing in
                    standing == wanted && doubted.contains(group)
                        && table.groups[group]?.runs.contains(where: \.isDead) == false
                }.map(\.0)
            }
            // A group that exists may still come back: only one of them loses its offsets, and none
            // while invented names have places.
            let unknown = found(.unknown)
            let freed = standings.contains(.unknown) ? unknown : Array(found(.abandoned).prefix(1))
            for group in freed { write(.remove, of: group) { _ in } }
            guard hasRoomForGroup, let partition else {
                search.notBefore = service.now.uptime + Self.searchPause
                return
            }
            if !freed.isEmpty { service.tellOfFreed(freed, !unknown.isEmpty, in: partition) }
        }
        return true
    }
}
