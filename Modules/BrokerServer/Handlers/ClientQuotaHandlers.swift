import InterBrokerProtocol
import KafkaProtocol
import Metadata
import Model
import NIOCore

/// DescribeClientQuotas and AlterClientQuotas: how much clients may ask of each broker.
///
/// What is told comes from this broker's copy of the metadata; changes are the controller leader's.
enum ClientQuotaHandlers {
    /// Why a request makes no sense.
    private struct Failure: Error {
        var error = KafkaError.invalidRequest
        let message: String
    }

    /// Kafka's names of what an entity consists of.
    private enum Component: String, CaseIterable {
        case user
        case clientID = "client-id"
        case address = "ip"

        init(named name: String) throws(Failure) {
            guard let known = Component(rawValue: name) else {
                throw Failure(
                    message:
                        "quotas are for a user, a client-id or both, or an ip, not for '\(name)'"
                )
            }
            self = known
        }

        func subject(of entity: QuotaEntity) -> QuotaSubject? {
            switch self {
            case .user: entity.user
            case .clientID: entity.clientID
            case .address: entity.address
            }
        }
    }
}

// MARK: Description

extension ClientQuotaHandlers {
    /// What a client wants to see of one component.
    private enum Match {
        case name(String)
        case others
        case any

        init(_ component: DescribeClientQuotasRequest.ComponentData) throws(Failure) {
            switch (component.matchType, component.match) {
            case (0, let name?): self = .name(name)
            case (1, nil): self = .others
            case (2, nil): self = .any
            default: throw Failure(message: "match type \(component.matchType) with a wrong name")
            }
        }

        func fits(_ subject: QuotaSubject?) -> Bool {
            guard let subject else { return false }
            switch self {
            case .name(let name): return subject.name == name
            case .others: return subject == .others
            case .any: return true
            }
        }
    }

    static func describe(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try DescribeClientQuotasRequest(reading: &reader, version: request.version)
        guard request.allowsOrRefuses(.describeConfigs, as: DescribeClientQuotasResponse.self)
        else { return }
        var response = DescribeClientQuotasResponse()
        do throws(Failure) {
            response.entries = try matching(body, broker.metadata.cluster.clientQuotas).map(entry)
        } catch {
            response.errorCode = error.error.rawValue
            response.errorMessage = error.message
            response.entries = nil
        }
        broker.longRequests.answer(request, items: response.entries?.count ?? 0, response)
    }

    private static func matching(
        _ body: DescribeClientQuotasRequest,
        _ quotas: [ClientQuota]
    ) throws(Failure) -> [ClientQuota] {
        var wanted: [Component: Match] = [:]
        for component in body.components {
            let (type, match) = (try Component(named: component.entityType), try Match(component))
            guard wanted.updateValue(match, forKey: type) == nil else {
                throw Failure(message: "'\(component.entityType)' is named twice")
            }
        }
        return quotas.filter { quota in
            let parts = Component.allCases.count { $0.subject(of: quota.entity) != nil }
            return wanted.allSatisfy { $1.fits($0.subject(of: quota.entity)) }
                && (!body.strict || parts == wanted.count)
        }
    }

    private static func entry(_ quota: ClientQuota) -> DescribeClientQuotasResponse.EntryData {
        typealias Entry = DescribeClientQuotasResponse.EntryData
        var entry = Entry()
        for component in Component.allCases {
            guard let subject = component.subject(of: quota.entity) else { continue }
            var data = Entry.EntityData()
            data.entityType = component.rawValue
            data.entityName = subject.name
            entry.entity.append(data)
        }
        for kind in QuotaKind.allCases {
            guard let limit = quota.limit(kind) else { continue }
            var value = Entry.ValueData()
            value.key = kind.rawValue
            value.value = limit
            entry.values.append(value)
        }
        return entry
    }
}

// MARK: Changes

extension ClientQuotaHandlers {
    private typealias Entry = AlterClientQuotasRequest.EntryData

    static func alter(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try AlterClientQuotasRequest(
            reading: &reader,
            version: request.version
        )
        guard request.allows(.alterConfigs, .cluster) else {
            let denial = Failure(error: .clusterAuthorizationFailed, message: AccessDenial.message)
            return answer(request, body, body.entries.map { _ in denial })
        }
        var failures = [Failure?](
            repeating: Failure(error: .requestTimedOut, message: "the controllers did not answer"),
            count: body.entries.count
        )
        var changes: [(place: Int, alteration: QuotaAlteration)] = []
        for (place, entry) in body.entries.enumerated() {
            do throws(Failure) {
                changes.append((place, try alteration(entry, broker)))
            } catch {
                failures[place] = error
            }
        }
        guard let controllers = broker.controllers, !changes.isEmpty else {
            return answer(request, body, failures)
        }
        let order = ControllerAlterClientQuotasRequest(
            quotas: changes.map(\.alteration),
            validateOnly: body.validateOnly
        )
        controllers.forward(order, items: \.quotas, outcomes: \.quotas, of: request) { result in
            switch result {
            case .failure(let refusal):
                let failure = Failure(error: refusal.clientError, message: refusal.clientMessage)
                for change in changes { failures[change.place] = failure }
            case .success(let response):
                for (change, result) in zip(changes, response.quotas) {
                    let error = KafkaError(code: result.errorCode)
                    failures[change.place] =
                        error == .none ? nil : Failure(error: error, message: result.message)
                }
            }
            answer(request, body, failures)
        }
    }

    private static func alteration(
        _ entry: Entry,
        _ broker: Broker
    ) throws(Failure) -> QuotaAlteration {
        // Older controllers do not know the order.
        guard broker.metadata.featureLevel >= FeatureLevel.clientQuotas else {
            throw Failure(
                error: .unsupportedVersion,
                message: "quotas need \(FeatureLevel.requirement(of: FeatureLevel.clientQuotas))"
            )
        }
        var alteration = QuotaAlteration()
        var seen: Set<Component> = []
        for part in entry.entity {
            let component = try Component(named: part.entityType)
            guard seen.insert(component).inserted else {
                throw Failure(message: "'\(part.entityType)' is named twice")
            }
            let name = QuotaName(name: part.entityName)
            switch component {
            case .user: alteration.user = name
            case .clientID: alteration.clientID = name
            case .address: alteration.address = try address(name)
            }
        }
        var removed: Set<String> = []
        for step in entry.ops {
            alteration.set[step.key] = nil
            removed.remove(step.key)
            if step.remove {
                removed.insert(step.key)
            } else if step.value.isFinite {
                alteration.set[step.key] = step.value
            } else {
                throw Failure(message: "\(step.key) must be a number")
            }
        }
        alteration.removed = removed.sortedByBytes()
        return alteration
    }

    /// An address as connections have it: `::1` for `0:0::1`.
    private static func address(_ name: QuotaName) throws(Failure) -> QuotaName {
        guard let text = name.name else { return name }
        guard let address = try? SocketAddress(ipAddress: text, port: 0) else {
            throw Failure(message: "'\(text)' is no IP address")
        }
        return QuotaName(name: address.ipAddress)
    }

    private static func answer(
        _ request: KafkaRequest,
        _ body: AlterClientQuotasRequest,
        _ failures: [Failure?]
    ) {
        typealias Result = AlterClientQuotasResponse.EntryData
        var response = AlterClientQuotasResponse()
        response.entries = zip(body.entries, failures).map { entry, failure in
            var result = Result()
            result.errorCode = failure?.error.rawValue ?? 0
            result.errorMessage = failure?.message
            result.entity = entry.entity.map { part in
                var data = Result.EntityData()
                data.entityType = part.entityType
                data.entityName = part.entityName
                return data
            }
            return result
        }
        request.answer { response.write(to: &$0, version: request.version) }
    }
}
