import KafkaProtocol

/// Who changed what in a cluster, as its controllers keep it.
public struct ChangeDescription: Equatable, Sendable {
    /// The version of the metadata that the change made; each change has its own.
    public var version: Int64
    /// Milliseconds since 1970.
    public var time: Int64
    /// What was changed, such as `topicCreated`.
    public var kind: String
    /// The user, such as `User:alice`; nil if the cluster itself did it.
    public var principal: String?
    /// The address from which that user called.
    public var address: String?
    /// What was done, by Kafka's name.
    public var operation: String
    /// The resource that was changed, such as `Topic orders`.
    public var resource: String
    /// A sentence for people.
    public var text: String

    init(_ change: DescribeChangesResponse.DescribedChange) {
        version = change.metadataVersion
        time = Int64(answered: change.time)
        kind = change.kind
        principal = change.principal
        address = change.address
        operation = change.operation
        resource = change.resource
        text = change.text
    }
}

/// The changes that a cluster's controllers still know.
public struct ChangeList: Equatable, Sendable {
    /// The changes, the oldest first.
    public var changes: [ChangeDescription] = []
    /// Changes up to this version may be missing, because they are too old or too many.
    public var forgotten: Int64 = 0
    /// Whose changes were forgotten before their time, because there was no room.
    public var dropped: [Dropped] = []

    /// Changes of one user that had no room.
    public struct Dropped: Equatable, Sendable {
        /// The user, such as `User:alice`; nil for the cluster itself.
        public var principal: String?
        /// How many they were.
        public var count: Int64
        /// When the last of them was made; milliseconds since 1970.
        public var time: Int64
    }
}

extension ClusterClient {
    /// Who has changed what since a time; milliseconds since 1970.
    ///
    /// - Parameter version: the changes up to this one are left out.
    /// - Throws: `unsupported` if the broker is of a release that does not tell it.
    public func changes(since: Int64, after version: Int64 = 0) async throws(KafkaClientError)
        -> ChangeList
    {
        var list = ChangeList()
        var request = DescribeChangesRequest()
        (request.since, request.afterVersion) = (since, version)
        while true {
            let page: DescribeChangesResponse = try await askBroker(.describeChanges, request) {
                ($0.errorCode, $0.errorMessage)
            }
            list.changes += page.changes.map { ChangeDescription($0) }
            list.forgotten = max(list.forgotten, page.forgottenVersion)
            list.dropped = page.dropped.map { loss in
                let principal = loss.principal.isEmpty ? nil : loss.principal
                return .init(
                    principal: principal,
                    count: Int64(answered: loss.changeCount),
                    time: Int64(answered: loss.time)
                )
            }
            guard page.hasMore, page.lastVersion > request.afterVersion else { return list }
            request.afterVersion = page.lastVersion
        }
    }
}
