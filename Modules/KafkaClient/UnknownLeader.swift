/// A partition that has a leader, while a broker names none or another one.
struct UnknownLeader: Hashable {
    /// The broker that is wrong.
    let broker: Int32
    let partition: PartitionName
    /// The epoch of the real leader.
    let epoch: Int32

    /// Compares what each broker says with what leaders say of themselves.
    ///
    /// Brokers that hear no controllers are left out: they can neither learn nor report leaders.
    static func all(in views: [BrokerView]) -> Set<UnknownLeader> {
        let views = views.filter { $0.condition?.lacksControllers != true }
        let topics = ClusterDescription(joining: views)?.topics ?? []
        let byName = Dictionary(topics.map { ($0.name, $0) }) { first, _ in first }
        var found: Set<UnknownLeader> = []
        for view in views {
            for topic in view.cluster.topics {
                for told in topic.partitions {
                    guard let real = byName[topic.name]?.partition(told.id), real.leader >= 0,
                        real.leader != told.leader
                    else { continue }
                    let name = PartitionName(topic.name, told.id)
                    found.insert(
                        UnknownLeader(broker: view.broker, partition: name, epoch: real.leaderEpoch)
                    )
                }
            }
        }
        return found
    }
}
