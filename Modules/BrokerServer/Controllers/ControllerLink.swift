public import InterBroker
public import InterBrokerProtocol
public import Logging
public import Metadata
public import Model
import Synchronization

/// This broker's way to the controllers: finds their leader and asks it things.
///
/// Holds no connection: every call is one of InterBroker's stateless functions. What it keeps is
/// an address book: which controller led when it was last heard of.
/// - Thread: any; an actor, for control work only.
public actor ControllerLink {
    /// Makes a communicator for a caller.
    ///
    /// The duration limits each call; if it is nil, the limit of the settings holds.
    public typealias MakeCommunicator =
        @Sendable (InterBrokerCaller, Duration?) -> any InterBrokerCommunicator

    /// What the link needs to know.
    public struct Configuration: Sendable {
        /// This broker.
        public var broker: BrokerID
        /// The configured controllers: where to look for the others.
        public var controllers: [InterBrokerTarget]
        /// What clients and peers are told of this broker.
        public var registration: RegisterBrokerRequest
        /// Between two heartbeats; 1 s.
        public var heartbeatInterval: Duration = .seconds(1)
        /// How long new leaders are gathered before they are reported; 50 ms.
        public var reportDelay: Duration = .milliseconds(50)
        /// Between two attempts to find a controller leader; 200 ms.
        public var retryInterval: Duration = .milliseconds(200)
        /// How long a controller may be silent before another one is asked; 2 s, which is less
        /// than the time after which a silent broker counts as offline.
        public var patience: Duration = .seconds(2)
        /// Told of the cluster when this broker joins it, before anything else happens in it.
        public var adopt: @Sendable (ClusterID) async throws -> Void = { _ in }
        /// Told why this broker can never belong to the cluster as it is.
        public var rejected: @Sendable (String) -> Void = { _ in }
        /// Told that this broker was decommissioned and is not needed any more.
        public var removed: @Sendable (String) -> Void = { _ in }
        /// How far the log of the data directory has come; nil if nobody is to know.
        public var logAge: @Sendable () -> LogAge? = { nil }
        /// When a person accepted an older copy of it last; see ``AcceptedCopies``.
        public var acceptance: UInt32 = 0
        /// How far the logs of the further data directories have come.
        public var furtherLogs: @Sendable () -> [FurtherLog] = { [] }
        /// Lets the orders of the leader through that this link has called; nil where none come.
        public var orders: OrderGate?

        /// Describes a broker and its controllers.
        public init(
            broker: BrokerID,
            controllers: [InterBrokerTarget],
            registration: RegisterBrokerRequest
        ) {
            self.broker = broker
            self.controllers = controllers
            self.registration = registration
        }
    }

    let configuration: Configuration
    let logger: Logger
    let state: BrokerStateFile
    private let makeCommunicator: MakeCommunicator
    /// For all calls that clients cause, so that heartbeats do not wait behind them.
    private let clientsTurns = HandshakeTurns()
    private var leader: InterBrokerTarget?
    /// The addresses of ``controllers`` at which one of another cluster has answered.
    private var strangers: [String: ClusterID] = [:]
    /// The addresses of those that said at the last search that their disks are full.
    private var full: Set<String> = []
    /// Whether this run of the process is registered with the current leader.
    var isRegistered = false
    /// The data directories that were let in as older copies since this process started.
    var acceptedCopies: [DirectoryID] = []
    /// How many heartbeats in a row were answered with older metadata than this broker has.
    var olderAnswers = 0
    var metadataWatch = MetadataWatch()
    /// How many more searches of a new broker may find no leader without a warning: about 5 s.
    private var quietSearches = 25
    /// Whether the leader is lost, and the journal does not say so yet.
    private var isWarningDue = false
    private let lastStanding = Mutex(ClusterHealth.Controllers.led)

    /// Makes a link; `run` does its regular work for a broker.
    public init(
        _ configuration: Configuration,
        state: BrokerStateFile,
        logger: Logger,
        makeCommunicator: @escaping MakeCommunicator
    ) {
        precondition(!configuration.controllers.isEmpty, "no controllers are configured")
        self.configuration = configuration
        self.state = state
        self.logger = logger
        self.makeCommunicator = makeCommunicator
    }

    /// All possible controllers: first those that the metadata named last, then those of the
    /// settings.
    var controllers: [InterBrokerTarget] {
        let known = state.controllers
        return known + configuration.controllers.filter { !known.contains($0) }
    }

    /// Remembers who the controllers are, for the time when those of the settings are gone.
    func remember(_ controllers: [InterBrokerTarget]) async {
        guard !controllers.isEmpty, controllers != state.controllers else { return }
        do {
            try await state.save(controllers)
            BrokerLogLines.controllersKnown(controllers, logger)
        } catch {
            BrokerLogLines.controllersUnreachable("cannot store where they are: \(error)", logger)
        }
    }

    /// How the controllers were found when they were last asked for anything.
    public nonisolated var standing: ClusterHealth.Controllers { lastStanding.withLock { $0 } }

    /// Notes how the controllers are found.
    func note(_ standing: ClusterHealth.Controllers) { lastStanding.withLock { $0 = standing } }

    /// Whether no controller leads as far as this broker can tell.
    public nonisolated var isAlone: Bool { [.leaderless, .unreachable].contains(standing) }

    /// What the controllers last said to this broker's registration.
    public enum Admission: Equatable, Sendable {
        /// Nothing yet.
        case unheard
        /// It belongs to the cluster.
        case member
        /// It does not, as it is now.
        case rejected(Refusal)
    }

    /// What the controllers last said to this broker's registration.
    public nonisolated var admission: Admission { lastAdmission.withLock { $0 } }
    private let lastAdmission = Mutex(Admission.unheard)

    /// Takes note of an answer to the registration; a new refusal stands in the journal once.
    func note(_ admission: Admission) {
        let former = lastAdmission.withLock { last in
            defer { last = admission }
            return last
        }
        guard case .rejected(let refusal) = admission else { return note(.led) }
        note(.refusing(refusal.description))
        if case .rejected(let earlier) = former, earlier.error == refusal.error { return }
        BrokerLogLines.registrationRefused(refusal, by: leaderAddress, logger)
        if refusal.isDecommissioned {
            configuration.removed(refusal.message)
        } else if refusal.endsDaemon {
            configuration.rejected(refusal.message)
        }
    }

    private func communicator(
        within limit: Duration?,
        for requester: Requester? = nil,
        turns: HandshakeTurns?
    ) -> any InterBrokerCommunicator {
        var caller = InterBrokerCaller(
            role: .broker,
            id: configuration.broker.rawValue,
            clusterID: state.clusterID,
            requester: requester
        )
        caller.turns = turns
        return makeCommunicator(caller, limit)
    }

    /// Asks the controller leader, following its successors until `attempts` are used up.
    ///
    /// A request is sent again only where the one before it was refused by a controller that does
    /// not lead, or never reached one: what might have taken effect is not repeated. A broker
    /// that belongs to no cluster yet registers first; everything else waits for that.
    ///
    /// - Parameters:
    ///   - requester: the client's user who wants it; nil if it is this broker itself.
    ///   - limit: the time for each attempt; that of the settings if nil.
    ///   - checksFirst: whether the leader must answer a short question before it gets the request.
    public func ask<Request: InterBrokerRequest>(
        _ request: Request,
        for requester: Requester? = nil,
        attempts: Int = 10,
        within limit: Duration? = nil,
        checksFirst: Bool = false
    ) async throws(InterBrokerError) -> Request.Response {
        let turns = requester == nil ? nil : clientsTurns
        let searchEnd = ContinuousClock.now + configuration.patience * 3
        var last: InterBrokerError?
        for attempt in 0..<attempts {
            if attempt > 0 { try? await Task.sleep(for: configuration.retryInterval) }
            guard !Task.isCancelled else { break }
            guard state.clusterID != nil || request is RegisterBrokerRequest else {
                last = .refused(Refusal("this broker is not registered with a controller yet"))
                continue
            }
            guard let target = await findLeader(turns: turns) else {
                // Each search waits for machines that are off. After all attempts a client would
                // have given up, and would take this broker for the silent one.
                if requester != nil, ContinuousClock.now >= searchEnd { break }
                continue
            }
            if checksFirst, await isSilent(target, turns: turns) {
                forgetLeader(target)
                last = nil
                continue
            }
            do {
                let answer = try await communicator(within: limit, for: requester, turns: turns)
                    .send(request, to: target)
                if isRegistered { note(.led) }
                return answer
            } catch {
                last = error
                // The caller has given up: the error says nothing about the leader.
                if Task.isCancelled { throw error }
                guard await mayAskAgain(error, target) else { throw error }
                // A leader that cannot be reached counts as none, even if other controllers still
                // name it.
                if case .connectFailed = error { last = nil }
                if case .refused(let refusal) = error, refusal.isFromAnotherCluster { last = nil }
            }
        }
        // A controller with a full disk may be elected and never begin to lead. Then the full disks
        // say more than its refusal.
        if case .refused(let refusal)? = last, refusal.isNotControllerLeader, !full.isEmpty {
            last = nil
        }
        let addresses = controllers.map(\.address).map { address -> String in
            if strangers[address] != nil { return "\(address) (of another cluster)" }
            return full.contains(address) ? "\(address) (its disk is full)" : address
        }
        throw last ?? .noControllerLeader(addresses: addresses.joined(separator: ", "))
    }

    /// Whether a controller cannot be reached, or takes a question and says nothing.
    ///
    /// The kernel takes requests for a frozen process. A change that lies there cannot be sent to
    /// the next leader, because nobody knows whether it was made.
    private func isSilent(_ target: InterBrokerTarget, turns: HandshakeTurns?) async -> Bool {
        do throws(InterBrokerError) {
            _ = try await communicator(within: configuration.patience, turns: turns)
                .send(ControllerDiscoverRequest(), to: target)
            return false
        } catch {
            switch error {
            case .deadlineExceeded, .connectFailed: return !Task.isCancelled
            default: return false
            }
        }
    }

    /// Learns from an error about the controller that was asked, and says whether the request may
    /// be sent to another one.
    private func mayAskAgain(_ error: InterBrokerError, _ asked: InterBrokerTarget) async -> Bool {
        switch error {
        case .refused(let refusal) where refusal.isNotControllerLeader:
            forgetLeader(asked)
            adopt(refusal.leaderID, refusal.leaderAddress)
            return true
        case .refused(let refusal) where refusal.isFromAnotherCluster || refusal.isForAnother:
            forgetLeader(asked)
            return true
        case .missingAddress, .connectFailed:
            forgetLeader(asked)
            return true
        case .deadlineExceeded, .connectionClosed, .badAnswer:
            forgetLeader(asked)
            return false
        case .badRequest, .refused, .cannotListen, .noControllerLeader: return false
        }
    }

    /// Forgets the leader; the next call looks for one.
    ///
    /// A new leader that another call has found meanwhile is kept.
    private func forgetLeader(_ asked: InterBrokerTarget) {
        guard leader == nil || leader == asked else { return }
        leader = nil
        isRegistered = false
    }

    private func adopt(_ id: ControllerID?, _ address: String?) {
        guard let id, let address, !address.isEmpty else { return }
        leader = InterBrokerTarget(id: id.rawValue, address: address)
        leaderAddress = address
    }

    /// The known leader, or else the newest one that the controllers of this cluster name.
    private func findLeader(turns: HandshakeTurns?) async -> InterBrokerTarget? {
        if let leader { return leader }
        var answers: [Discovery] = []
        var found: [String: ClusterID] = [:]
        let discovered = await discover(turns: turns)
        let fullState = ClusterHealth.Disk.full.rawValue
        full = Set(
            discovered.filter { (try? $0.1.get())?.condition?.diskState == fullState }
                .map { $0.0.address }
        )
        for (controller, answer) in discovered {
            guard case .success(let told) = answer, let theirs = otherCluster(told) else {
                answers.append(answer)
                continue
            }
            found[controller.address] = theirs
            if strangers[controller.address] != theirs, let ours = state.clusterID {
                BrokerLogLines.strangeController(controller, theirs: theirs, ours: ours, logger)
            }
        }
        // Another call may have found it meanwhile.
        if leader == nil {
            let known = answers.compactMap { try? $0.get() }.filter { $0.leaderAddress != nil }
            // Of several answers with the same epoch, the leader's own comes first.
            let ordered = known.filter { isLeader($0) } + known
            if let newest = ordered.max(by: { $0.epoch < $1.epoch }) {
                adopt(newest.leaderID, newest.leaderAddress)
            }
        }
        // Where a leader was found, the others were not waited for.
        strangers = leader == nil ? found : strangers.merging(found) { $1 }
        // Others may name a leader for as long as only this broker does not reach it.
        let failed = discovered.filter { (try? $0.1.get()) == nil }.map { $0.0.address }
        let isCutOff = !isRegistered && failed.contains(leaderAddress)
        if leader == nil || isCutOff { logUnreachable(answers) }
        return leader
    }

    /// Turns to another controller that leads in a newer epoch than the known leader, if any does.
    ///
    /// A controller with old data may lead beside the real one, and would never send a broker on.
    func turnToNewerLeader() async {
        guard let present = leader else { return }
        let answers = await discover(turns: nil, waitsForAll: true).compactMap { try? $0.1.get() }
        let leaders = answers.filter { isLeader($0) && $0.leaderAddress != present.address }
        let epoch = answers.filter { $0.leaderAddress == present.address }.map(\.epoch).max()
        guard leader == present, let epoch,
            let newest = leaders.max(by: { $0.epoch < $1.epoch }), newest.epoch > epoch
        else { return }
        forgetLeader(present)
        adopt(newest.leaderID, newest.leaderAddress)
    }

    private typealias Discovery = Result<ControllerDiscoverResponse, InterBrokerError>

    /// Asks all controllers at once who leads, until the leader itself answers, or all have.
    private func discover(
        turns: HandshakeTurns?,
        waitsForAll: Bool = false
    ) async -> [(InterBrokerTarget, Discovery)] {
        let communicator = communicator(within: configuration.patience, turns: turns)
        return await withTaskGroup(of: (InterBrokerTarget, Discovery).self) { group in
            for controller in controllers {
                group.addTask {
                    do throws(InterBrokerError) {
                        let request = ControllerDiscoverRequest(wantsCondition: true)
                        var answer = try await communicator.send(request, to: controller)
                        // A leader that has moved names its old address until the new one is
                        // committed, and the command for that goes through a broker.
                        if self.isLeader(answer) { answer.leaderAddress = controller.address }
                        return (controller, .success(answer))
                    } catch {
                        return (controller, .failure(error))
                    }
                }
            }
            var answers: [(InterBrokerTarget, Discovery)] = []
            for await answer in group {
                answers.append(answer)
                if waitsForAll { continue }
                // Controllers on machines that are gone need not be waited for.
                if case .success(let found) = answer.1, isLeader(found) { group.cancelAll() }
            }
            return answers
        }
    }

    /// The cluster of a controller, if that is not the cluster of this broker.
    ///
    /// A controller that has lost its data may have begun a new cluster, and leads that one.
    private nonisolated func otherCluster(_ answer: ControllerDiscoverResponse) -> ClusterID? {
        guard let ours = state.clusterID, answer.clusterID != ours else { return nil }
        return answer.clusterID
    }

    /// What each controller says of its certificates, in order of their numbers.
    func certificates() async -> [ControllerCertificates] {
        let communicator = communicator(within: configuration.patience, turns: clientsTurns)
        let request = ControllerDiscoverRequest(wantsCertificates: true)
        // The settings may still name controllers that were removed.
        let known = state.controllers.isEmpty ? configuration.controllers : state.controllers
        return await withTaskGroup(of: ControllerCertificates.self) { group in
            for controller in known {
                group.addTask {
                    do throws(InterBrokerError) {
                        let found = try await communicator.send(request, to: controller)
                        let old = Refusal("its release does not tell")
                        return (
                            controller.id, found.certificates.map { .success($0) } ?? .failure(old)
                        )
                    } catch {
                        var text = error.description
                        // The fixed words of this error call every daemon a broker.
                        if case .connectFailed(let address, let reason) = error {
                            text = "failed to connect to controller \(address): \(reason)"
                        }
                        return (controller.id, .failure(Refusal(text)))
                    }
                }
            }
            var answers: [ControllerCertificates] = []
            for await answer in group { answers.append(answer) }
            return answers.sorted { $0.id < $1.id }
        }
    }

    /// Whether a controller says that it leads itself, and none that is newer was heard of.
    private nonisolated func isLeader(_ answer: ControllerDiscoverResponse) -> Bool {
        answer.controllerID != nil && answer.controllerID == answer.leaderID
            && answer.epoch >= state.controllerEpoch && otherCluster(answer) == nil
    }

    private func logUnreachable(_ answers: [Discovery]) {
        let isAnswered = answers.contains { (try? $0.get()) != nil }
        if !isAlone { isWarningDue = true }
        note(isAnswered ? .leaderless : .unreachable)
        // Controllers need more than a second to begin a cluster, and one that is installed
        // together with this broker may not listen yet. That is no trouble.
        let isPortClosed = answers.contains {
            if case .failure(let error) = $0 { error.isPortClosed } else { false }
        }
        if state.clusterID == nil, isAnswered || isPortClosed, quietSearches > 0 {
            quietSearches -= 1
            return
        }
        guard isWarningDue else { return }
        isWarningDue = false
        var reason = answers.isEmpty ? "all are of another cluster" : "they know no leader"
        for answer in answers {
            if case .failure(let error) = answer { reason = error.description }
        }
        BrokerLogLines.controllersUnreachable(reason, logger)
    }

    /// The address of the leader that was found last, for a line in the log.
    ///
    /// It is kept when the leader is forgotten: one call may fail while another gets its answer.
    private(set) var leaderAddress = "unknown"

    /// Stores the cluster after the first registration; false if it is another one than ours.
    func belongs(to cluster: ClusterID) async -> Bool {
        if let ours = state.clusterID {
            if ours != cluster { BrokerLogLines.wrongCluster(ours: ours, theirs: cluster, logger) }
            return ours == cluster
        }
        do {
            try await configuration.adopt(cluster)
            try await state.save(cluster)
            return true
        } catch {
            BrokerLogLines.controllersUnreachable("cannot store the cluster id: \(error)", logger)
            return false
        }
    }
}

extension Refusal {
    /// Whether the daemon that was asked belongs to another cluster than the one that asks.
    fileprivate var isFromAnotherCluster: Bool { error.hasPrefix("wrong cluster ID ") }

    /// Whether the address that was called belongs to another daemon of the cluster by now.
    fileprivate var isForAnother: Bool { error.hasPrefix("wrong target ID ") }
}
