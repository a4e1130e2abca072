import InterBrokerProtocol
import Metadata
import Model

// Who changed what: the controllers keep it for a time, and the journals can be compared with it.
extension ClusterController {
    /// A page ends after so many bytes; far less than a frame may have.
    private static let changesPageBytesMax = 512 << 10

    /// Reads a page of the changes that are still known.
    func describeChanges(
        _ request: ControllerDescribeChangesRequest
    ) async throws(Refusal) -> ControllerDescribeChangesResponse {
        _ = try requireLeaderState()
        let history = store.history
        let page = history.page(
            after: request.after,
            since: request.since,
            bytesMax: Self.changesPageBytesMax
        )
        return ControllerDescribeChangesResponse(
            changes: page.changes,
            last: page.last,
            hasMore: page.hasMore,
            forgotten: history.forgotten,
            dropped: history.dropped.filter { $0.time >= request.since }.map {
                .init(principal: $0.principal, count: $0.count, time: $0.time)
            }
        )
    }

    /// Forgets changes that are older than the settings say, each time that there is a new one.
    ///
    /// The new one's time is from the leader's clock, and this controller has its own: what is too
    /// old by both of them goes, so that one wrong clock deletes nothing here.
    func forgetOldChanges(_ newest: ChangeRecord) {
        guard configuration.changeHistoryDays > 0 else { return store.forgetChanges(before: .max) }
        let now = min(newest.time, clock.unixMilliseconds)
        let age = Int64(configuration.changeHistoryDays) * 86_400_000
        store.forgetChanges(before: now - age)
    }
}
