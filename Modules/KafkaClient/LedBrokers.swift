import KafkaProtocol
public import Model
import NIOCore

/// Which broker tells a client of topics, settings, users and rules.
public enum Informant: Equatable, Sendable {
    /// The first one: it hears a controller leader, or does not say.
    case first
    /// Another one, since the first hears no controller leader.
    case other(Address, insteadOf: Address)
    /// The first one, although it hears no controller leader: no other is known to hear one, or
    /// that one knows fewer of the leaders that are needed.
    case unled(Address)
}

// A broker that hears no controller leader answers from what it has heard last, while changes go
// through another broker and succeed. What is checked before a change has to be as new as that.
extension ClusterClient {
    /// Lets a broker that hears a controller leader answer what any broker could, if there is one.
    ///
    /// That holds while the connection to it is open. Brokers say what they hear only to users who
    /// may describe the cluster.
    ///
    /// - Parameter topics: those whose leaders are needed; nil for all.
    public func turnToLedBroker(
        forLeadersOf topics: [String]? = []
    ) async throws(KafkaClientError) -> Informant {
        let named = try await describe(topics: []).brokers.map(\.address)
        let first = try await informantAddress()
        await prefer(first)
        guard await hearsControllers(at: first) == false else { return .first }
        // Those that it calls away may have come back since.
        let all = await brokerAddresses()
        let others = Set(named).union(all.values).subtracting([first])
        guard let led = await firstLed(among: others) else { return .unled(first) }
        if await knowsMoreLeaders(first, than: led, of: topics) { return .unled(first) }
        await prefer(led)
        _ = try await describe(topics: [])
        return .other(led, insteadOf: first)
    }

    /// Turns to a broker that hears a controller leader, and waits until it knows the last change.
    ///
    /// To hear a leader is not enough. A broker notices only after some seconds that it is cut off,
    /// and when it is back it needs a moment to learn what it has missed. The changes that count
    /// are those of `changes(since:after:)`. A user who may not describe the cluster cannot ask for
    /// them, and has to believe the broker.
    ///
    /// - Parameters:
    ///   - patiently: whether to go on waiting while no broker hears a leader.
    ///   - limit: the deadline; nil for that of the client's options.
    /// - Returns: false if there is no such broker until the deadline.
    public func waitForCurrentMetadata(
        patiently: Bool = true,
        until limit: ContinuousClock.Instant? = nil
    ) async throws(KafkaClientError) -> Bool {
        let usual = ContinuousClock.now + Duration.nanoseconds(options.deadline.nanoseconds)
        let end = limit ?? usual
        // It is asked for only once: in a busy cluster the leader may always be ahead.
        var needed: Int64?
        while true {
            switch try await turnToLedBroker() {
            case .unled: if !patiently { return false }
            case .first, .other:
                let address = try await informantAddress()
                if needed == nil { needed = await lastChange(through: address) }
                if let needed, await hasMetadata(ofVersion: needed, at: address) { return true }
            }
            guard ContinuousClock.now < end else { return false }
            do { try await Task.sleep(for: .milliseconds(250)) } catch { throw .closed }
        }
    }

    /// The broker that answers what any broker could.
    private func informantAddress() async throws(KafkaClientError) -> Address {
        try await retrying { core, done in
            core.anyConnection { result in done(result.map { $0.address }) }
        }
    }

    /// The version of the metadata that the last change made, as the controller leader says.
    ///
    /// - Returns: 0 if the leader cannot be asked for that, and nil if it has not answered.
    private func lastChange(through address: Address) async -> Int64? {
        var rights = DescribeClusterRequest()
        rights.includeClusterAuthorizedOperations = true
        var request = DescribeChangesRequest()
        // No change is so new, so the answer has only the versions.
        request.since = .max
        do throws(KafkaClientError) {
            // A request without the right would stand in the broker's journal as refused.
            let cluster: DescribeClusterResponse = try await ask(address, .describeCluster, rights)
            let bit: Int32 = 1 << Int32(AccessOperation.describe.rawValue)
            guard cluster.clusterAuthorizedOperations & bit != 0 else { return 0 }
            let page: DescribeChangesResponse = try await ask(address, .describeChanges, request)
            return page.errorCode == 0 ? max(page.lastVersion, page.forgottenVersion) : nil
        } catch {
            guard case .unsupported = error else { return nil }
            return 0
        }
    }

    /// Whether the metadata of the broker at an address have this version or a later one.
    private func hasMetadata(ofVersion version: Int64, at address: Address) async -> Bool {
        guard version > 0 else { return true }
        let request = ApiVersionsRequest.own
        let answer: ApiVersionsResponse? = try? await ask(address, .apiVersions, request)
        // Martlet's brokers give the version of their metadata as the epoch of the features.
        return (answer?.finalizedFeaturesEpoch ?? -1) >= version
    }

    /// The first broker to say that it hears a controller leader; slower ones are not waited for.
    private func firstLed(among addresses: Set<Address>) async -> Address? {
        let (answers, sink) = AsyncStream<Address?>.makeStream()
        // A group would wait for all of them: a call cannot be cancelled, and ends with the client.
        for address in addresses {
            Task {
                let isLed = await self.hearsControllers(at: address)
                sink.yield(isLed == true ? address : nil)
            }
        }
        var iterator = answers.makeAsyncIterator()
        for _ in addresses {
            if let answer = await iterator.next(), let address = answer { return address }
        }
        return nil
    }

    /// Whether a broker knows more leaders than another, among the partitions that this one knows.
    ///
    /// In a split network partitions go on where most of their copies are, also without
    /// controllers. Brokers on the other side cannot tell who leads them.
    private func knowsMoreLeaders(
        _ broker: Address,
        than other: Address,
        of topics: [String]?
    ) async -> Bool {
        guard topics?.isEmpty != true else { return false }
        let request = MetadataRequest(describing: topics)
        let own: MetadataResponse? = try? await ask(broker, .metadata, request)
        let current: MetadataResponse? = try? await ask(other, .metadata, request)
        guard let own, let current else { return false }
        var ids: [String: UniqueID] = [:]
        var lead = 0
        for topic in ClusterDescription(current).topics where !topic.partitions.isEmpty {
            ids[topic.name] = topic.id
            lead -= topic.partitions.count { $0.leader >= 0 }
        }
        for topic in ClusterDescription(own).topics where ids[topic.name] == topic.id {
            lead += topic.partitions.count { $0.leader >= 0 }
        }
        return lead > 0
    }

    private func prefer(_ address: Address) async {
        await onLoop { core, done in
            core.preferred = address
            done(())
        }
    }

    /// Whether the broker at an address hears a controller leader; nil if it does not say.
    private func hearsControllers(at address: Address) async -> Bool? {
        let request = DescribeClusterRequest()
        let answer: DescribeClusterResponse? = try? await ask(address, .describeCluster, request)
        guard let answer, answer.errorCode == 0 else { return nil }
        if answer.lacksControllers { return false }
        // One that has lost its data names no brokers.
        return answer.brokers.isEmpty ? nil : true
    }
}
