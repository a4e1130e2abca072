public import KafkaProtocol
public import Model

// Questions to one broker, each asked once: for those who look again soon and cannot wait.
extension ClusterClient {
    /// Asks a broker what it does now, and for series of its history.
    ///
    /// - Throws: `unsupported` if it is of a release before 0.9.0.
    public func activity(
        _ request: DescribeActivityRequest,
        at address: Address
    ) async throws(KafkaClientError) -> DescribeActivityResponse {
        let response: DescribeActivityResponse = try await ask(address, .describeActivity, request)
        if let error = KafkaClientError(code: response.errorCode) { throw error }
        return response
    }

    /// Asks a broker for the events that it keeps, since a time in milliseconds since 1970.
    ///
    /// - Throws: `unsupported` if it is of a release before 0.9.0.
    public func events(
        since: Int64,
        at address: Address
    ) async throws(KafkaClientError) -> [DescribeEventsResponse.DescribedEvent] {
        var request = DescribeEventsRequest()
        request.since = since
        let response: DescribeEventsResponse = try await ask(address, .describeEvents, request)
        if let error = KafkaClientError(code: response.errorCode) { throw error }
        return response.events
    }

    /// Asks a broker for an offset of each partition; those that it does not lead are left out.
    ///
    /// A time behind the last record gives -1.
    /// - Parameter readsCommitted: whether a partition ends at its last stable offset.
    public func offsets(
        of partitions: [PartitionName],
        at position: OffsetPosition,
        readsCommitted: Bool = false,
        ledBy address: Address
    ) async throws(KafkaClientError) -> [PartitionName: Int64] {
        let timestamp: Int64
        switch position {
        case .offset: return try await offsets(of: partitions, at: position)
        case .earliest: timestamp = -2
        case .latest: timestamp = -1
        case .timestamp(let time): timestamp = max(0, time)
        }
        return try await ask(address, partitions, at: timestamp, readsCommitted: readsCommitted)
            .mapValues(\.offset)
    }
}

extension ListedGroup {
    /// A described group as a list would have it.
    public init(_ group: GroupDescription) {
        (name, state, protocolType) = (group.name, group.state, group.protocolType)
        (coordinator, kind) = (group.coordinator, group.kind)
    }
}
