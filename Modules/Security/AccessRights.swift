public import Model

/// Somebody who asks: a principal, and from where it calls.
public struct AccessClient: Equatable, Sendable {
    /// Who it is.
    public var principal: Principal
    /// Its IP address; nil if that is not known, and then only rules for any host count.
    public var host: IPAddressBits?

    /// Describes a client.
    public init(_ principal: Principal, host: IPAddressBits?) {
        self.principal = principal
        self.host = host
    }
}

/// What decides whether a client may do something.
public enum AccessDecision: Equatable, Sendable {
    /// The client is a super user.
    case superUser
    /// This rule allows or denies it.
    case rule(AccessRule)
    /// No rule fits, so it is denied.
    case noRule

    /// Whether the client may.
    public var isAllowed: Bool {
        switch self {
        case .superUser: true
        case .rule(let rule): rule.permission == .allow
        case .noRule: false
        }
    }

    /// The rule that decides; nil if none does.
    public var rule: AccessRule? { if case .rule(let rule) = self { rule } else { nil } }
}

/// Who may do what: what a rule denies is denied, and so is what no rule allows.
///
/// Names are compared as the coordinators of groups compare them: two ways to write one letter with
/// an accent make one name, and a prefix ends with a whole letter. Only those of principals have to
/// be the same in every byte.
///
/// - Shape: the rules by principal and resource, so that a decision looks only at those that fit.
/// - Thread: any.
/// - Source: Kafka's StandardAuthorizer.
public final class AccessRights: Sendable {
    /// A rule, and what its text means.
    fileprivate struct Entry {
        let rule: AccessRule
        /// Nil for any.
        let host: IPAddressBits?
        /// What it allows or denies.
        let operations: AccessOperations

        func fits(_ client: AccessClient) -> Bool { host == nil || host == client.host }
    }

    /// The rules for one principal.
    fileprivate struct Entries {
        var literal: [AccessResource: [Entry]] = [:]
        var prefixed: [AccessResource: [Entry]] = [:]
        /// The lengths of the prefixes of each kind, in letters, ascending.
        var prefixLengths: [AccessResource.Kind: [Int]] = [:]
    }

    private let entries: [Principal: Entries]
    private let superUsers: Set<Principal>

    /// Everybody, in a rule.
    private static let everybody = Principal(AccessRule.wildcard)

    /// Puts rules in order; a rule that cannot be understood allows nothing.
    ///
    /// - Parameter superUsers: who may do everything, whatever the rules say.
    public init(_ rules: [AccessRule], superUsers: [Principal] = []) {
        self.superUsers = Set(superUsers)
        var entries: [Principal: Entries] = [:]
        for rule in rules {
            guard let principal = Principal(text: rule.principal) else { continue }
            let host = rule.hostAddress
            guard host != nil || rule.host == AccessRule.wildcard else { continue }
            let entry = Entry(rule: rule, host: host, operations: rule.operations)
            entries[principal, default: Entries()].add(entry)
        }
        self.entries = entries
    }

    /// Whether a principal may do everything.
    public func isSuperUser(_ principal: Principal) -> Bool { superUsers.contains(principal) }

    /// All that a client may do with a resource.
    public func operations(
        of client: AccessClient,
        on resource: AccessResource
    ) -> AccessOperations {
        if isSuperUser(client.principal) { return .everything }
        var (allowed, denied) = (AccessOperations(), AccessOperations())
        forEachEntry(of: client, on: resource) { entry in
            if entry.rule.permission == .allow {
                allowed.formUnion(entry.operations)
            } else {
                denied.formUnion(entry.operations)
            }
        }
        return allowed.subtracting(denied)
    }

    /// Whether a client may do something, and why.
    public func decision(
        on operation: AccessOperation,
        _ resource: AccessResource,
        by client: AccessClient
    ) -> AccessDecision {
        if isSuperUser(client.principal) { return .superUser }
        var deciding: AccessRule?
        forEachEntry(of: client, on: resource) { entry in
            guard entry.operations.contains(operation), deciding?.permission != .deny else {
                return
            }
            if deciding == nil || entry.rule.permission == .deny { deciding = entry.rule }
        }
        return deciding.map(AccessDecision.rule) ?? .noRule
    }

    /// Whether there is any resource of a kind with which a client may do something.
    ///
    /// - Source: Kafka's `Authorizer.authorizeByResourceType`: what other operations imply does not
    ///   count.
    public func allowsSomewhere(
        _ operation: AccessOperation,
        _ kind: AccessResource.Kind,
        to client: AccessClient
    ) -> Bool {
        if isSuperUser(client.principal) { return true }
        return [client.principal, Self.everybody].contains { principal in
            guard let own = entries[principal] else { return false }
            return [own.literal, own.prefixed].contains { places in
                places.contains { resource, entries in
                    resource.kind == kind
                        && entries.contains { entry in
                            entry.rule.permission == .allow && entry.fits(client)
                                && [operation, .all].contains(entry.rule.operation)
                        } && !denies(operation, allOf: resource, entries[0].rule.pattern, client)
                }
            }
        }
    }

    /// Whether a rule denies something with everything that a rule of this name and pattern allows.
    private func denies(
        _ operation: AccessOperation,
        allOf resource: AccessResource,
        _ pattern: AccessRule.Pattern,
        _ client: AccessClient
    ) -> Bool {
        var isDenied = false
        forEachEntry(of: client, on: resource) { entry in
            // One name is not all that begin with it.
            let isWider =
                pattern == .literal || entry.rule.pattern == .prefixed
                || entry.rule.resource.name == AccessRule.wildcard
            if isWider, entry.rule.permission == .deny, entry.operations.contains(operation) {
                isDenied = true
            }
        }
        return isDenied
    }

    /// Calls `body` with every rule that counts for a client and a resource.
    private func forEachEntry(
        of client: AccessClient,
        on resource: AccessResource,
        _ body: (Entry) -> Void
    ) {
        func look(_ entry: Entry) {
            if entry.fits(client) { body(entry) }
        }
        entries[client.principal]?.forEach(on: resource, look)
        entries[Self.everybody]?.forEach(on: resource, look)
    }
}

extension AccessRights.Entries {
    fileprivate mutating func add(_ entry: AccessRights.Entry) {
        let resource = entry.rule.resource
        guard entry.rule.pattern == .prefixed else {
            return literal[resource, default: []].append(entry)
        }
        prefixed[resource, default: []].append(entry)
        let length = resource.name.count
        var lengths = prefixLengths[resource.kind] ?? []
        guard !lengths.contains(length) else { return }
        lengths.append(length)
        prefixLengths[resource.kind] = lengths.sorted()
    }

    fileprivate func forEach(on resource: AccessResource, _ body: (AccessRights.Entry) -> Void) {
        literal[resource]?.forEach(body)
        if resource.name != AccessRule.wildcard {
            literal[AccessResource(resource.kind, AccessRule.wildcard)]?.forEach(body)
        }
        guard let lengths = prefixLengths[resource.kind] else { return }
        let name = resource.name
        var (end, count) = (name.startIndex, 0)
        for length in lengths {
            guard let next = name.index(end, offsetBy: length - count, limitedBy: name.endIndex)
            else { return }
            (end, count) = (next, length)
            prefixed[AccessResource(resource.kind, String(name[..<end]))]?.forEach(body)
        }
    }
}

extension AccessRule {
    /// What the rule allows or denies.
    ///
    /// A rule that allows using a thing also allows seeing it; a rule that denies does not hide it.
    fileprivate var operations: AccessOperations {
        switch (operation, permission) {
        case (.all, _): .everything
        case (.read, .allow), (.write, .allow), (.delete, .allow), (.alter, .allow):
            AccessOperations([operation, .describe])
        case (.alterConfigs, .allow): AccessOperations([operation, .describeConfigs])
        default: AccessOperations([operation])
        }
    }

    /// The address that the rule names; nil if it is for any, or names none.
    ///
    /// Older releases took a zone, as in `fe80::1%eth0`. It is left out here: with it, a machine
    /// without such an interface could not read the address, and would deny nothing.
    public var hostAddress: IPAddressBits? {
        IPAddressBits(String(decoding: host.utf8.prefix { $0 != UInt8(ascii: "%") }, as: UTF8.self))
    }

    /// Why no cluster takes the rule, as a sentence; nil if it makes sense.
    public var refusal: String? {
        for text in [resource.name, principal, host] {
            guard (1...Self.textBytesMax).contains(text.utf8.count) else {
                return "A name in a rule has 1 to \(Self.textBytesMax) bytes."
            }
            guard text.unicodeScalars.allSatisfy({ $0.value >= 0x20 && $0.value != 0x7f }) else {
                return "A name in a rule has no control characters."
            }
        }
        guard resource.kind != .cluster || resource.name == AccessResource.cluster.name else {
            return "The only name of the cluster is \(AccessResource.cluster.name)."
        }
        guard Principal(text: principal) != nil else {
            return "A principal is written as User:NAME, not as \(principal)."
        }
        guard !host.utf8.contains(UInt8(ascii: "%")) else {
            return "A host has no zone (%): a rule counts for the address at every interface."
        }
        guard host == Self.wildcard || IPAddressBits(host) != nil else {
            return "A host is an IP address or \(Self.wildcard), not \(host)."
        }
        return nil
    }

    /// The longest name in a rule, in bytes.
    public static let textBytesMax = 255
}
