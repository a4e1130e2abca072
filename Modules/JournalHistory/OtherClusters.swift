// After its installation each machine is a cluster of its own, with the same numbers for daemons,
// groups and changes. Its journal keeps these entries when it joins another cluster.
extension [JournalEntry] {
    /// Of the clusters that tell of a subject, the one that most machines belong to at the end.
    ///
    /// Of equal ones it is the one that told of it last. The entries are in order of time.
    func mainCluster(with subject: LeaderHistory.Subject) -> String? {
        var clusterOfHost: [String: String] = [:]
        var lastTimes: [String: Int64] = [:]
        for entry in self {
            guard let cluster = entry.cluster else { continue }
            clusterOfHost[entry.host] = cluster
            if case .partition(let topic, let number) = subject, !entry.isAbout(topic, number) {
                continue
            }
            lastTimes[cluster] = entry.time
        }
        let ranks = lastTimes.map { cluster, time in
            (hosts: clusterOfHost.count { $0.value == cluster }, time: time, cluster: cluster)
        }
        return ranks.max(by: <)?.cluster
    }

    /// Leaves out the entries of processes that name another cluster; nil leaves out none.
    func keeping(cluster: String?) -> Self {
        guard let cluster else { return self }
        let strangers = Set(lazy.filter { ($0.cluster ?? cluster) != cluster }.map(\.writer))
        return filter { $0.cluster == cluster || !strangers.contains($0.writer) }
    }

    /// Leaves out what seems to come from another cluster; the entries are in order of time.
    ///
    /// This is for entries that do not name their cluster. Not all of them are found.
    func withoutOtherClusters(than subject: LeaderHistory.Subject, group: UInt64?) -> Self {
        guard case .partition(let topic, let number) = subject, let group else { return self }
        var times: [UnitBroker: (first: Int64, last: Int64)] = [:]
        var members: Set<UnitBroker> = []
        for entry in self {
            guard let broker = UnitBroker(entry) else { continue }
            times[broker, default: (entry.time, entry.time)].last = entry.time
            if entry.group == group, entry.isAbout(topic, number) { members.insert(broker) }
        }
        // These have never named the partition, and their unit went on under another number.
        let strangers = times.filter { broker, time in
            !members.contains(broker)
                && times.contains { $0.key.place == broker.place && $0.value.first > time.last }
        }
        return filter { entry in
            if let broker = UnitBroker(entry), strangers[broker] != nil { return false }
            guard entry.group == group, entry.fields["MARTLET_TOPIC"] != nil else { return true }
            return entry.isAbout(topic, number)
        }
    }
}

/// A broker's number, as one unit of one machine has used it.
private struct UnitBroker: Hashable {
    let place: [String]
    let number: Int64

    init?(_ entry: JournalEntry) {
        guard let number = entry.number("MARTLET_BROKER"), let unit = entry.fields["_SYSTEMD_UNIT"]
        else { return nil }
        self.number = number
        place = [entry.host, unit]
    }
}
