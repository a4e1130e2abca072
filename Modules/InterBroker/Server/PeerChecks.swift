import HostNames
public import InterBrokerProtocol
public import Model
public import Security

/// Why a peer, a connection or a request was refused.
public struct PeerRefusal: Error, Equatable, Sendable {
    /// The reasons; the raw value is a label of the metric.
    public enum Reason: String, CaseIterable, Sendable {
        /// The IP address is not in the allow-list.
        case address = "ip_not_allowed"
        /// The listener has too many connections.
        case tooManyConnections = "too_many_connections"
        /// The waiting requests of all connections use too much memory.
        case memory = "memory_limit"
        /// A frame has an invalid length or type.
        case badFrame = "bad_frame"
        /// The JSON cannot be read, or a field is missing.
        case badRequest = "bad_request"
        /// Only a part of a request arrived in time.
        case halfRequest = "half_request"
        /// There is no TLS, or the certificate is not the sender's.
        case certificate
        /// The sender's role or number is not possible.
        case identity = "identity"
        /// The request is meant for another daemon.
        case target = "wrong_target"
        /// The sender belongs to another cluster.
        case cluster = "wrong_cluster"
        /// The listener does not answer this type, or not for the sender's role.
        case type = "type_not_allowed"
        /// The sender does not call from the address that the cluster knows.
        case sender = "wrong_sender_address"
        /// An order does not carry this broker's key.
        case orderKey = "wrong_order_key"
        /// There is a newer controller leader.
        case staleEpoch = "stale_controller_epoch"
        /// The epoch could not be stored, so it was not accepted.
        case epochNotStored = "epoch_not_stored"
    }

    /// The reason.
    public let reason: Reason
    /// A sentence for the log and for the answer's `error`.
    public let text: String
    /// Whether it also happens in a sound cluster, so that nobody is warned.
    let isExpected: Bool

    init(_ reason: Reason, _ text: String, isExpected: Bool = false) {
        self.reason = reason
        self.text = text
        self.isExpected = isExpected
    }

    static let notAllowed = PeerRefusal(.address, "IP address not allowed")
    static let tooOften = PeerRefusal(
        .tooManyConnections,
        "too many connections a second from addresses at which no daemon is known"
    )
}

/// The addresses at which the cluster knows a daemon.
public enum PeerPlace: Equatable, Sendable {
    /// At one of these peer addresses, `host:port`.
    case at([String])
    /// The cluster does not know the daemon.
    case nowhere
    /// This daemon cannot tell. The request is handled, and refused later if necessary.
    case unknown

    /// Whether the cluster knows the daemon.
    public var isKnown: Bool {
        if case .at = self { return true }
        return false
    }
}

/// The checks of a listener for its peers and their requests.
///
/// Their order is fixed: the IP address when the connection is accepted, the certificate, then role
/// and number, target, cluster, type, the sender's address, the key of orders, and the controller
/// epoch. With a certificate, the sender's address does not matter.
public struct PeerChecks: Sendable {
    /// The IP addresses that may connect; ``InterBrokerListener/use(_:)`` changes them.
    public var allowList: IPAllowList
    /// The role of this daemon.
    public var role: SenderRole
    /// The broker or controller number of this daemon.
    public var id: Int32
    /// The cluster of this daemon; nil if it does not belong to one yet.
    public var clusterID: @Sendable () -> ClusterID?
    /// Whether a peer with this role and number can exist; by default every number from 0 on.
    public var isKnownPeer: @Sendable (SenderRole, Int32) -> Bool
    /// The addresses of a peer; unknown by default.
    public var placeOf: @Sendable (SenderRole, Int32) async -> PeerPlace
    /// Checks orders; nil on a controller, which gets none.
    public var orders: OrderGate?
    /// The peer addresses of all daemons of the cluster, `host:port`; none by default.
    ///
    /// They are asked for while strangers are turned away, so that no daemon is among those, and
    /// every few seconds, so that their hosts are known before they are needed.
    public var members: @Sendable () async -> [String] = { [] }

    private let hosts = HostAddresses()

    /// Describes the checks.
    ///
    /// - Parameter networks: further addresses from which peers call;
    ///   ``InterBrokerListener/use(_:)`` changes them.
    public init(
        allowList: IPAllowList,
        networks: PeerNetworks = .none,
        role: SenderRole,
        id: Int32,
        clusterID: @escaping @Sendable () -> ClusterID?,
        isKnownPeer: @escaping @Sendable (SenderRole, Int32) -> Bool = { _, id in id >= 0 },
        placeOf: @escaping @Sendable (SenderRole, Int32) async -> PeerPlace = { _, _ in .unknown },
        orders: OrderGate? = nil
    ) {
        self.allowList = allowList
        self.role = role
        self.id = id
        self.clusterID = clusterID
        self.isKnownPeer = isKnownPeer
        self.placeOf = placeOf
        self.orders = orders
        hosts.use(networks)
    }

    /// Changes from which other addresses peers may call.
    func use(_ networks: PeerNetworks) { hosts.use(networks) }

    /// The IP addresses of the cluster's daemons.
    func memberAddresses() async -> Set<IPAddressBits> {
        await hosts.addresses(of: await members().compactMap { Address($0)?.host })
    }

    /// Keeps the addresses of the members' hosts known, until the task is cancelled.
    func prepareHosts() async {
        while (try? await Task.sleep(for: .seconds(5))) != nil {
            HostLookUps.shared.prepare(await members().compactMap { Address($0)?.host })
        }
    }

    /// Makes all checks in order; throws the first refusal.
    ///
    /// - Parameters:
    ///   - peer: where the request came from, `address:port`.
    ///   - names: those in the sender's certificate; nil without TLS.
    func validate(
        _ header: RequestHeader,
        _ type: InterBrokerRequestType,
        from peer: String,
        _ names: PeerNames? = nil
    ) async throws(PeerRefusal) {
        if let names, let text = names.complaint(role: header.senderRole, id: header.senderID) {
            throw PeerRefusal(.certificate, text)
        }
        let isDiscovery = type == .controllerDiscover
        // A future member must be able to find the controllers.
        guard isKnownPeer(header.senderRole, header.senderID) || isDiscovery && header.senderID >= 0
        else {
            throw PeerRefusal(
                .identity,
                "unknown peer: \(header.senderRole.rawValue) \(header.senderID)"
            )
        }
        guard header.targetID == id || isDiscovery && header.targetID == RequestHeader.anyTarget
        else {
            throw PeerRefusal(
                .target,
                "wrong target ID \(header.targetID): this is \(role.rawValue) \(id)"
            )
        }
        try validateCluster(header, type)
        guard type.isAllowed(from: header.senderRole, to: role) else {
            throw PeerRefusal(
                .type,
                "request type \(type.name) not allowed for \(header.senderRole.rawValue)"
            )
        }
        try await validatePlace(header, type, peer, names)
        try await validateOrder(header, type)
    }

    private func validateCluster(
        _ header: RequestHeader,
        _ type: InterBrokerRequestType
    ) throws(PeerRefusal) {
        // A daemon without a cluster is about to join one, and gets the id from its peers.
        guard let ours = clusterID() else { return }
        if let theirs = header.clusterID {
            // A daemon that looks for its cluster may ask members of other clusters.
            guard theirs == ours || type == .controllerDiscover else {
                throw PeerRefusal(.cluster, "wrong cluster ID \(theirs): this is cluster \(ours)")
            }
        } else if !type.allowsUnknownCluster {
            throw PeerRefusal(.cluster, "wrong cluster ID: none given, this is cluster \(ours)")
        }
    }

    /// A request must come from an address of the daemon that it names as its sender, unless the
    /// sender has shown its certificate.
    private func validatePlace(
        _ header: RequestHeader,
        _ type: InterBrokerRequestType,
        _ peer: String,
        _ names: PeerNames?
    ) async throws(PeerRefusal) {
        guard type.needsKnownAddress else { return }
        let name = "\(header.senderRole.rawValue) \(header.senderID)"
        switch await placeOf(header.senderRole, header.senderID) {
        case .unknown: return
        case .nowhere: throw PeerRefusal(.identity, "unknown peer: \(name)")
        case .at(let addresses):
            if names != nil { return }
            if await isPeer(peer, at: addresses) { return }
            throw PeerRefusal(.sender, await advice(on: name, at: addresses, peer))
        }
    }

    /// A sentence with the expected addresses, the actual one, and the setting that allows it.
    private func advice(on name: String, at addresses: [String], _ peer: String) async -> String {
        let source = Address(peer)?.host ?? peer
        let caller = IPAddressBits(source)?.description ?? source
        var places: [String] = []
        for address in addresses {
            let found = await hosts.found(for: Address(address)?.host ?? address)
            places.append(found.map { "\(address) (\($0))" } ?? address)
        }
        let host = addresses.first.flatMap { Address($0)?.host } ?? ""
        return """
            \(name) is known at \(places.joined(separator: ", ")), not at \(caller): if it calls \
            from there as well, add "\(host)@\(caller)" to peer_networks of \(role.rawValue) \(id)
            """
    }

    /// Whether a connection may come from the host of a peer address that its sender names.
    ///
    /// Nil if too many strangers ask at the moment.
    func comesFrom(_ address: String, _ header: RequestHeader, _ peer: String) async -> Bool? {
        if case .at(let known) = await placeOf(header.senderRole, header.senderID),
            known.contains(address)
        {
            return await isPeer(peer, at: [address])
        }
        guard let source = Address(peer).flatMap({ IPAddressBits($0.host) }),
            let host = Address(address)?.host
        else { return false }
        return await hosts.holds(source, stranger: host)
    }

    /// Whether a connection may come from the host of one of these addresses of a member.
    private func isPeer(_ peer: String, at addresses: [String]) async -> Bool {
        guard let source = Address(peer).flatMap({ IPAddressBits($0.host) }) else { return false }
        return await hosts.holds(source, addresses.compactMap { Address($0)?.host })
    }

    private func validateOrder(
        _ header: RequestHeader,
        _ type: InterBrokerRequestType
    ) async throws(PeerRefusal) {
        guard type.needsControllerEpoch else { return }
        guard let epoch = header.controllerEpoch else {
            throw PeerRefusal(.badRequest, "missing field: controller_epoch")
        }
        try await orders?.admit(epoch, showing: header.orderKey)
    }
}
