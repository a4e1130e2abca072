import KafkaProtocol
import NIOCore

/// The unanswered requests of a connection that later ones must not overtake.
///
/// Kafka takes the requests of a connection one after the other. So a client may send a request
/// that builds on a change before that change is answered. Batches, acknowledgements and the
/// requests of members and transactions need no such care: their partition keeps them in order.
///
/// Requests that are answered with members or assignments wait for each other to save memory.
/// Such an answer can have a megabyte, and `ClientMemory` sees it only when it is back from the
/// group's shard. By then thousands more could have begun.
struct ChangesUnderWay {
    private enum Kind {
        /// A consumer's offsets. Its heartbeats and further commits go on meanwhile.
        case commit
        /// An administrator's change that may run beside others of the same API: all of them only
        /// add, or only delete.
        case sideBySide
        /// An administrator's change of which the last one has to win.
        ///
        /// Only the settings of different topics are changed side by side.
        case alone
    }

    private var assignmentRequests = 0
    private var commits = 0
    private var adminChanges = 0
    /// The API of all that `adminChanges` counts.
    private var adminAPI: ApiKey?
    /// For those of them that change only settings of topics: the topics, by the request's slot.
    private var topicsBySlot: [UInt64: Set<String>] = [:]

    /// More would only wait for their turn with the controllers, and might time out there.
    static let topicChangesMax = LinkAccess.underWayMax
    /// A longer request runs alone, since one that waits is decoded again and again.
    private static let decodedBytesMax = 4096

    /// Notes that a request is dispatched.
    mutating func begin(_ api: ApiKey, slot: UInt64, _ frame: ByteBuffer) {
        count(api, 1)
        if let topics = Self.configuredTopics(api, frame) { topicsBySlot[slot] = topics }
    }

    /// Notes that it is answered.
    mutating func end(_ api: ApiKey, slot: UInt64) {
        if adminChanges > 0 { topicsBySlot[slot] = nil }
        count(api, -1)
    }

    /// Whether a request has to wait.
    func holdBack(_ frame: ByteBuffer) -> Bool {
        guard assignmentRequests + commits + adminChanges > 0,
            let key: Int16 = frame.getInteger(at: frame.readerIndex),
            let api = ApiKey(rawValue: key)
        else { return false }
        if assignmentRequests > 0, Self.asksForAssignment(api) { return true }
        let kind = Self.kind(of: api)
        if adminChanges > 0 {
            return api != adminAPI || (kind == .alone && !isForOtherTopics(api, frame))
        }
        return commits > 0 && (api == .offsetFetch || kind == .sideBySide || kind == .alone)
    }

    /// Whether this request and all changes under way configure topics, and no two the same one.
    private func isForOtherTopics(_ api: ApiKey, _ frame: ByteBuffer) -> Bool {
        guard topicsBySlot.count == adminChanges, adminChanges < Self.topicChangesMax,
            let topics = Self.configuredTopics(api, frame)
        else { return false }
        return topicsBySlot.values.allSatisfy { $0.isDisjoint(with: topics) }
    }

    /// The topics whose settings a request changes; nil if it may do anything else.
    private static func configuredTopics(_ api: ApiKey, _ frame: ByteBuffer) -> Set<String>? {
        guard api == .alterConfigs || api == .incrementalAlterConfigs,
            frame.readableBytes <= decodedBytesMax
        else { return nil }
        var reader = KafkaReader(request: frame)
        guard let version = try? RequestHeader(reading: &reader).apiVersion else { return nil }
        let resources: [(type: Int8, name: String)]?
        if api == .alterConfigs {
            let body = try? AlterConfigsRequest(reading: &reader, version: version)
            resources = body?.resources.map { ($0.resourceType, $0.resourceName) }
        } else {
            let body = try? IncrementalAlterConfigsRequest(reading: &reader, version: version)
            resources = body?.resources.map { ($0.resourceType, $0.resourceName) }
        }
        // What holds for all brokers counts for every topic.
        guard let resources, resources.allSatisfy({ $0.type == ConfigResourceType.topic }) else {
            return nil
        }
        return Set(resources.map(\.name))
    }

    private mutating func count(_ api: ApiKey, _ step: Int) {
        if Self.asksForAssignment(api) { assignmentRequests += step }
        guard let kind = Self.kind(of: api) else { return }
        if kind == .commit {
            commits += step
        } else {
            adminChanges += step
            adminAPI = api
        }
    }

    private static func asksForAssignment(_ api: ApiKey) -> Bool {
        api == .joinGroup || api == .syncGroup || api == .consumerGroupHeartbeat
            || api == .shareGroupHeartbeat
    }

    private static func kind(of api: ApiKey) -> Kind? {
        switch api {
        case .offsetCommit: .commit
        case .createTopics, .deleteTopics, .deleteRecords, .createAcls, .deleteAcls, .deleteGroups,
            .offsetDelete:
            .sideBySide
        case .createPartitions, .alterConfigs, .incrementalAlterConfigs, .alterClientQuotas,
            .alterUserScramCredentials, .alterPartitionReassignments, .electLeaders,
            .alterShareGroupOffsets, .deleteShareGroupOffsets, .writeTxnMarkers, .updateFeatures,
            .unregisterBroker, .addRaftVoter, .removeRaftVoter:
            .alone
        default: nil
        }
    }
}
