import Model
import Settings

extension BrokerSettings {
    /// The settings with which one broker can undo what the others promise, by their keys.
    ///
    /// Clients may read them, so they hold no secret. Brokers of different releases are compared
    /// by these texts: never change how a value is written.
    var commonSettings: [String: String] {
        commonForData.merging(commonForAccess) { first, _ in first }
    }

    private var commonForData: [String: String] {
        func copies(_ count: Int?) -> String { count.map { "\($0)" } ?? "auto" }
        func minutes(_ time: Duration) -> String { "\(time.components.seconds / 60)" }
        var all: [String: String] = [:]
        all["auto_create_topics"] = "\(autoCreateTopics)"
        all["default_partitions"] = "\(defaultPartitions)"
        all["default_replication_factor"] = copies(defaultReplicationFactor)
        all["message_bytes_max"] = "\(messageBytesMax)"
        all["record_validation"] = recordValidation.rawValue
        all["group_min_session_timeout_ms"] = groups.sessionTimeoutMin.millisecondsText
        all["group_max_session_timeout_ms"] = groups.sessionTimeoutMax.millisecondsText
        all["offsets_retention_minutes"] = minutes(groups.offsetsRetention)
        all["transaction_max_timeout_ms"] = transactions.timeoutMax.millisecondsText
        all["transactional_id_expiration_minutes"] = minutes(transactions.idExpiration)
        all["check_backs"] = checkBacks.map(\.name).sorted().joined(separator: ",")
        all["rack"] = rack == nil ? "" : "set"
        return all
    }

    private var commonForAccess: [String: String] {
        var all: [String: String] = [:]
        all["super_users"] = access.superUsers.map(\.description).sorted().joined(separator: ",")
        all["principal_rules"] = principalRules.joined(separator: ",")
        all["login_lifetime_minutes"] = "\(loginLifetime.components.seconds / 60)"
        all["oauth.issuer"] = oauth.issuer
        all["oauth.audience"] = oauth.audience
        all["oauth.principal_claim"] = oauth.principalClaim
        all["tls.revoked"] = tls.revoked == nil ? "" : "set"
        all["peer_tls.mode"] = peers.tls.mode.rawValue
        all["peer_tls.revoked"] = peers.tls.revoked == nil ? "" : "set"
        return all
    }
}
