import Settings

extension ControllerSettings {
    /// The settings that would change the cluster when another controller leads, by their keys.
    ///
    /// Clients may read them, so they hold no secret. Controllers of different releases are
    /// compared by these texts: never change how a value is written.
    var commonSettings: [String: String] {
        var all: [String: String] = [:]
        all["auto_upgrade_features"] = "\(autoUpgradeFeatures)"
        all["broker_silence_ms"] = brokerSilence.millisecondsText
        all["missing_directory_wait_ms"] = missingDirectoryWait.millisecondsText
        all["partitions_per_broker_max"] = "\(partitionsPerBrokerMax)"
        all["change_history_days"] = "\(changeHistoryDays)"
        all["change_history_bytes"] = "\(changeHistoryBytes)"
        all["peer_tls.mode"] = peers.tls.mode.rawValue
        all["peer_tls.revoked"] = peers.tls.revoked == nil ? "" : "set"
        return all
    }
}
