import KafkaProtocol
import Model
import NIOCore
import Synchronization

@testable import KafkaClient
@testable import MirrorVerb

/// Two fake clusters that both have the topic "orders", and what mirrors between them say.
final class TwoClusters: Sendable {
    let there: FakeBroker
    let here: FakeBroker
    let source: ClusterClient
    let target: ClusterClient
    private let lines = Mutex<[String]>([])

    private init(_ from: (FakeBroker, ClusterClient), _ to: (FakeBroker, ClusterClient)) {
        (there, source) = from
        (here, target) = to
    }

    /// Runs `body` between their start and their end.
    ///
    /// - Parameter deadline: how long a mirror waits for a leader there.
    static func run(
        deadline: TimeAmount = .seconds(20),
        _ body: (TwoClusters) async throws -> Void
    ) async throws {
        let two = try await TwoClusters(
            ClusterClientTests.setUp(partitions: 2, deadline: deadline),
            ClusterClientTests.setUp(partitions: 2)
        )
        await two.there.with { state in
            state.clusterID = "other"
            state.range = { $0 == .listDelayedMessages ? nil : KafkaVersions.advertised($0) }
        }
        await two.here.with { $0.otherIDs[PositionTopic.name] = UniqueID(high: 7, low: 1) }
        var failure: (any Error)?
        do { try await body(two) } catch { failure = error }
        for client in [two.source, two.target] { await client.close() }
        for broker in [two.there, two.here] { await broker.stop() }
        if let failure { throw failure }
    }

    /// A mirror of all topics that soon tries again.
    func mirror(groups: Bool = false, ends: Bool = true) async throws -> MirrorLoop {
        var loop = try await MirrorLoop.ofAll(from: source, to: target, groups: groups, ends: ends)
        loop.pauses.retry = .milliseconds(20)
        loop.say = { self.add($0) }
        return loop
    }

    /// Notes what a mirror has said.
    func add(_ line: String) { lines.withLock { $0.append(line) } }

    /// How many lines of the mirrors have these words.
    func count(_ part: String) -> Int { lines.withLock { $0.count { $0.contains(part) } } }
}
