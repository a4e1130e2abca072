import BrokerServer
import Daemon
import DaemonAssembly
import InterBrokerProtocol
import NIOCore

// An orderly stop: what it waits for, and how the other daemons learn of it.
extension BrokerDaemon {
    /// How long clients are still answered after the leaders have moved, so that they learn of the
    /// new leaders before their connections close.
    private static let redirectTime = Duration.milliseconds(500)

    /// Which partitions would lose their quorum with this broker.
    ///
    /// The broker knows which replicas are offline; the controllers know who else wants to stop.
    func stopObstacle() async -> String? {
        guard let parts = recovered.parts else { return nil }
        let obstacle = await parts.broker.stopObstacle
        let answer = await parts.link.mayStop(isHindered: obstacle != nil, within: .seconds(1))
        let isNeeded = await parts.broker.isNeededByOthers
        return common.stopObstacle(obstacle, answer: answer, isNeeded: isNeeded)
    }

    /// Lets other replicas take over before this one goes; waits a short while for them.
    func moveLeadersAway() async {
        guard let parts = recovered.parts else { return }
        let broker = parts.broker
        let leaders = await broker.knownLeaders
        let hasMoved = await parts.raft.moveLeadersAway(within: .seconds(3), knowing: leaders) {
            await !broker.isElecting
        }
        guard hasMoved else { return }
        if await broker.hasClients { try? await Task.sleep(for: Self.redirectTime) }
    }

    /// Tells the controllers that this broker stops, so that they need not wait for a timeout.
    public func leave() async {
        guard let parts = recovered.parts else { return }
        await parts.link.leave(within: .seconds(2))
    }
}
