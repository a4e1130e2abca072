import Metadata
import Model

/// How many partitions each broker holds, and how many it may hold.
struct BrokerCapacity {
    private var held: [BrokerID: Int] = [:]
    private let limit: Int

    init(_ metadata: ClusterMetadata, limit: Int) {
        self.limit = limit
        for topic in metadata.topics {
            for info in topic.partitions {
                for replica in info.desired { held[replica.broker, default: 0] += 1 }
            }
        }
    }

    /// Adds new replicas; throws a failure that names the setting if a broker would hold too many.
    mutating func add(_ assignments: [[BrokerID]]) throws(RequestFailure) {
        for broker in assignments.joined() { held[broker, default: 0] += 1 }
        for broker in Set(assignments.joined()).sorted() {
            guard let count = held[broker], count > limit else { continue }
            throw RequestFailure(
                .policyViolation,
                """
                Broker \(broker) would hold \(count) partitions, and the controllers' setting \
                partitions_per_broker_max allows \(limit).
                """
            )
        }
    }
}

extension ClusterController {
    /// Whether all brokers that could get copies have told of their disks.
    ///
    /// After a start of this leader or of a broker, that takes until the next heartbeat.
    var knowsFullBrokers: Bool {
        let metadata = store.metadata
        return metadata.onlineBrokers.allSatisfy {
            metadata.isLeaving($0.id) || leaderState?.diskReporters[$0.id] == $0.session
        }
    }

    /// Notes what a broker says of its disks; moves may have waited for that, or for room.
    func noteDisks(of broker: BrokerID, in session: SessionID, areFull: Bool) {
        let isFirst = leaderState?.diskReporters.updateValue(session, forKey: broker) != session
        if isFirst { leaderState?.needsPlan = true }
        if areFull {
            leaderState?.fullBrokers.insert(broker)
        } else if leaderState?.fullBrokers.remove(broker) != nil {
            leaderState?.needsPlan = true
        }
    }

    /// Commits which data directories of a broker are full, if it has a choice among several.
    func noteFullDirectories(_ reported: [DirectoryID], of broker: BrokerInfo) {
        let choices: [DirectoryID] = broker.moreDirectories == nil ? [] : broker.directories
        let full = choices.filter { reported.contains($0) }
        let recorded: [DirectoryID] = broker.fullDirectories ?? []
        if full == recorded { leaderState?.unrecordedDisks.remove(broker.id) }
        guard store.metadata.featureLevel >= FeatureLevel.fullDirectories, full != recorded,
            leaderState?.recordingDisks.insert(broker.id).inserted == true
        else { return }
        let change = FullDirectories(run: BrokerRun(broker), directories: full)
        startTask { await $0.recordDisks(change) }
    }

    /// After a failure each heartbeat tries again, but only the first failure is logged.
    ///
    /// A controller often shares the disk that is full, and refuses for as long as that lasts.
    private func recordDisks(_ change: FullDirectories) async {
        let (broker, command) = (change.run.broker, MetadataCommand.directoriesFull(change))
        do {
            _ = try await proposer.propose(command)
        } catch {
            let isFirst = leaderState?.unrecordedDisks.insert(broker).inserted == true
            if isFirst { LogLines.proposalFailed(command.name, "\(error)", logger) }
        }
        leaderState?.recordingDisks.remove(broker)
    }

    /// Begins to choose the brokers for the topics of one request.
    func makePlacing() -> TopicPlacing {
        TopicPlacing(
            replicasMax: configuration.partitionsPerBrokerMax,
            fullBrokers: leaderState?.fullBrokers ?? []
        )
    }

    /// Throws if brokers would hold too many replicas.
    func checkCapacity(
        for assignments: [[BrokerID]],
        in metadata: ClusterMetadata
    ) throws(RequestFailure) {
        var capacity = BrokerCapacity(metadata, limit: configuration.partitionsPerBrokerMax)
        try capacity.add(assignments)
    }
}
