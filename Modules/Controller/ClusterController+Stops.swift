import InterBroker
public import InterBrokerProtocol
import Metadata
import Model
import Raft

// Lets daemons stop one after another, so that no group loses its quorum.
extension ClusterController {
    /// Answers whether a broker or controller may stop now.
    ///
    /// This daemon also calls it for itself before it stops.
    public func controlledShutdown(
        _ request: ControlledShutdownRequest,
        of sender: SenderRole,
        _ id: Int32
    ) async throws(Refusal) -> ControlledShutdownResponse {
        let verdict =
            switch sender {
            case .broker: try brokerWantsToStop(id, request.isHindered)
            case .controller: try await controllerWantsToStop(id, request.isHindered)
            }
        switch verdict {
        case .granted: return ControlledShutdownResponse(verdict: .granted)
        case .everybodyStops: return ControlledShutdownResponse(verdict: .everybodyStops)
        case .settling:
            return ControlledShutdownResponse(
                verdict: .wait,
                reason: """
                    controller \(configuration.id) leads only since a moment ago, and may not have \
                    heard yet of others that stop
                    """
            )
        case .wait(let groups, let missed):
            let reason = self.reason(sender, groups, missed)
            return ControlledShutdownResponse(verdict: .wait, reason: reason)
        }
    }

    private func brokerWantsToStop(
        _ id: Int32,
        _ isHindered: Bool
    ) throws(Refusal) -> StopQueue.Verdict {
        _ = try requireLeaderState()
        let metadata = store.metadata
        guard metadata.broker(BrokerID(id)) != nil else { throw Self.notRegistered }
        let groups = metadata.partitions(on: BrokerID(id)).map { hosted in
            let adding = hosted.info.adding.map(\.node)
            let voters = hosted.info.replicas.map(\.node).filter { !adding.contains($0) }
            return StopQueue.Group(
                name: "\(hosted.topic)-\(hosted.info.partition)",
                members: ConfState(voters: voters)
            )
        }
        let hanging = withHangingWrites(.broker)
        let verdict = leaderState?.brokerStops.ask(
            id,
            isHindered: isHindered,
            groups: groups,
            hanging: hanging,
            now: clock.now
        ) { other in
            let broker = metadata.broker(BrokerID(other))
            return broker.flatMap { $0.isOnline ? $0.session : nil }
        }
        return verdict ?? .settling
    }

    private func controllerWantsToStop(
        _ id: Int32,
        _ isHindered: Bool
    ) async throws(Refusal) -> StopQueue.Verdict {
        _ = try requireLeaderState()
        guard let view = await proposer.quorum() else { throw notLeading() }
        let group = StopQueue.Group(name: "metadata", members: view.members)
        let hanging = withHangingWrites(.controller)
        let verdict = leaderState?.controllerStops.ask(
            id,
            isHindered: isHindered,
            groups: [group],
            hanging: hanging,
            now: clock.now
        ) { other in
            let peer = view.peers.first { $0.node.owner == other && view.isActive($0.node) }
            return peer.map { $0.session ?? StopQueue.unknownRun }
        }
        return verdict ?? .settling
    }

    private func reason(_ role: SenderRole, _ groups: [String], _ missed: [Int32]) -> String {
        guard !groups.isEmpty else { return "" }
        let hanging = withHangingWrites(role)
        let stuck = missed.filter { hanging.contains($0) }
        let named = (stuck.isEmpty ? missed : stuck).map { "\($0)" }.joined(separator: ", ")
        let cause = stuck.isEmpty ? "\(named) stops" : "\(named) cannot write"
        switch role {
        case .controller:
            return "without this one the controllers would lose their quorum while \(cause)"
        case .broker:
            let shown = groups.prefix(3) + (groups.count > 3 ? ["..."] : [])
            let count = groups.count == 1 ? "1 partition" : "\(groups.count) partitions"
            return """
                without this broker \(count) would lose the quorum while broker \(cause): \
                \(shown.joined(separator: ", "))
                """
        }
    }
}
