import KafkaProtocol
import Model
import Security

/// What clients may do, as one event loop knows it.
///
/// - Thread: the event loop of the connections.
final class ClientRights {
    /// What the rules say; nil if nobody needs a right.
    private(set) var rights: AccessRights?
    /// Rises with each change.
    private(set) var generation = 0
    /// Hears of each denial, for the audit.
    var denied: (AccessDenial) -> Void
    private let superUsers: [Principal]?
    private var rules: [AccessRule] = []

    /// Knows no rules yet, so that only super users may do anything.
    init(_ options: BrokerOptions, denied: @escaping (AccessDenial) -> Void) {
        self.denied = denied
        superUsers = options.superUsers
        rights = superUsers.map { AccessRights([], superUsers: $0) }
    }

    /// Takes the rules as the metadata have them now; says whether anything has changed by that.
    func follow(_ rules: [AccessRule]) -> Bool {
        guard let superUsers, !knows(rules) else { return false }
        self.rules = rules
        rights = AccessRights(rules, superUsers: superUsers)
        generation += 1
        return true
    }

    /// Whether these are the present rules; `==` misses a principal that differs only in bytes.
    private func knows(_ others: [AccessRule]) -> Bool {
        // Most changes of the metadata leave the very same array.
        let isSame = rules.withUnsafeBufferPointer { own in
            others.withUnsafeBufferPointer { $0.baseAddress == own.baseAddress }
        }
        if isSame { return true }
        return rules.elementsEqual(others) { (own: AccessRule, other: AccessRule) in
            own == other && own.principal.utf8.elementsEqual(other.principal.utf8)
        }
    }
}

/// Something that a client wanted and may not do.
struct AccessDenial {
    /// What a client is told where its answer has room for words: Kafka's.
    static let message = "Authorization failed."

    let api: ApiKey
    let principal: Principal
    /// The client's address, without its port.
    let peer: String
    let operation: AccessOperation
    let resource: AccessResource
    /// The rule that denies it; nil if no rule allows it.
    let rule: AccessRule?
    /// Whether the resource is a topic that exists.
    var exists = false
}

/// What one client may do, for a look at many things or in another place; nothing is counted.
///
/// - Thread: any.
struct ClientAccess: Sendable {
    /// Nil if the client needs no rights.
    let rights: AccessRights?
    let client: AccessClient

    /// Whether there may be things that the client may not see.
    var isLimited: Bool { rights.map { !$0.isSuperUser(client.principal) } ?? false }

    /// All that the client may do with a resource.
    func operations(on resource: @autoclosure () -> AccessResource) -> AccessOperations {
        rights?.operations(of: client, on: resource()) ?? .everything
    }

    /// Whether the client may know that a resource exists.
    func sees(_ resource: @autoclosure () -> AccessResource) -> Bool {
        guard let rights else { return true }
        return rights.operations(of: client, on: resource()).contains(.describe)
    }
}

// MARK: Requests

extension KafkaRequest {
    /// Who sends the request.
    var principal: Principal { connection.principal }

    /// Who sends the request and from where, as the controllers keep it.
    var requester: Requester { Requester(principal, address: connection.peer) }

    /// Whether this broker has no metadata, and would give a wrong answer without them.
    ///
    /// Clients believe such an answer, but they try again when their connection is closed.
    var needsMissingMetadata: Bool {
        guard connection.broker.metadata.version == 0 else { return false }
        switch api {
        case .apiVersions, .saslHandshake, .saslAuthenticate, .metadata: return false
        case .describeAcls, .describeUserScramCredentials, .describeClientQuotas, .describeConfigs,
            .listConfigResources:
            // These would answer that there are none. So does the list of moves, but the doctor
            // cannot do without it.
            return true
        case .deleteRecords, .createAcls, .deleteAcls, .alterClientQuotas,
            .alterUserScramCredentials, .shareFetch, .shareAcknowledge, .describeShareGroupOffsets,
            .alterShareGroupOffsets, .deleteShareGroupOffsets:
            // These would answer that the cluster's feature level is too low.
            return true
        default:
            // Without the rules, every right would be denied.
            return access.isLimited
        }
    }

    /// Whether the client may do something; a denial is counted, and the audit hears of it.
    func allows(
        _ operation: AccessOperation,
        _ resource: @autoclosure () -> AccessResource
    ) -> Bool {
        guard let rights = connection.broker.rights.rights else { return true }
        let resource = resource()
        if connection.operations(on: resource, rights).contains(operation) { return true }
        let decision = rights.decision(on: operation, resource, by: connection.knownRights.client)
        denied(operation, resource, decision.rule)
        return false
    }

    /// Whether the client may number its records so that none is written twice: one that may write
    /// to any topic may.
    var allowsIdempotence: Bool {
        let access = access
        guard let rights = access.rights,
            !access.operations(on: .cluster).contains(.idempotentWrite),
            !rights.allowsSomewhere(.write, .topic, to: access.client)
        else { return true }
        denied(.idempotentWrite, .cluster, nil)
        return false
    }

    /// What the client may do.
    var access: ClientAccess {
        guard let rights = connection.broker.rights.rights else {
            return ClientAccess(rights: nil, client: AccessClient(principal, host: nil))
        }
        return ClientAccess(rights: rights, client: connection.accessClient)
    }

    /// Counts a denial, and tells the audit of it; every denial passes here.
    func denied(
        _ operation: AccessOperation,
        _ resource: AccessResource,
        _ rule: AccessRule?
    ) {
        let broker = connection.broker
        broker.metrics.denied(operation)
        broker.rights.denied(
            AccessDenial(
                api: api,
                principal: principal,
                peer: connection.peer,
                operation: operation,
                resource: resource,
                rule: rule,
                exists: resource.kind == .topic
                    && broker.metadata.topic(named: resource.name) != nil
            )
        )
    }
}

// MARK: Connections

/// What a client may do with the resource that it has used last: most use one again and again.
struct KnownRights {
    /// Of `ClientRights`, when this was found.
    fileprivate var generation = -1
    fileprivate var client = AccessClient(.anonymous, host: nil)
    fileprivate var resource: AccessResource?
    fileprivate var operations = AccessOperations()
}

extension KafkaConnection {
    /// The client, as rules know it.
    fileprivate var accessClient: AccessClient {
        let generation = broker.rights.generation
        if knownRights.generation != generation || knownRights.client.principal != principal {
            knownRights = KnownRights()
            knownRights.generation = generation
            knownRights.client = AccessClient(principal, host: IPAddressBits(peer))
        }
        return knownRights.client
    }

    fileprivate func operations(
        on resource: AccessResource,
        _ rights: AccessRights
    ) -> AccessOperations {
        let client = accessClient
        if knownRights.resource == resource { return knownRights.operations }
        let operations = rights.operations(of: client, on: resource)
        // Longer names are not kept: no limit of memory would count them.
        if resource.name.utf8.count <= AccessRule.textBytesMax {
            (knownRights.resource, knownRights.operations) = (resource, operations)
        }
        return operations
    }
}
