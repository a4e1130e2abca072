import InterBrokerProtocol
import Logging
import Metadata
import Model
import NIOCore

/// Says which broker is asked next whether settings have changed, while no controller tells that.
///
/// A broker that is cut off from the controllers goes on leading. By settings that were replaced it
/// could delete records, drop dead letters or deliver delayed messages at once. It cannot just stop
/// all of that: when the controllers are down nothing changes, and the disks must not fill up.
/// The answers also tell of new topics, and of replicas here that wait to be deleted.
struct SettingsPoll {
    /// The brokers whose answers are awaited.
    var asked: Set<BrokerID> = []
    /// The newest metadata whose removed replicas were heard of, so that a list travels only once.
    var removalsVersion: MetadataVersion = 0
    private var last: BrokerID?

    /// The next one of `brokers` that is not being asked; each has its turn.
    mutating func next(of brokers: [BrokerID]) -> BrokerID? {
        let free = brokers.filter { !asked.contains($0) }.sorted()
        last = free.first { one in last.map { one > $0 } ?? true } ?? free.first
        return last
    }
}

extension Broker {
    /// Whether this broker has controllers, and hears no leader of theirs.
    var lacksControllers: Bool { (controllers?.standing ?? .led) != .led }

    /// Asks one other broker if that is due; once a second, and only on the first shard.
    func pollSettings() {
        guard lacksControllers else {
            settingsPoll.removalsVersion = 0
            return
        }
        let brokers = metadata.cluster.brokers.map(\.id).filter { $0 != options.brokerID }
        guard let other = settingsPoll.next(of: brokers) else { return }
        settingsPoll.asked.insert(other)
        let known = max(metadata.version, settingsPoll.removalsVersion)
        call(other, GetSettingsVersionRequest(removalsVersion: known)) { [weak self] answer in
            guard let self else { return }
            settingsPoll.asked.remove(other)
            guard let answer, lacksControllers else { return }
            follow(answer, of: other)
        }
    }

    private func follow(_ answer: GetSettingsVersionResponse, of other: BrokerID) {
        // Older metadata than these may have a history that was lost with the controllers.
        if let removed = answer.removed, removed.version > metadata.version {
            settingsPoll.removalsVersion = max(settingsPoll.removalsVersion, removed.version)
            shard.stopReplicas(removed, toldBy: other)
            others.tellAll { $0.shard.stopReplicas(removed, toldBy: other) }
        }
        if let next = answer.nextGroupID, next > metadata.cluster.nextGroupID {
            handCoordinators(to: other, at: .now())
            others.tellAll { $0.handCoordinators(to: other, at: .now()) }
        }
        guard answer.version > metadata.version, shard.hasCaughtUp else { return }
        BrokerLogLines.settingsMayBeOld(other, logger)
        shard.hasCaughtUp = false
        others.tellAll { $0.shard.hasCaughtUp = false }
    }
}

extension BrokerLogLines {
    static func settingsMayBeOld(_ other: BrokerID, _ logger: Logger) {
        logger.warning(
            """
            Broker \(other) may know newer settings than this one. Until a controller leader \
            answers, this broker deletes no old records and gives up no messages
            """
        )
    }
}
