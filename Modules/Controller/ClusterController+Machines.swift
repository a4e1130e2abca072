import InterBroker
import InterBrokerProtocol
import Metadata
import Model

/// What a leader has heard of the machines of other daemons: their clocks, and controllers' disks
/// and certificates.
///
/// A clock is kept as its Unix time less the leader's uptime, in milliseconds: that stays the same
/// while time passes, and when the leader's own clock is set.
struct MachineWatch {
    fileprivate var brokerClocks: [BrokerID: Int64] = [:]
    fileprivate var controllers: [Int32: (disk: ClusterHealth.Disk?, clock: Int64)] = [:]
    fileprivate var hasHangingWrites: [Int32: Bool] = [:]
    fileprivate var failsToRead: [Int32: Bool] = [:]
    fileprivate var hasRefusedSettings: [Int32: Bool] = [:]
    fileprivate var releases: [ControllerID: String] = [:]
    fileprivate var settings: [ControllerID: [String: String]] = [:]
    fileprivate var certificateFaults: [ControllerID: [CertificateFault]] = [:]
    /// Where the controllers' log ended at the last look, and at the one before.
    fileprivate var logEnds: (last: LogIndex, before: LogIndex) = (0, 0)
    /// When the other controllers are asked again; nil while they are being asked.
    fileprivate var nextLook: Duration? = .zero
    /// Whether at the last look only other controllers heard brokers.
    fileprivate var wasCutOff = false
    /// How often this leader has tried to hand over because of that.
    fileprivate var handOvers = 0
    /// The controllers that were found at another address at the last look, and at the one before.
    var moved: (last: [MovedController], before: [MovedController]) = ([], [])

    /// Within this time a broker that reaches no leader asks all controllers again.
    static let searchTime = Duration.seconds(10)
}

/// What is wrong with a certificate of a controller.
struct CertificateFault {
    let id: ControllerID
    let what: String
    /// Whether it keeps other daemons from making new connections.
    let cutsOff: Bool

    var trouble: TroubleReport {
        TroubleReport(what: what, advice: CertificateReport.renewalAdvice)
    }
}

extension ClusterController {
    /// The time between two questions to each other controller.
    private static let machinePause = Duration.seconds(5)
    /// Clocks that differ by less count as equal; milliseconds.
    private static let clockTolerance: Int64 = 60_000

    private var uptime: Int64 { Int64(clock.now / Duration.milliseconds(1)) }

    /// A daemon's time as `MachineWatch` keeps it; years that no clock shows would overflow.
    private func kept(_ time: Int64) -> Int64 { min(max(time, 0), 1 << 50) - uptime }

    /// Notes a broker's clock; one of an older release, which tells none, agrees with this one.
    func noteClock(_ time: Int64?, of broker: BrokerID) {
        let time = kept(time ?? clock.unixMilliseconds)
        leaderState?.machines.brokerClocks[broker] = time
    }

    /// The clock that completes a majority of the online brokers; nil if too few were heard.
    private func middleClock(inOrder order: (Int64, Int64) -> Bool) -> Int64? {
        let online = store.metadata.onlineBrokers
        let heard = online.compactMap { leaderState?.machines.brokerClocks[$0.id] }
        return heard.sorted(by: order).dropFirst(online.count / 2).first
    }

    /// The clock that more than half of the online brokers have reached; nil if too few were heard.
    private var brokersClock: Int64? { middleClock(inOrder: >) }

    /// What that clock shows now, in Unix milliseconds; -1 if too few brokers were heard.
    ///
    /// One of several is too few: it may share its machine, and a wrong clock, with this leader.
    var brokersMilliseconds: Int64 {
        let metadata = store.metadata
        let isOneAway = metadata.brokers.contains { !$0.isOnline && !metadata.isLeaving($0.id) }
        if isOneAway, metadata.onlineBrokers.count == 1 { return -1 }
        return brokersClock.map { $0 + uptime } ?? -1
    }

    /// The time that more than half of the online brokers have not passed; nil if too few told it.
    var brokersLatestMilliseconds: Int64? { middleClock(inOrder: <).map { $0 + uptime } }

    /// Asks the other controllers from time to time how their machines are.
    func watchMachines() {
        guard let next = leaderState?.machines.nextLook, clock.now >= next else { return }
        let others = store.metadata.controllerReplicas.filter { $0.id != configuration.id }
        leaderState?.machines.nextLook = nil
        startTask { await $0.lookAtMachines(of: others) }
        replaceLoopbackAddresses()
    }

    private func lookAtMachines(of others: [ControllerReplica]) async {
        guard let asker = leaderState else { return }
        if let view = await proposer.quorum(), leaderState?.epoch == asker.epoch {
            leaderState?.machines.logEnds = (view.lastIndex, asker.machines.logEnds.last)
        }
        var successors: [NodeID] = []
        for other in others {
            let request = ControllerDiscoverRequest(wantsCertificates: true, wantsCondition: true)
            var found: ControllerCondition?
            var faults: [CertificateFault] = []
            do throws(InterBrokerError) {
                let told = try await discover(other.id, at: other.address, asker, request)
                found = told.condition
                faults = expired(told.certificates ?? [], of: other.id)
            } catch {
                // Raft's streams were opened earlier and go on, so nothing else shows this.
                if let fault = error.certificateFault {
                    let what = "no new connection to controller \(other.id) can be made: \(fault)"
                    faults = [CertificateFault(id: other.id, what: what, cutsOff: true)]
                }
            }
            leaderState?.machines.certificateFaults[other.id] = faults
            leaderState?.machines.hasHangingWrites[other.id.rawValue] = found?.hasHangingWrites
            leaderState?.machines.failsToRead[other.id.rawValue] = found?.failsToRead
            leaderState?.machines.hasRefusedSettings[other.id.rawValue] = found?.hasRefusedSettings
            leaderState?.machines.releases[other.id] = found?.release
            leaderState?.machines.settings[other.id] = found?.settings
            let machine = found.map {
                (disk: ClusterHealth.Disk(rawValue: $0.diskState), clock: kept($0.unixMilliseconds))
            }
            leaderState?.machines.controllers[other.id.rawValue] = machine
            if let found, found.hearsBrokers == true, other.state == .voting,
                found.diskState != ClusterHealth.Disk.full.rawValue,
                found.hasHangingWrites != true, found.failsToRead != true
            {
                successors.append(other.node)
            }
        }
        if leaderState?.epoch == asker.epoch { await handOverIfCutOff(to: successors) }
        let moved = await findMovedControllers(asker)
        if leaderState?.epoch == asker.epoch {
            leaderState?.machines.moved = (moved, asker.machines.moved.last)
        }
        let next = clock.now + Self.machinePause
        leaderState?.machines.nextLook = next
    }

    /// Lets a controller lead that brokers reach, if none reaches this one.
    ///
    /// One look is not enough: a broker that starts asks all controllers before it registers.
    private func handOverIfCutOff(to successors: [NodeID]) async {
        guard let state = leaderState else { return }
        let since = clock.now - MachineWatch.searchTime
        // A search counts as it does for the others, or leaders could hand over in a circle.
        let isReached =
            store.lastBrokerSearch.map { $0 > since } == true
            || store.metadata.brokers.contains { state.tracker.wasHeard($0.id, after: since) }
        leaderState?.machines.wasCutOff = !isReached && !successors.isEmpty
        guard !isReached, state.machines.wasCutOff, !successors.isEmpty else { return }
        // They are tried in turn, since one that is behind cannot take over.
        let node = successors[state.machines.handOvers % successors.count]
        leaderState?.machines.handOvers += 1
        LogLines.cutOffFromBrokers(successor: ControllerID(node.owner), logger)
        await proposer.transferLeadership(to: node)
    }

    private func expired(_ all: [CertificateReport], of id: ControllerID) -> [CertificateFault] {
        all.filter { $0.isOwnAndExpired(at: clock.unixMilliseconds) }.map {
            let what = "the \($0.purpose) certificate of controller \(id) has expired"
            return CertificateFault(id: id, what: what, cutsOff: $0.purpose == "peer")
        }
    }

    /// The release that a controller has named at the last look, if any.
    func knownRelease(of id: ControllerID) -> String? {
        id == configuration.id ? Release.version : leaderState?.machines.releases[id]
    }

    /// The settings that a controller has named at the last look, if any.
    func knownSettings(of id: ControllerID) -> [String: String]? {
        id == configuration.id ? configuration.commonSettings : leaderState?.machines.settings[id]
    }

    /// What is wrong with the certificates of all controllers.
    var certificateFaults: [CertificateFault] {
        var faults = leaderState?.machines.certificateFaults ?? [:]
        faults[configuration.id] = expired(configuration.certificates(), of: configuration.id)
        return store.metadata.controllerReplicas.flatMap { faults[$0.id] ?? [] }
    }

    /// Says so if a change has waited from one look to the next, and still does.
    ///
    /// The controllers still answer each other then, so nobody would find out by an election.
    func logTroubles(_ view: QuorumView) -> [TroubleReport] {
        guard let ends = leaderState?.machines.logEnds, view.applied < ends.before else {
            return []
        }
        let trouble = TroubleReport(
            what: "the controllers cannot store changes, not even that brokers come and go",
            advice: "Their disks are full, or hang. Free room there; what waits is then done by "
                + "itself. Deleting a topic does not help now: that has to be stored, too."
        )
        return [trouble]
    }

    /// The brokers or the controllers that answer, and whose writes hang.
    func withHangingWrites(_ role: SenderRole) -> Set<Int32> {
        guard let leaderState else { return [] }
        switch role {
        case .broker:
            let online = store.metadata.onlineBrokers.map(\.id)
            return Set(online.filter { leaderState.tracker.hasHangingWrites($0) }.map(\.rawValue))
        case .controller:
            var hangs = leaderState.machines.hasHangingWrites
            hangs[configuration.id.rawValue] = store.hasHangingWrites
            return Set(hangs.keys.filter { hangs[$0] == true })
        }
    }

    /// What is wrong with controllers' disks and settings, and with the clocks of all daemons.
    var machineTroubles: [TroubleReport] {
        guard var watch = leaderState?.machines else { return [] }
        let own = kept(clock.unixMilliseconds)
        watch.controllers[configuration.id.rawValue] = (store.disk, own)
        watch.hasHangingWrites[configuration.id.rawValue] = store.hasHangingWrites
        watch.failsToRead[configuration.id.rawValue] = store.failsToRead
        watch.hasRefusedSettings[configuration.id.rawValue] = store.hasRefusedSettings
        let metadata = store.metadata
        var clocks: [Int64] = watch.controllers.values.map { $0.clock }
        clocks += metadata.onlineBrokers.compactMap { watch.brokerClocks[$0.id] }
        let usual = Self.usualClock(of: clocks, inDoubt: brokersClock ?? own)
        var troubles: [TroubleReport?] = []
        for (id, machine) in watch.controllers.sorted(by: { $0.key < $1.key })
        where metadata.controllerReplicas.contains(where: { $0.id.rawValue == id }) {
            if watch.hasHangingWrites[id] == true { troubles.append(Self.hangingWrites(of: id)) }
            if watch.failsToRead[id] == true { troubles.append(Self.failingReads(of: id)) }
            if watch.hasRefusedSettings[id] == true {
                troubles.append(Self.refusedSettings(of: id))
            }
            troubles.append(Self.trouble(of: machine.disk, ofController: id))
            troubles.append(Self.trouble(ofClock: machine.clock - usual, of: "controller \(id)"))
        }
        for broker in metadata.onlineBrokers {
            let lead = (watch.brokerClocks[broker.id] ?? usual) - usual
            troubles.append(Self.trouble(ofClock: lead, of: "broker \(broker.id)"))
        }
        return troubles.compactMap { $0 }
    }

    /// The clock with which most of these agree.
    private static func usualClock(of clocks: [Int64], inDoubt first: Int64) -> Int64 {
        func votes(_ one: Int64) -> Int { clocks.count(where: { abs($0 - one) <= clockTolerance }) }
        return clocks.reduce(first) { votes($1) > votes($0) ? $1 : $0 }
    }

    private static func trouble(of disk: ClusterHealth.Disk?, ofController id: Int32)
        -> TroubleReport?
    {
        guard let disk, disk != .roomy else { return nil }
        return TroubleReport(
            what: "the disk of controller \(id) is \(disk == .full ? "full" : "nearly full")",
            advice: "Free room on the disk of its data directory, or enlarge it (see df and "
                + "df -i). When most controllers have none left, topics, users and rights cannot "
                + "change, and a broker that is restarted may refuse new idempotent producers."
        )
    }

    private static func hangingWrites(of id: Int32) -> TroubleReport {
        TroubleReport(
            what: "writes to the disk of controller \(id) do not return in time",
            advice: "Look at the disk: dmesg; iostat -x 1; smartctl -a. When most controllers "
                + "cannot write, topics and brokers cannot change."
        )
    }

    private static func failingReads(of id: Int32) -> TroubleReport {
        TroubleReport(
            what: "reads from the disk of controller \(id) fail or do not return",
            advice: "Look at its journal and at the disk: dmesg; smartctl -a. While it leads, "
                + "controllers that are behind may not catch up."
        )
    }

    private static func refusedSettings(of id: Int32) -> TroubleReport {
        TroubleReport(
            what: "the settings file of controller \(id) was refused at the last reload",
            advice: TroubleReport.refusedSettingsAdvice
        )
    }

    /// - Parameter lead: by how many milliseconds the clock is ahead.
    private static func trouble(ofClock lead: Int64, of daemon: String) -> TroubleReport? {
        guard abs(lead) > clockTolerance else { return nil }
        let direction = lead > 0 ? "ahead of" : "behind"
        return TroubleReport(
            what:
                "the clock of \(daemon) is \((abs(lead) + 500) / 1_000) s \(direction) the others",
            advice: "Compare the machines with timedatectl, and set the wrong one right. Until "
                + "then delayed messages may come too early or late, and old records may be kept."
                + " Some of that lasts longer: see \"clock\" in martlet-operations(7)."
        )
    }
}
