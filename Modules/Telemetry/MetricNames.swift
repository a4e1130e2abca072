// The one list of metric names. A name is added here or in a MetricNames+….swift, with its help
// text. Dashboards and alerts rely on it, so a name that has been released is never changed. It
// begins with "martlet_"; "process_" names are those that every program has for Prometheus.

extension MetricName {
    // Inter-broker functions. Labels: side (client, server), type (CreateTopics), result (ok, ...).
    /// Time of one inter-broker call, from connect to close.
    public static let interBrokerRequestDuration = MetricName(
        "martlet_inter_broker_request_duration_seconds",
        .seconds,
        "Time of one inter-broker request by type."
    )
    /// Inter-broker calls made and answered.
    public static let interBrokerRequests = MetricName(
        "martlet_inter_broker_requests_total",
        .counter,
        "Inter-broker requests by type, side and result."
    )
    /// Peers turned away.
    public static let peerRefusals = MetricName(
        "martlet_peer_refusals_total",
        .counter,
        "Peer connections and requests refused, by reason."
    )
    /// Open connections of a listener.
    public static let connections = MetricName(
        "martlet_connections",
        .gauge,
        "Open connections by listener."
    )

    // Raft host and transport.
    /// Groups that run in this process.
    public static let raftGroups = MetricName(
        "martlet_raft_groups",
        .gauge,
        "Raft groups that run here."
    )
    /// Groups that this process leads.
    public static let raftLeaders = MetricName(
        "martlet_raft_leaders",
        .gauge,
        "Raft groups that this process leads."
    )
    /// Elections started here.
    public static let raftElections = MetricName(
        "martlet_raft_elections_total",
        .counter,
        "Elections that replicas here have started."
    )
    /// Leadership changes seen.
    public static let raftLeaderChanges = MetricName(
        "martlet_raft_leader_changes_total",
        .counter,
        "Changes of leader that replicas here have seen."
    )
    /// Proposals refused, by reason.
    public static let raftProposalsRefused = MetricName(
        "martlet_raft_proposals_refused_total",
        .counter,
        "Proposals refused before they entered the log, by reason."
    )
    /// Time from proposal to commit.
    public static let raftCommitDuration = MetricName(
        "martlet_raft_commit_duration_seconds",
        .seconds,
        "Time from a proposal to its commit."
    )
    /// Groups led here that have nothing to do.
    public static let raftLeadersResting = MetricName(
        "martlet_raft_leaders_resting",
        .gauge,
        "Raft groups led here to which nothing happens but time and heartbeats."
    )
    /// Appends that did not fit a follower's log.
    public static let raftAppendsRejected = MetricName(
        "martlet_raft_appends_rejected_total",
        .counter,
        "Appends of leaders here that a follower refused because of what its log held."
    )
    /// Bytes read for replicas that lag.
    public static let raftCatchUpBytes = MetricName(
        "martlet_raft_catch_up_bytes_total",
        .counter,
        "Bytes of old entries read from disk for replicas that lag behind."
    )
    /// Reads for lagging replicas that wait.
    public static let raftCatchUpsWaiting = MetricName(
        "martlet_raft_catch_ups_waiting",
        .gauge,
        "Reads for lagging replicas that wait for their share of the budget."
    )
    /// Bytes on their way between event loops.
    public static let raftShardQueueBytes = MetricName(
        "martlet_raft_shard_queue_bytes",
        .gauge,
        "Bytes of Raft messages that wait for another event loop of this daemon."
    )
    /// Messages that an event loop had no room for.
    public static let raftShardMessagesDropped = MetricName(
        "martlet_raft_shard_messages_dropped_total",
        .counter,
        "Raft messages dropped because too many waited for another event loop of this daemon."
    )
    /// Damaged entries that others have given back.
    public static let raftEntriesRepaired = MetricName(
        "martlet_raft_entries_repaired_total",
        .counter,
        "Damaged entries that were written again as another replica had them."
    )
    /// Raft messages sent.
    public static let raftMessagesSent = MetricName(
        "martlet_raft_messages_sent_total",
        .counter,
        "Raft messages sent, by peer."
    )
    /// Raft messages received.
    public static let raftMessagesReceived = MetricName(
        "martlet_raft_messages_received_total",
        .counter,
        "Raft messages received, by peer."
    )
    /// Raft messages dropped, by reason.
    public static let raftMessagesDropped = MetricName(
        "martlet_raft_messages_dropped_total",
        .counter,
        "Raft messages dropped by a limit or a closed stream, by reason."
    )
    /// Bytes on peer streams.
    public static let raftTransportBytes = MetricName(
        "martlet_raft_transport_bytes_total",
        .counter,
        "Bytes on Raft peer streams, by direction."
    )
    /// Bytes waiting for a peer.
    public static let raftTransportQueueBytes = MetricName(
        "martlet_raft_transport_queue_bytes",
        .gauge,
        "Bytes waiting to be sent, by peer and lane."
    )
    /// Open peer streams.
    public static let raftStreams = MetricName(
        "martlet_raft_streams",
        .gauge,
        "Open Raft peer streams."
    )

    // RaftLog.
    /// Bytes written to the write-ahead log.
    public static let walBytes = MetricName(
        "martlet_wal_bytes_total",
        .counter,
        "Bytes written to the write-ahead log."
    )
    /// Frames written to the write-ahead log: one write and one sync each.
    public static let walFrames = MetricName(
        "martlet_wal_frames_total",
        .counter,
        "Frames written to the write-ahead log: one write and one sync each."
    )
    /// Bytes of one frame.
    public static let walFrameBytes = MetricName(
        "martlet_wal_frame_bytes",
        .sizes,
        "Bytes of one write-ahead log frame (group commit)."
    )
    /// Time of one fdatasync of the write-ahead log.
    public static let walSyncDuration = MetricName(
        "martlet_wal_sync_duration_seconds",
        .seconds,
        "Time of one fdatasync of the write-ahead log."
    )
    /// Writes waiting for the writer thread.
    public static let walQueueDepth = MetricName(
        "martlet_wal_queue_depth",
        .gauge,
        "Writes waiting for the log's writer thread."
    )
    /// What is free on the disk.
    public static let diskBytesFree = MetricName(
        "martlet_disk_free_bytes",
        .gauge,
        "Free bytes on the disk of the data directory."
    )
    /// What the disk holds when it is empty.
    public static let diskBytes = MetricName(
        "martlet_disk_bytes",
        .gauge,
        "Size of the disk of the data directory in bytes."
    )
    /// How full the disk is.
    public static let diskState = MetricName(
        "martlet_disk_state",
        .gauge,
        "Room on the disk: 0 enough, 1 little, 2 too little for clients' records."
    )
    /// Bytes held by the tail caches.
    public static let tailCacheBytes = MetricName(
        "martlet_tail_cache_bytes",
        .gauge,
        "Bytes of recent batches held in memory."
    )
    /// Reads that the tail cache could not answer.
    public static let coldReads = MetricName(
        "martlet_cold_reads_total",
        .counter,
        "Reads answered from segments instead of the tail cache."
    )
    /// Segment bytes written.
    public static let segmentBytes = MetricName(
        "martlet_segment_bytes_total",
        .counter,
        "Bytes written to partition segments."
    )
    /// Files of removed segments that are kept for new ones.
    public static let reusedFileBytes = MetricName(
        "martlet_reused_file_bytes",
        .gauge,
        "Bytes of removed segments' files that are kept for new segments."
    )
    /// Bytes read by the scrubber.
    public static let scrubbedBytes = MetricName(
        "martlet_scrubbed_bytes_total",
        .counter,
        "Bytes read from partition segments to verify their checksums."
    )
    /// What the scrubber has found.
    ///
    /// Label: result. It is `mended` for what could be written again from what is whole here, or
    /// `damaged`.
    public static let scrubFindings = MetricName(
        "martlet_scrub_findings_total",
        .counter,
        "Places in partition segments that were not as they had been written, by result."
    )
    /// The end of the scrubber's last whole pass.
    public static let scrubLastPass = MetricName(
        "martlet_scrub_last_pass_timestamp_seconds",
        .gauge,
        "Unix time at which all partition segments had last been verified; 0 before."
    )

    // Kafka listener and broker.
    /// Kafka requests that have ended.
    ///
    /// Labels: api, result. The result is `ok`, `error` for answers that tell of one, or `closed`
    /// for requests whose connection was closed instead.
    public static let kafkaRequests = MetricName(
        "martlet_kafka_requests_total",
        .counter,
        "Kafka requests by API and result."
    )
    /// Time of one Kafka request inside the broker.
    public static let kafkaRequestDuration = MetricName(
        "martlet_kafka_request_duration_seconds",
        .seconds,
        "Time from a Kafka request's last byte to its answer, by API."
    )
    /// Connections closed by the broker, by reason.
    public static let kafkaConnectionsClosed = MetricName(
        "martlet_kafka_connections_closed_total",
        .counter,
        "Kafka connections that the broker closed, by reason."
    )
    /// Event loops of a broker.
    public static let shards = MetricName(
        "martlet_shards",
        .gauge,
        "Event loops that this broker's partitions and clients are spread over."
    )
    /// What the event loops of a broker have yet to do for each other.
    public static let shardBacklog = MetricName(
        "martlet_shards_backlog",
        .gauge,
        "Messages that wait for another event loop. From 65,536 on, new requests wait, too."
    )
    /// Answers that told a client to wait, by API.
    public static let quotaWaits = MetricName(
        "martlet_quota_waits_total",
        .counter,
        "Answers that told a Kafka client to wait since it was over its quota, by API."
    )
    /// Memory of clients' requests and answers.
    public static let clientMemory = MetricName(
        "martlet_client_memory_bytes",
        .gauge,
        "Memory that Kafka clients' requests and answers hold."
    )
    /// Bytes received in record batches.
    public static let producedBytes = MetricName(
        "martlet_produced_bytes_total",
        .counter,
        "Bytes of record batches accepted from producers."
    )
    /// Records received.
    public static let producedRecords = MetricName(
        "martlet_produced_records_total",
        .counter,
        "Records accepted from producers."
    )
    /// Producers that partitions remember.
    public static let producersRemembered = MetricName(
        "martlet_producers_remembered",
        .gauge,
        "Idempotent producers, once for each partition in which they have no transaction open."
    )
    /// Producers that were forgotten for lack of memory.
    public static let producersForgotten = MetricName(
        "martlet_producers_forgotten_total",
        .counter,
        "Idempotent producers that a partition forgot because it or the broker had too many."
    )
    /// Aborted transactions that partitions remember.
    public static let abortsRemembered = MetricName(
        "martlet_aborted_transactions_remembered",
        .gauge,
        "Aborted transactions that this broker remembers, once for each partition."
    )
    /// Bytes sent in fetch answers.
    public static let fetchedBytes = MetricName(
        "martlet_fetched_bytes_total",
        .counter,
        "Bytes of record batches sent to consumers."
    )
    /// Fetches that wait for data.
    public static let fetchesWaiting = MetricName(
        "martlet_fetches_waiting",
        .gauge,
        "Fetch requests that wait for data."
    )
    /// Produce duplicates answered from the idempotence table.
    public static let produceDuplicates = MetricName(
        "martlet_produce_duplicates_total",
        .counter,
        "Batches of idempotent producers that were already in the log."
    )
    /// Logs of compacted partitions cleaned.
    ///
    /// Label: result (`ok`, `failed`).
    public static let compactions = MetricName(
        "martlet_compactions_total",
        .counter,
        "Cleanings of compacted partitions' logs on this broker, by result."
    )
    /// What cleaning has freed.
    public static let compactedBytes = MetricName(
        "martlet_compacted_bytes_total",
        .counter,
        "Bytes of records that cleanings of compacted partitions' logs have removed."
    )
    /// Partition replicas here.
    public static let partitions = MetricName(
        "martlet_partitions",
        .gauge,
        "Partition replicas on this broker."
    )
    /// Partitions with fewer copies in step than they should have.
    public static let partitionsUnderReplicated = MetricName(
        "martlet_partitions_under_replicated",
        .gauge,
        """
        Partitions with a copy that is behind or away, or without a leader; on brokers, those led \
        here and those that nobody leads.
        """
    )
    /// Partitions that can be neither written nor read.
    public static let partitionsWithoutLeader = MetricName(
        "martlet_partitions_without_leader",
        .gauge,
        """
        Partitions that nobody can write or read, since no copy leads a majority of them; on \
        brokers, those with a copy here.
        """
    )
    /// Partitions whose replicas are being moved or filled again.
    public static let partitionsReassigning = MetricName(
        "martlet_partitions_reassigning",
        .gauge,
        "Partitions whose replicas are being moved or filled again; on brokers, those led here."
    )
    /// What hurts clients although partitions have leaders and copies.
    ///
    /// Label: kind.
    public static let troubles = MetricName(
        "martlet_troubles",
        .gauge,
        """
        1 while a broker needs attention, by kind: groups, transactional_ids, transactions, \
        share_groups, delayed_messages, connections and client_memory lack room, or damaged \
        delayed_messages would hold up new copies; compaction fails; \
        damaged_data; missing_directory; older_controllers; stale_metadata; hanging_reads; \
        hanging_writes; late_writes; lost_state; lost_records; stalled_copy; stalled_move; \
        stalled_transaction; other_members; internal_topic; refused_settings; unknown_room; a \
        certificate has expired. \
        Controllers have only refused_settings; hanging_writes; hanging_reads, which includes \
        reads that fail; and left_out, while they know no leader, have lost their data or are no \
        member. Their leader also has stalled_move, stalled_decommission and unreached_broker.
        """
    )
    /// Consumer groups coordinated here.
    public static let consumerGroups = MetricName(
        "martlet_consumer_groups",
        .gauge,
        "Consumer groups coordinated by this broker, by state."
    )
    /// Rebalances finished.
    public static let groupRebalances = MetricName(
        "martlet_group_rebalances_total",
        .counter,
        "Consumer group rebalances that were completed."
    )
    /// Offset commits.
    public static let offsetCommits = MetricName(
        "martlet_offset_commits_total",
        .counter,
        "Offset commits, by result."
    )

    // Console.
    /// HTTP requests answered.
    ///
    /// Labels: path, status.
    public static let httpRequests = MetricName(
        "martlet_http_requests_total",
        .counter,
        "HTTP requests of the console listener by path and status."
    )

    /// Every family, in the order in which the text shows them.
    public static let all: [MetricName] = [
        interBrokerRequestDuration, interBrokerRequests, peerRefusals, connections,
        raftGroups, raftLeaders, raftLeadersResting, raftElections, raftLeaderChanges,
        raftProposalsRefused, raftCommitDuration, raftAppendsRejected, raftCatchUpBytes,
        raftCatchUpsWaiting, raftShardQueueBytes, raftShardMessagesDropped, raftEntriesRepaired,
        raftMessagesSent, raftMessagesReceived, raftMessagesDropped,
        raftTransportBytes, raftTransportQueueBytes, raftStreams,
        walBytes, walFrames, walFrameBytes, walSyncDuration, walQueueDepth, tailCacheBytes,
        coldReads, segmentBytes, reusedFileBytes, scrubbedBytes, scrubFindings, scrubLastPass,
        compactions, compactedBytes, diskBytesFree, diskBytes, diskState,
        kafkaRequests, kafkaRequestDuration, kafkaConnectionsClosed, quotaWaits, shards,
        shardBacklog,
        clientMemory, tlsHandshakeFailures, certificateExpiry, accessDenied,
        producedBytes, producedRecords, fetchedBytes, fetchesWaiting, produceDuplicates, partitions,
        producersRemembered, producersForgotten, abortsRemembered,
        logBytes, partitionEndOffset, groupCommittedOffset, partitionTransactionHanging,
        partitionsUnderReplicated, partitionsWithoutLeader, partitionsReassigning, consumerGroups,
        troubles, groupRebalances, shareRecords,
        offsetCommits, transactions, logins,
        metadataVersion, controllerLeader, brokers, topics, reconcilerPending, metadataPushes,
        httpRequests,
        delayedMessages, delayedMessagesEnded, delayLateness, halfMessages, halfChecks,
        buildInfo, logEntriesDropped, auditLinesLost, seriesDropped, processResidentMemory,
        processCPU, processOpenFiles, processStartTime, clock,
    ]
}
