import InterBrokerProtocol
import Metadata
import Model
import Security

// The rules that say who may do what; brokers enforce them.
extension ClusterController {
    /// Divides rules into those of one command each: as many as one line of the audit can name.
    private static func commands(of rules: [AccessRule]) -> [Range<Int>] {
        // The rest is for the words before the list.
        let bytesMax = ChangeRecord.textBytesMax - 100
        var ranges: [Range<Int>] = []
        var (start, bytes) = (0, 0)
        for (place, rule) in rules.enumerated() {
            let length = "\(rule), ".utf8.count
            if bytes + length > bytesMax {
                ranges.append(start..<place)
                (start, bytes) = (place, 0)
            }
            bytes += length
        }
        return start < rules.count ? ranges + [start..<rules.count] : ranges
    }

    /// Deletes the rules that a filter means, and then adds new ones.
    ///
    /// The answer waits until the brokers know of it.
    func alterAccessRules(
        _ request: AlterAccessRulesRequest
    ) async throws(Refusal) -> AlterAccessRulesResponse {
        _ = try requireLeaderState()
        let known = store.metadata.accessRules
        var response = AlterAccessRulesResponse()
        response.removed = await remove(request.removed, of: known)
        response.added = await add(request.added)
        await waitForBrokers(until: clock.now + configuration.announceWaitMax)
        return response
    }

    /// Adds a rule to the known ones; says why not if another user's rule has its place.
    ///
    /// The metadata take two ways to write a name for one, but rights tell them apart.
    private static func insert(_ rule: AccessRule, into known: inout Set<AccessRule>) -> String? {
        let other = known.insert(rule).memberAfterInsert
        guard Principal(text: other.principal) != Principal(text: rule.principal) else {
            return nil
        }
        return "The same rule exists for a name that looks the same, with other Unicode characters."
    }

    private func add(_ rules: [AccessRule]) async -> [NamedResult] {
        var known = Set(store.metadata.accessRules)
        var results = rules.map { rule in
            let refusal = rule.refusal ?? Self.insert(rule, into: &known)
            let code = refusal == nil ? KafkaError.none : .invalidRequest
            return NamedResult(name: "", errorCode: code.rawValue, message: refusal ?? "")
        }
        let places = results.indices.filter { results[$0].errorCode == 0 }
        for range in Self.commands(of: places.map { rules[$0] }) {
            let some = places[range]
            guard let failure = await change(AccessRuleChange(added: some.map { rules[$0] })) else {
                continue
            }
            for place in some {
                results[place].errorCode = failure.code.rawValue
                results[place].message = failure.message
            }
        }
        return results
    }

    private func remove(
        _ filters: [AccessRuleFilter],
        of known: [AccessRule]
    ) async -> [RemovedAccessRules] {
        var (rest, results) = (known, [RemovedAccessRules]())
        for filter in filters {
            let meant = rest.filter(filter.matches)
            if !meant.isEmpty { rest.removeAll(where: filter.matches) }
            var result = RemovedAccessRules()
            for range in Self.commands(of: meant) {
                let some = Array(meant[range])
                if let failure = await change(AccessRuleChange(removed: some)) {
                    (result.errorCode, result.message) = (failure.code.rawValue, failure.message)
                    break
                }
                result.rules += some
            }
            results.append(result)
        }
        return results
    }

    /// Commits a change; returns why that was not possible.
    private func change(_ change: AccessRuleChange) async -> RequestFailure? {
        do throws(RequestFailure) {
            try require(FeatureLevel.accessRules, in: store.metadata)
            try await commitOrThrow(.changeAccessRules(change))
            return nil
        } catch {
            return error
        }
    }
}
