import InterBroker
import InterBrokerProtocol
import Model
import RaftHost
import RaftLog

/// Tells another broker which partitions this one leads.
struct ListLeadersHandler: InterBrokerRequestHandler {
    let broker: BrokerReference

    func handle(
        _ request: ListLeadersRequest,
        _ context: RequestContext
    ) async throws(Refusal) -> ListLeadersResponse {
        let shards = try? await broker.all { broker in
            broker.shard.table.all.filter(\.isConfirmedLeader).map { partition in
                let own = partition.leadership
                return LeaderReport(
                    group: partition.identity.group,
                    term: own.term,
                    node: own.leader
                )
            }
        }
        return Self.answer(request, with: (shards ?? []).flatMap(\.self))
    }

    /// Leaves the list out if the other broker has it: it asks every second.
    static func answer(
        _ request: ListLeadersRequest,
        with leaders: [LeaderReport]
    ) -> ListLeadersResponse {
        var sum = 0
        for leader in leaders {
            var hasher = Hasher()
            hasher.combine(leader.group)
            hasher.combine(leader.term)
            sum &+= hasher.finalize()
        }
        let digest = String(sum)
        return ListLeadersResponse(
            digest: digest,
            leaders: digest == request.digest ? nil : leaders
        )
    }
}
