import BrokerServer
import Daemon
import DaemonAssembly
import Model
import NIOCore
import RaftLog
import Settings

extension BrokerDaemon {
    /// The options from the settings, completed by what this start has found.
    func brokerOptions(_ directories: BrokerDirectories) -> BrokerOptions {
        var options = settings.brokerOptions
        options.lastTerm = AcceptedCopies.lastTerm(
            before: directories.all.map(\.acceptance).max() ?? 0
        )
        options.missingDirectories = directories.missing.map(\.path)
        options.limits.descriptorLimit = common.fileShares.limit
        options.limits.socketsMax = common.fileShares.clients
        options.certificates = { [common] in common.certificates.reports }
        options.hasRefusedSettings = { [common] in common.hasRefusedSettings }
        return options
    }
}

extension RaftLogOptions {
    /// The fewest open files of segments with which a data directory works.
    static let segmentFilesMin = 48

    /// Gives one of `count` data directories its share of the files that the process may open.
    mutating func fit(_ shares: FileShares, directories count: Int) {
        let share = max(Self.segmentFilesMin, shares.segments / count)
        openFilesMax = min(max(32, openFilesMax / count), share / 6)
        // Two files count for each partition that was written to since the last checkpoint. It may
        // have a third for direct writes, and as many again while a checkpoint syncs older ones.
        // The one that passes the limit still stays open.
        let fitting = (share - openFilesMax) / 3 - 2
        dirtyFilesMax = min(max(64, min(shares.limit / 12, 32 << 10) / count), fitting)
        // Early syncs are slow, so they begin only where the share could be used up without them.
        extraDirtyFilesMax = fitting - dirtyFilesMax
    }
}

extension BrokerSettings {
    func fileShares(of limit: Int) -> FileShares {
        FileShares(ofBroker: limit, directories: dataDirectories.count, walFiles: log.walFiles)
    }

    /// What the broker itself takes from the settings.
    var brokerOptions: BrokerOptions {
        var options = BrokerOptions(
            brokerID: brokerID,
            advertisedClient: advertised.client
        )
        options.listener = listeners.client
        options.moreListeners = clientListeners.map {
            ListenerDescription(name: $0.name, address: $0.address, advertised: $0.advertised)
        }
        options.dataDirectories = dataDirectories
        options.rack = rack
        options.commonSettings = commonSettings
        options.autoCreateTopics = autoCreateTopics
        options.autoCreateTopicsPerSecond = autoCreateTopicsPerSecond
        options.defaultPartitions = Int32(clamping: defaultPartitions)
        options.defaultReplicationFactor = defaultReplicationFactor.map {
            Int16(clamping: $0)
        }
        options.offsetsTopicPartitions = Int32(clamping: offsetsTopicPartitions)
        options.offsetsTopicReplicationFactor = offsetsTopicReplicationFactor.map {
            Int16(clamping: $0)
        }
        options.consumerGroups.initialRebalanceDelay = TimeAmount(groups.initialRebalanceDelay)
        options.consumerGroups.sessionTimeoutMin = TimeAmount(groups.sessionTimeoutMin)
        options.consumerGroups.sessionTimeoutMax = TimeAmount(groups.sessionTimeoutMax)
        options.consumerGroups.membersMax = groups.membersMax
        options.consumerGroups.partitionBytesMax = groups.partitionMemoryBytes
        options.consumerGroups.offsetsRetention = TimeAmount(groups.offsetsRetention)
        options.transactionTopicPartitions = Int32(clamping: transactions.topicPartitions)
        options.transactionTopicReplicationFactor = transactions.topicReplicas.map {
            Int16(clamping: $0)
        }
        options.transactions.timeoutMax = TimeAmount(transactions.timeoutMax)
        options.transactions.idExpiration = TimeAmount(transactions.idExpiration)
        options.delays.messagesMax = delayedMessagesMax
        for check in checkBacks { options.delays.checks[check.name] = check.halfCheck }
        options.superUsers = access.isEnforced ? access.superUsers : nil
        options.loginLifetime = TimeAmount(loginLifetime)
        options.autoLeaderRebalance = autoLeaderRebalance
        options.messageBytesMax = messageBytesMax
        options.scrubPeriod = TimeAmount(scrubPeriod)
        options.checksRecords = recordValidation == .full
        options.compactionMemoryBytes = compactionMemoryBytes
        options.limits.memoryMax = clientMemoryMax(of: ProcessLimits.memoryMax())
        // A producer takes about 256 bytes in each partition.
        options.producersOfBrokerMax = options.limits.memoryMax / 256
        options.partitionStateBytesMax = options.limits.memoryMax
        return options
    }

    /// The event loops that partitions belong to: as set, or one for each core but one.
    var shardMap: ShardMap {
        // NIO knows the limits of a container, but not those of a unit.
        let cores = min(System.coreCount, ProcessLimits.coresMax() ?? .max)
        return ShardMap(count: shards ?? min(max(1, cores - 1), ShardMap.countMax))
    }

    /// The memory for requests and answers of clients: as set, or as the unit's limit allows.
    private func clientMemoryMax(of limit: Int?) -> Int {
        let usual = limit.map { $0 / 4 } ?? 256 << 20
        return clientMemoryBytes ?? max(usual, 64 << 20, 4 * messageBytesMax)
    }

    /// A sentence for an operator if these settings may take more than `limit` bytes of memory.
    ///
    /// The kernel does not always end such a process: it may stand still for minutes instead.
    func memoryShortage(limit: Int) -> String? {
        let uses = [
            // Its code and threads, and some hundred partitions.
            ("the program", 48 << 20),
            ("client_memory_bytes", clientMemoryMax(of: limit)),
            ("tail_cache_bytes", log.tailCacheBytes),
            ("compaction_memory_bytes", compactionMemoryBytes),
            // Each of these may take about as much as clients. One careless application fills one
            // of them. If all counted, no limit would be enough for the default, a quarter of it.
            ("producers or transactions or share groups", clientMemoryMax(of: limit)),
        ]
        let needed = uses.reduce(0) { $0 + $1.1 }
        guard needed > limit else { return nil }
        let list = uses.map { "\($0) \($1 >> 20)" }.joined(separator: ", ")
        return """
            it may have \(limit >> 20) MiB of memory and may need \(needed >> 20) (\(list)): \
            raise MemoryMax= of the unit, or lower these settings; the last part follows \
            client_memory_bytes
            """
    }
}
