import InterBroker
import InterBrokerProtocol
import Metadata
import Model
import Telemetry

// Pushes changes of the metadata to brokers, one push at a time to each.
extension ClusterController {
    /// Begins a push to every online broker that lacks something.
    ///
    /// A broker that has not called this leader yet would refuse the push. It calls within a
    /// second.
    func push() {
        guard let leaderState else { return }
        let now = clock.now
        for broker in store.metadata.onlineBrokers {
            guard let caller = leaderState.callers[broker.id],
                let push = self.leaderState?.pushes.begin(
                    to: broker.id,
                    store,
                    leaderState.leaders,
                    at: now
                )
            else { continue }
            let target = InterBrokerTarget(id: broker.id.rawValue, address: broker.peerAddress)
            let communicator = communicator(
                leaderState,
                to: caller,
                limit: push.timeout(short: configuration.pushTimeout)
            )
            startTask { controller in
                let answer: MetadataChangedResponse?
                var refusal: Refusal?
                do throws(InterBrokerError) {
                    answer = try await communicator.send(push.request, to: target)
                } catch {
                    answer = nil
                    if case .refused(let reason) = error { refusal = reason }
                }
                await controller.pushed(push, to: broker.id, answer, refusal, in: leaderState.epoch)
            }
        }
    }

    /// Names the brokers that call this leader, and do not take its calls.
    var reachTroubles: [TroubleReport] {
        guard let leaderState else { return [] }
        return store.metadata.onlineBrokers.compactMap { broker -> TroubleReport? in
            guard let since = leaderState.pushes.outOfReachSince(broker.id),
                leaderState.tracker.wasHeard(broker.id, after: since)
            else { return nil }
            if leaderState.pushes.cannotStoreEpoch(broker.id) {
                return TroubleReport(
                    what: "broker \(broker.id) refuses the orders of controller "
                        + "\(configuration.id), since it cannot write to its first data directory",
                    advice: "Copies cannot start or be deleted there. See whether that disk has "
                        + "room (df) and inodes (df -i), and whether the broker may write to it."
                )
            }
            return TroubleReport(
                what: "controller \(configuration.id) hears broker \(broker.id), but cannot "
                    + "reach it at \(broker.peerAddress)",
                advice: "New copies cannot start there. Look at that broker's journal, at its "
                    + "peer_allow_list, advertised.peer and peer certificate, and at firewalls."
            )
        }
    }

    private func pushed(
        _ push: PushTable.Push,
        to broker: BrokerID,
        _ answer: MetadataChangedResponse?,
        _ refusal: Refusal?,
        in epoch: ControllerEpoch
    ) {
        guard leaderState?.epoch == epoch else { return }
        if let answer {
            metrics.pushes.add()
            let version = answer.metadataVersion
            leaderState?.pushes.succeed(push, to: broker, holding: version, at: clock.now)
        } else {
            metrics.pushesFailed.add()
            leaderState?.pushes.fail(to: broker, at: clock.now, refusal: refusal)
        }
        self.push()
        checkWaiters()
    }
}
