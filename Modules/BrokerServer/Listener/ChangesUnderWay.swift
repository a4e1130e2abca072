import KafkaProtocol

/// The unanswered requests of a connection that later ones must not overtake.
///
/// Kafka takes the requests of a connection one after the other. So a client may send a request
/// that builds on a change before that change is answered. Batches, acknowledgements and the
/// requests of members and transactions are not counted: their partition keeps them in order.
struct ChangesUnderWay {
    private enum Kind {
        /// A consumer's offsets. Its heartbeats and further commits go on meanwhile.
        case commit
        /// An administrator's change that may run beside others of the same API: all of them only
        /// add, or only delete.
        case sideBySide
        /// An administrator's change of which the last one has to win.
        case alone
    }

    private var commits = 0
    private var adminChanges = 0
    /// The API of all that `adminChanges` counts.
    private var adminAPI: ApiKey?

    /// Notes that a request is dispatched.
    mutating func begin(_ api: ApiKey) { count(api, 1) }

    /// Notes that it is answered.
    mutating func end(_ api: ApiKey) { count(api, -1) }

    /// Whether a request with this API key has to wait.
    func holdBack(_ key: Int16?) -> Bool {
        guard commits + adminChanges > 0, let key, let api = ApiKey(rawValue: key) else {
            return false
        }
        let kind = Self.kind(of: api)
        if adminChanges > 0 { return api != adminAPI || kind == .alone }
        return api == .offsetFetch || kind == .sideBySide || kind == .alone
    }

    private mutating func count(_ api: ApiKey, _ step: Int) {
        guard let kind = Self.kind(of: api) else { return }
        if kind == .commit {
            commits += step
        } else {
            adminChanges += step
            adminAPI = api
        }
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
