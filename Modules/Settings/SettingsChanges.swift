/// Gathers the names of the keys in which two settings differ, in the order of the file.
private struct KeyComparison<Settings> {
    let old: Settings
    let new: Settings
    var changed: [String] = []

    mutating func compare<Value: Equatable>(_ key: String, _ path: KeyPath<Settings, Value>) {
        if old[keyPath: path] != new[keyPath: path] { changed.append(key) }
    }

    mutating func compareTLS(_ tls: KeyPath<Settings, TLSSettings>) {
        compare("tls.certificate", tls.appending(path: \.certificate))
        compare("tls.key", tls.appending(path: \.key))
        compare("tls.client_ca", tls.appending(path: \.clientCA))
        compare("tls.revoked", tls.appending(path: \.revoked))
    }

    mutating func comparePeers(_ peers: KeyPath<Settings, PeerSettings>) {
        compare("controllers", peers.appending(path: \.controllers))
        compare("insecure_peers", peers.appending(path: \.insecurePeers))
        compare("peer_tls.mode", peers.appending(path: \.tls.mode))
        compare("peer_tls.certificate", peers.appending(path: \.tls.certificate))
        compare("peer_tls.key", peers.appending(path: \.tls.key))
        compare("peer_tls.ca", peers.appending(path: \.tls.authorities))
        compare("peer_tls.revoked", peers.appending(path: \.tls.revoked))
        compare("peer_tls.identity", peers.appending(path: \.tls.identity))
        compare("peer_allow_list", peers.appending(path: \.peerAllowList))
        compare("peer_networks", peers.appending(path: \.peerNetworks))
        compare("peer_connections", peers.appending(path: \.connections))
        compare("inter_broker_connect_timeout_ms", peers.appending(path: \.connectTimeout))
        compare("inter_broker_deadline_ms", peers.appending(path: \.deadline))
    }

    mutating func compareLog(_ log: KeyPath<Settings, LogSettings>) {
        compare("wal_file_bytes", log.appending(path: \.walFileBytes))
        compare("wal_files", log.appending(path: \.walFiles))
        compare("tail_cache_bytes", log.appending(path: \.tailCacheBytes))
        compare("segment_bytes", log.appending(path: \.segmentBytes))
        compare("disk_low_percent", log.appending(path: \.diskLowPercent))
        compare("disk_full_percent", log.appending(path: \.diskFullPercent))
        compare("disk_reserve_bytes", log.appending(path: \.diskReserveBytes))
    }
}

extension BrokerSettings {
    /// The keys whose values differ from `old`; values count, not how they are written.
    public func keysChanged(since old: BrokerSettings) -> [String] {
        var keys = KeyComparison(old: old, new: self)
        keys.compare("broker_id", \.brokerID)
        if dataDirectories.count == 1, old.dataDirectories.count == 1 {
            keys.compare("data_directory", \.dataDirectories)
        } else {
            keys.compare("data_directories", \.dataDirectories)
        }
        keys.compare("rack", \.rack)
        Self.compareListeners(&keys)
        Self.compareServing(&keys)
        keys.compare("stop_wait_ms", \.stopWait)
        keys.compareLog(\.log)
        keys.compare("catch_up_bytes_per_second", \.catchUpBytesPerSecond)
        keys.compare("catch_up_queue_bytes", \.catchUpQueueBytes)
        keys.compare("scrub_period_hours", \.scrubPeriod)
        keys.compare("log_level", \.logLevel)
        return keys.changed
    }

    private static func compareListeners(_ keys: inout KeyComparison<BrokerSettings>) {
        keys.compare("listeners.client", \.listeners.client)
        keys.compare("listeners.peer", \.listeners.peer)
        keys.compare("listeners.http", \.listeners.http)
        keys.compare("advertised.client", \.advertised.client)
        keys.compare("advertised.peer", \.advertised.peer)
        keys.compare("client_listeners", \.clientListeners)
        keys.compare("insecure_clients", \.insecureClients)
        keys.compare("principal_rules", \.principalRules)
        keys.compareTLS(\.tls)
        keys.compare("http_tls", \.http.tls)
        keys.compare("insecure_http", \.http.isInsecure)
        keys.compare("console.enabled", \.console.isEnabled)
        keys.compare("console.produce", \.console.produces)
        keys.compare("console.listener", \.console.listener)
        keys.compare("console.ca", \.console.authorities)
        keys.compare("console.networks", \.console.networks)
        keys.compare("console.hosts", \.console.hosts)
        keys.comparePeers(\.peers)
    }

    private static func compareServing(_ keys: inout KeyComparison<BrokerSettings>) {
        keys.compare("auto_create_topics", \.autoCreateTopics)
        keys.compare("auto_create_topics_per_second", \.autoCreateTopicsPerSecond)
        keys.compare("default_partitions", \.defaultPartitions)
        keys.compare("default_replication_factor", \.defaultReplicationFactor)
        keys.compare("offsets_topic_partitions", \.offsetsTopicPartitions)
        keys.compare("offsets_topic_replication_factor", \.offsetsTopicReplicationFactor)
        keys.compare("transaction_topic_partitions", \.transactions.topicPartitions)
        keys.compare("transaction_topic_replication_factor", \.transactions.topicReplicas)
        keys.compare("auto_leader_rebalance", \.autoLeaderRebalance)
        keys.compare("shards", \.shards)
        keys.compare("message_bytes_max", \.messageBytesMax)
        keys.compare("client_memory_bytes", \.clientMemoryBytes)
        keys.compare("record_validation", \.recordValidation)
        keys.compare("compaction_memory_bytes", \.compactionMemoryBytes)
        keys.compare("authorization", \.access.isEnforced)
        keys.compare("super_users", \.access.superUsers)
        keys.compare("group_initial_rebalance_delay_ms", \.groups.initialRebalanceDelay)
        keys.compare("group_min_session_timeout_ms", \.groups.sessionTimeoutMin)
        keys.compare("group_max_session_timeout_ms", \.groups.sessionTimeoutMax)
        keys.compare("group_max_size", \.groups.membersMax)
        keys.compare("offsets_retention_minutes", \.groups.offsetsRetention)
        keys.compare("offsets_partition_memory_bytes", \.groups.partitionMemoryBytes)
        keys.compare("transaction_max_timeout_ms", \.transactions.timeoutMax)
        keys.compare("transactional_id_expiration_minutes", \.transactions.idExpiration)
        keys.compare("delayed_messages_max", \.delayedMessagesMax)
        keys.compare("check_backs", \.checkBacks)
        keys.compare("oauth.issuer", \.oauth.issuer)
        keys.compare("oauth.audience", \.oauth.audience)
        keys.compare("oauth.jwks", \.oauth.keys)
        keys.compare("oauth.principal_claim", \.oauth.principalClaim)
        keys.compare("login_lifetime_minutes", \.loginLifetime)
    }
}

extension ControllerSettings {
    /// The keys whose values differ from `old`; values count, not how they are written.
    public func keysChanged(since old: ControllerSettings) -> [String] {
        var keys = KeyComparison(old: old, new: self)
        keys.compare("controller_id", \.controllerID)
        keys.compare("data_directory", \.dataDirectory)
        keys.compare("listeners.peer", \.listeners.peer)
        keys.compare("listeners.http", \.listeners.http)
        keys.compare("advertised.peer", \.advertised.peer)
        keys.compareTLS(\.tls)
        keys.compare("http_tls", \.http.tls)
        keys.compare("insecure_http", \.http.isInsecure)
        keys.comparePeers(\.peers)
        keys.compare("broker_silence_ms", \.brokerSilence)
        keys.compare("missing_directory_wait_ms", \.missingDirectoryWait)
        keys.compare("auto_upgrade_features", \.autoUpgradeFeatures)
        keys.compare("partitions_per_broker_max", \.partitionsPerBrokerMax)
        keys.compare("change_history_days", \.changeHistoryDays)
        keys.compare("change_history_bytes", \.changeHistoryBytes)
        keys.compare("stop_wait_ms", \.stopWait)
        keys.compareLog(\.log)
        keys.compare("log_level", \.logLevel)
        return keys.changed
    }
}
