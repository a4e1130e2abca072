import InterBrokerProtocol
import KafkaProtocol
import Metadata
import Model

/// DescribeAcls, CreateAcls and DeleteAcls: the rules that say who may do what.
///
/// What is told comes from this broker's copy of the metadata; changes are the controller leader's.
/// Rules can be made while nobody needs rights, so that they are there when that changes.
enum AccessRuleHandlers {
    /// Tells the rules that a filter means.
    static func describe(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try DescribeAclsRequest(reading: &reader, version: request.version)
        guard request.allowsOrRefuses(.describe, as: DescribeAclsResponse.self) else { return }
        let filter = AccessRuleFilter(
            numbers: (
                body.resourceTypeFilter, body.patternTypeFilter, body.operation,
                body.permissionType
            ),
            name: body.resourceNameFilter,
            principal: body.principalFilter,
            host: body.hostFilter
        )
        guard let filter else {
            return request.refuse(.invalidRequest, as: DescribeAclsResponse.self)
        }
        broker.longRequests.runInTurn(request) { done in
            let (rules, version) = (broker.metadata.cluster.accessRules, request.version)
            broker.longRequests.make {
                RequestDivider.body(response(of: rules.filter(filter.matches)), version)
            } then: {
                request.answer(body: $0, hasError: false)
                done()
            }
        }
    }

    /// The rules by resource; they come in this order.
    private static func response(of rules: [AccessRule]) -> DescribeAclsResponse {
        typealias Resource = DescribeAclsResponse.DescribeAclsResource
        var response = DescribeAclsResponse()
        var last: AccessRule?
        for rule in rules {
            if rule.resource != last?.resource || rule.pattern != last?.pattern {
                var resource = Resource()
                resource.resourceType = rule.resource.kind.rawValue
                resource.resourceName = rule.resource.name
                resource.patternType = rule.pattern.rawValue
                response.resources.append(resource)
            }
            last = rule
            var entry = Resource.AclDescription()
            entry.principal = rule.principal
            entry.host = rule.host
            entry.operation = rule.operation.rawValue
            entry.permissionType = rule.permission.rawValue
            response.resources[response.resources.count - 1].acls.append(entry)
        }
        return response
    }

    /// Why a change is refused as a whole; nil if the controllers can be asked.
    private static func refusal(_ broker: Broker, _ request: KafkaRequest) -> NamedResult? {
        func refuse(_ error: KafkaError, _ message: String) -> NamedResult {
            NamedResult(name: "", errorCode: error.rawValue, message: message)
        }
        guard request.allows(.alter, .cluster) else {
            return refuse(.clusterAuthorizationFailed, AccessDenial.message)
        }
        // Older controllers do not know the order.
        guard broker.metadata.featureLevel >= FeatureLevel.accessRules else {
            return refuse(
                .unsupportedVersion,
                "access rules need \(FeatureLevel.requirement(of: FeatureLevel.accessRules))"
            )
        }
        return broker.controllers == nil ? noAnswer : nil
    }

    private static let noAnswer = NamedResult(
        name: "",
        errorCode: KafkaError.requestTimedOut.rawValue,
        message: "the controllers did not answer"
    )

    private static let unknownNumber = NamedResult(
        name: "",
        errorCode: KafkaError.invalidRequest.rawValue,
        message: "an unknown type of resource or pattern, operation or permission"
    )
}

// MARK: Changes

extension AccessRuleHandlers {
    /// Has the controllers add rules.
    static func create(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try CreateAclsRequest(reading: &reader, version: request.version)
        let refusal = refusal(broker, request)
        let rules = body.creations.map { AccessRule($0) }
        let answer = { (added: [NamedResult]) in
            var added = added[...]
            var response = CreateAclsResponse()
            response.results = rules.map { rule in
                let known = rule == nil ? unknownNumber : added.popFirst()
                let result = refusal ?? known ?? noAnswer
                var answer = CreateAclsResponse.AclCreationResult()
                answer.errorCode = result.errorCode
                answer.errorMessage = result.errorCode == 0 ? nil : result.message
                return answer
            }
            request.answer { response.write(to: &$0, version: request.version) }
        }
        let added = rules.compactMap(\.self)
        guard refusal == nil, !added.isEmpty, let controllers = broker.controllers else {
            return answer([])
        }
        let order = AlterAccessRulesRequest(added: added)
        controllers.forward(order, items: \.added, outcomes: \.added, of: request) { result in
            switch result {
            case .success(let response): answer(response.added)
            case .failure(let failure):
                let (code, text) = (failure.clientError.rawValue, failure.clientMessage)
                answer(added.map { _ in NamedResult(name: "", errorCode: code, message: text) })
            }
        }
    }

    /// Has the controllers delete the rules that filters mean.
    static func delete(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try DeleteAclsRequest(reading: &reader, version: request.version)
        let refusal = refusal(broker, request)
        let filters = body.filters.map { filter in
            AccessRuleFilter(
                numbers: (
                    filter.resourceTypeFilter, filter.patternTypeFilter, filter.operation,
                    filter.permissionType
                ),
                name: filter.resourceNameFilter,
                principal: filter.principalFilter,
                host: filter.hostFilter
            )
        }
        let answer = { (removed: [RemovedAccessRules]) in
            var removed = removed[...]
            var response = DeleteAclsResponse()
            response.filterResults = filters.map { filter in
                let known = filter == nil ? nil : removed.popFirst()
                let failure = refusal ?? (filter == nil ? unknownNumber : noAnswer)
                return DeleteAclsResponse.DeleteAclsFilterResult(known, else: failure)
            }
            let count = response.filterResults.reduce(0) { $0 + $1.matchingAcls.count }
            broker.longRequests.answer(request, items: count, response)
        }
        let wanted = filters.compactMap(\.self)
        guard refusal == nil, !wanted.isEmpty, let controllers = broker.controllers else {
            return answer([])
        }
        let order = AlterAccessRulesRequest(removed: wanted)
        controllers.forward(order, items: \.removed, outcomes: \.removed, of: request) { result in
            switch result {
            case .success(let response): answer(response.removed)
            case .failure(let failure):
                let (code, text) = (failure.clientError.rawValue, failure.clientMessage)
                answer(wanted.map { _ in RemovedAccessRules(errorCode: code, message: text) })
            }
        }
    }
}

// MARK: Kafka's form

extension AccessRule {
    /// Reads a rule; nil if a number has no meaning.
    fileprivate init?(_ creation: CreateAclsRequest.AclCreation) {
        guard let kind = AccessResource.Kind(rawValue: creation.resourceType),
            let pattern = Pattern(rawValue: creation.resourcePatternType),
            let operation = AccessOperation(rawValue: creation.operation),
            let permission = Permission(rawValue: creation.permissionType)
        else { return nil }
        self.init(
            permission,
            creation.principal,
            operation,
            AccessResource(kind, creation.resourceName),
            pattern: pattern,
            host: creation.host
        )
    }
}

extension AccessRuleFilter {
    /// Reads a filter; nil if a number has no meaning.
    ///
    /// - Parameter numbers: Kafka's, of which 1 stands for any.
    fileprivate init?(
        numbers: (kind: Int8, pattern: Int8, operation: Int8, permission: Int8),
        name: String?,
        principal: String?,
        host: String?
    ) {
        let kind = AccessResource.Kind(rawValue: numbers.kind)
        let operation = AccessOperation(rawValue: numbers.operation)
        let permission = AccessRule.Permission(rawValue: numbers.permission)
        guard kind != nil || numbers.kind == 1, operation != nil || numbers.operation == 1,
            permission != nil || numbers.permission == 1,
            let pattern = Pattern(rawValue: numbers.pattern)
        else { return nil }
        self.init(
            kind: kind,
            name: name,
            pattern: pattern,
            principal: principal,
            host: host,
            operation: operation,
            permission: permission
        )
    }
}

extension DeleteAclsResponse.DeleteAclsFilterResult {
    fileprivate init(_ removed: RemovedAccessRules?, else failure: NamedResult) {
        self.init()
        errorCode = removed?.errorCode ?? failure.errorCode
        errorMessage = errorCode == 0 ? nil : removed?.message ?? failure.message
        matchingAcls = (removed?.rules ?? []).map { rule in
            var entry = DeleteAclsResponse.DeleteAclsFilterResult.DeleteAclsMatchingAcl()
            entry.resourceType = rule.resource.kind.rawValue
            entry.resourceName = rule.resource.name
            entry.patternType = rule.pattern.rawValue
            entry.principal = rule.principal
            entry.host = rule.host
            entry.operation = rule.operation.rawValue
            entry.permissionType = rule.permission.rawValue
            return entry
        }
    }
}
