import InterBroker
import InterBrokerProtocol
import Metadata
import Model

// Orders to brokers: everything in the plan that is not in progress and does not wait for a retry.
extension ClusterController {
    /// Compares the metadata with what brokers report, and sends the orders that follow.
    ///
    /// A plan looks at all partitions. So while a request commits topic after topic, only ticks
    /// make one, and the orders for many topics go out together.
    func reconcile(isTick: Bool = false) {
        guard isTick || topicRequestCount == 0 else { return }
        let now = clock.now
        let hasChanged = leaderState?.awaited.update(
            from: store.metadata,
            at: now,
            wait: configuration.missingDirectoryWait
        )
        guard leaderState?.needsPlan == true || hasChanged == true, let leaderState else { return }
        self.leaderState?.needsPlan = false
        let plan = ReconcilePlan(
            store.metadata,
            acceptedCopies: leaderState.acceptedCopies,
            awaited: leaderState.awaited.ids,
            formerTerms: leaderState.formerTerms,
            leaders: leaderState.leaders
        ) { leaderState.tracker.report(of: $0) }
        self.leaderState?.orders.forgetFailures(besides: plan)
        logMissing(plan.missing)
        record(plan.running.filter { leaderState.orders.mayBegin($0, at: now) })
        replace(plan.lost.filter { leaderState.orders.mayBegin($0, at: now) })
        // A broker that has not called this leader yet would refuse. When it calls, a new plan is
        // made.
        func mayOrder(_ replica: ReplicaReference) -> Bool {
            leaderState.callers[replica.node.broker] != nil
                && leaderState.orders.mayBegin(replica, at: now)
        }
        let starts = plan.starts.filter { mayOrder($0.replica) }
        let purges = plan.purges.filter { mayOrder($0.replica) }
        let unknown = plan.unknown.filter { mayOrder($0.replica) }
        startPartitionRaftGroups(starts)
        stopPartitionRaftGroups(purges + unknown)
        addCopies()
        emptyLeavingBrokers()
    }

    private func logMissing(_ missing: [ReplicaReference]) {
        for replica in missing where leaderState?.missing.contains(replica) == false {
            let partition = store.metadata.partition(replica.group)
            let name = partition.map { "\($0.topic)/\($0.info.partition)" } ?? "a partition"
            LogLines.replicaMissing(replica, of: name, logger)
        }
        leaderState?.missing = Set(missing)
    }

    /// Names the brokers that do not run a new copy for which a move waits.
    ///
    /// Nothing else shows that: the partition still has all of its former copies.
    var moveTroubles: [TroubleReport] {
        let metadata = store.metadata
        guard metadata.reassignmentCount > 0 else { return [] }
        var names: [BrokerID: [String]] = [:]
        for replica in (leaderState?.missing ?? []).sorted() {
            guard let partition = metadata.partition(replica.group),
                partition.info.adding.contains(where: { $0.node == replica.node })
            else { continue }
            let name = "\(partition.topic)/\(partition.info.partition)"
            names[replica.node.broker, default: []].append(name)
        }
        return names.sorted { $0.key < $1.key }.map { broker, names in
            let more = names.count > 1 ? " and \(names.count - 1) more" : ""
            return TroubleReport(
                what: "a move waits: broker \(broker) does not run its new copy of "
                    + "\(names[0])\(more)",
                advice: "Restart that broker. If that does not help, move each such copy away and "
                    + "back with martlet cluster reassign. The controllers' journal names them."
            )
        }
    }

    /// Commits replicas that run already; the answer to an earlier leader's order was lost.
    private func record(_ running: [ReplicaReference]) {
        guard let epoch = leaderState?.epoch, !running.isEmpty else { return }
        for replica in running { leaderState?.orders.begin(replica) }
        startTask { controller in
            let isDone = await controller.commit(.replicasStarted(running)) != nil
            await controller.finish(isDone ? running : [], failed: isDone ? [] : running, epoch)
        }
    }

    /// Asks brokers to start these replicas: all brokers at the same time, one connection to each.
    func startPartitionRaftGroups(_ orders: [ReplicaOrder<StartPartitionRaftGroupRequest>]) {
        guard let leaderState, !orders.isEmpty else { return }
        LogLines.startingRaftGroups(Set(orders.map(\.replica.group)).count, logger)
        for (target, calls) in calls(orders) {
            let communicator = communicator(
                leaderState,
                to: leaderState.callers[BrokerID(target.id)]
            )
            startTask { controller in
                for call in calls {
                    let results = await communicator.sendStartPartitionRaftGroupRequests(
                        call.map(\.request),
                        to: target
                    )
                    let outcome = Outcome(call.map(\.replica), results)
                    await controller.started(outcome, on: target, in: leaderState.epoch)
                }
            }
        }
    }

    /// Asks brokers to stop these replicas, and to delete their data if the request says so.
    func stopPartitionRaftGroups(_ orders: [ReplicaOrder<StopPartitionRaftGroupRequest>]) {
        guard let leaderState, !orders.isEmpty else { return }
        LogLines.stoppingRaftGroups(Set(orders.map(\.replica.group)).count, logger)
        for (target, calls) in calls(orders) {
            let communicator = communicator(
                leaderState,
                to: leaderState.callers[BrokerID(target.id)]
            )
            startTask { controller in
                for call in calls {
                    let results = await communicator.sendStopPartitionRaftGroupRequests(
                        call.map(\.request),
                        to: target
                    )
                    let outcome = Outcome(call.map(\.replica), results)
                    let purged = Set(call.filter(\.request.purge).map(\.replica))
                    await controller.stopped(outcome, purged, on: target, in: leaderState.epoch)
                }
            }
        }
    }

    /// Groups the orders by broker and splits them into calls; notes that they are in progress.
    private func calls<Request>(
        _ orders: [ReplicaOrder<Request>]
    ) -> [(InterBrokerTarget, [[ReplicaOrder<Request>]])] {
        var byTarget: [(target: InterBrokerTarget, orders: [ReplicaOrder<Request>])] = []
        for order in orders {
            leaderState?.orders.begin(order.replica)
            if let place = byTarget.firstIndex(where: { $0.target == order.target }) {
                byTarget[place].orders.append(order)
            } else {
                byTarget.append((order.target, [order]))
            }
        }
        let size = configuration.ordersPerCallMax
        return byTarget.map { target, orders in
            let starts = stride(from: 0, to: orders.count, by: size)
            return (target, starts.map { Array(orders[$0..<min($0 + size, orders.count)]) })
        }
    }

    /// The results of the orders of one call.
    struct Outcome: Sendable {
        var done: [ReplicaReference] = []
        var failed: [ReplicaReference] = []
        /// Why the first failed order failed.
        var reason = ""

        init<Response>(
            _ replicas: [ReplicaReference],
            _ results: [Result<Response, InterBrokerError>]
        ) {
            for (position, replica) in replicas.enumerated() {
                let result = position < results.count ? results[position] : nil
                switch result {
                case .success: done.append(replica)
                case .failure(let error):
                    if failed.isEmpty { reason = error.description }
                    failed.append(replica)
                case nil: failed.append(replica)
                }
            }
        }
    }

    private func started(
        _ outcome: Outcome,
        on target: InterBrokerTarget,
        in epoch: ControllerEpoch
    ) async {
        guard leaderState?.epoch == epoch else { return }
        if !outcome.failed.isEmpty {
            LogLines.startsFailed(outcome.failed.count, on: target, outcome.reason, logger)
        }
        var failed = outcome.failed
        var done = outcome.done
        // Before the commit: after it, a replica that is absent from a broker's lists counts as
        // lost.
        leaderState?.tracker.started(done)
        if !done.isEmpty, await commit(.replicasStarted(done)) == nil {
            failed += done
            done = []
        }
        finish(done, failed: failed, epoch)
    }

    private func stopped(
        _ outcome: Outcome,
        _ purged: Set<ReplicaReference>,
        on target: InterBrokerTarget,
        in epoch: ControllerEpoch
    ) async {
        guard leaderState?.epoch == epoch else { return }
        if !outcome.failed.isEmpty {
            LogLines.stopsFailed(outcome.failed.count, on: target, outcome.reason, logger)
        }
        for replica in outcome.done {
            leaderState?.tracker.stopped(replica)
            if !purged.contains(replica) { LogLines.unknownGroupStopped(replica, logger) }
        }
        let metadata = store.metadata
        let report = leaderState?.tracker.report(of: BrokerID(target.id))
        let confirmed = outcome.done.filter {
            purged.contains($0) && !metadata.keepsTombstone(of: $0, report)
        }
        let isRecorded: Bool
        if confirmed.isEmpty {
            isRecorded = true
        } else {
            isRecorded = await commit(.replicasPurged(confirmed)) != nil
        }
        let unrecorded = isRecorded ? [] : confirmed
        finish(
            outcome.done.filter { !unrecorded.contains($0) },
            failed: outcome.failed + unrecorded,
            epoch
        )
    }

    /// Notes the results of orders; failed ones are planned again after a delay.
    func finish(
        _ done: [ReplicaReference],
        failed: [ReplicaReference],
        _ epoch: ControllerEpoch
    ) {
        guard leaderState?.epoch == epoch else { return }
        for replica in done { leaderState?.orders.succeed(replica) }
        for replica in failed { leaderState?.orders.fail(replica, at: clock.now) }
        // An order that had to wait for this one may be due now, for example a deletion.
        leaderState?.needsPlan = true
        // The brokers of a new topic answer at about the same time, and one plan after the last
        // answer is enough. If an answer is late, the next tick makes the plan.
        if leaderState?.orders.isAnyUnderWay == false { reconcile() }
    }
}
