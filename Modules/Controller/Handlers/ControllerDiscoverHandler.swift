import InterBroker
import InterBrokerProtocol
import Metadata
import Model

/// Answers which cluster this controller belongs to, and who leads it.
struct ControllerDiscoverHandler: InterBrokerRequestHandler {
    let id: ControllerID
    let directoryID: DirectoryID
    let store: MetadataStore
    var certificates: @Sendable () -> [CertificateReport] = { [] }
    var clock: any ControllerClock = SystemControllerClock()
    var settings: [String: String]?

    func handle(
        _ request: ControllerDiscoverRequest,
        _ context: RequestContext
    ) async throws(Refusal) -> ControllerDiscoverResponse {
        let leadership = store.leadership
        // A leader that is not confirmed yet cannot answer requests; the sender asks again soon.
        let leader = leadership.leader == id && !leadership.isConfirmed ? nil : leadership.leader
        let cluster = store.clusterID
        if cluster == nil, let theirs = context.header.clusterID { store.expectedCluster = theirs }
        if context.header.senderRole == .broker, context.header.clusterID == cluster {
            store.lastBrokerSearch = clock.now
        }
        let hearsBrokers = store.lastBrokerSearch.map { clock.now - $0 < MachineWatch.searchTime }
        let condition = ControllerCondition(
            diskState: store.disk.rawValue,
            unixMilliseconds: clock.unixMilliseconds,
            hasHangingWrites: store.hasHangingWrites ? true : nil,
            failsToRead: store.failsToRead ? true : nil,
            release: Release.version,
            hearsBrokers: hearsBrokers == true ? true : nil,
            settings: settings,
            hasRefusedSettings: store.hasRefusedSettings ? true : nil
        )
        // Before the places: a replica that is added in between must not look like a removed one.
        let incarnations = store.metadata.controllerIncarnations
        return ControllerDiscoverResponse(
            controllerID: id,
            clusterID: cluster,
            leaderID: leader,
            leaderAddress: leader.flatMap { store.address(of: $0) },
            epoch: leadership.epoch,
            members: Dictionary(
                store.controllers.map { ("\($0.id)", $0.address) },
                uniquingKeysWith: { first, _ in first }
            ),
            joined: cluster == nil ? nil : store.metadata.controllers,
            directoryID: directoryID,
            nodeID: store.node,
            replicas: cluster == nil ? [] : store.places,
            incarnations: Dictionary(
                incarnations.map { ("\($0.id)", $0.last) },
                uniquingKeysWith: { first, _ in first }
            ),
            featureLevel: FeatureLevel.newest,
            certificates: request.wantsCertificates == true ? certificates() : nil,
            condition: request.wantsCondition == true ? condition : nil
        )
    }
}

/// Answers whether this controller leads its cluster.
struct ControllerVerifyHandler: InterBrokerRequestHandler {
    let id: ControllerID
    let store: MetadataStore

    func handle(
        _ request: ControllerVerifyRequest,
        _ context: RequestContext
    ) async throws(Refusal) -> ControllerVerifyResponse {
        let leadership = store.leadership
        return ControllerVerifyResponse(
            controllerID: id,
            clusterID: store.clusterID,
            isLeader: leadership.isConfirmed,
            epoch: leadership.epoch
        )
    }
}
