import InterBroker
import InterBrokerProtocol
import Metadata
import Model

/// A controller that does not answer at its address in the metadata, but at another one.
struct MovedController: Equatable {
    /// The controller as the metadata have it.
    let replica: ControllerReplica
    /// Where it answers.
    let address: String
}

// Controllers whose new address stands only in the settings. Raft finds them there, so all seems
// well. But the questions about stops, feature levels and disks go to the address in the metadata.
//
// The leader does not commit the other address itself: it may be one that only the leader reaches.
extension ClusterController {
    /// Asks the voters that are known under several addresses where they answer.
    func findMovedControllers(_ asker: LeaderState) async -> [MovedController] {
        let replicas = store.metadata.controllerReplicas
        // No other controller calls the only one.
        guard replicas.count > 1 else { return [] }
        var moved: [MovedController] = []
        for replica in replicas where replica.state == .voting {
            let others = otherAddresses(of: replica)
            if others.isEmpty { continue }
            if await answers(replica, at: replica.address, asker) { continue }
            for address in others {
                guard await answers(replica, at: address, asker) else { continue }
                moved.append(MovedController(replica: replica, address: address))
                break
            }
        }
        return moved
    }

    private func otherAddresses(of replica: ControllerReplica) -> [String] {
        guard replica.id == configuration.id else {
            return store.addresses(of: replica.id).filter { $0 != replica.address }
        }
        // Behind NAT the leader may not reach itself where others do. So it doubts its address
        // only if its settings do not name that any more.
        let recorded = InterBrokerTarget(id: replica.id.rawValue, address: replica.address)
        guard let own = configuration.address, own != replica.address, !store.isConfigured(recorded)
        else { return [] }
        return [own]
    }

    /// Whether this very replica answers at an address.
    private func answers(
        _ replica: ControllerReplica,
        at address: String,
        _ asker: LeaderState
    ) async -> Bool {
        guard let found = await ask(replica.id, at: address, asker) else { return false }
        return found.clusterID == store.clusterID && found.nodeID == replica.node
    }

    /// Names the controllers that were found elsewhere at the last two looks.
    ///
    /// One look is not enough: a controller may have started between the two questions.
    var addressTroubles: [TroubleReport] {
        guard let looks = leaderState?.machines.moved else { return [] }
        let replicas = store.metadata.controllerReplicas
        return looks.last.compactMap { moved -> TroubleReport? in
            guard looks.before.contains(moved), replicas.contains(moved.replica) else { return nil }
            let id = moved.replica.id
            return TroubleReport(
                what: """
                    controller \(id) answers at \(moved.address), but not at \
                    \(moved.replica.address), where the metadata have it
                    """,
                advice: """
                    If it has moved, run: martlet cluster add-controller \(id)@\(moved.address) \
                    (it keeps its data). Otherwise see why controller \(configuration.id) does not \
                    reach it at \(moved.replica.address). Until then the feature level may not \
                    rise, and controllers that stop together may lose their quorum.
                    """
            )
        }
    }
}
