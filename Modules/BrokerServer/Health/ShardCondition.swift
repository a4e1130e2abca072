import Metadata
import Model

/// How one shard of a broker is: what it tells the others once a second.
struct ShardCondition: Sendable {
    /// Its partitions, and what the whole broker has in common.
    var health = ClusterHealth()
    /// How many partitions it leads.
    var leaders = 0
    /// How many of these refuse records, though their disk here has room.
    var refusing = 0
    /// The brokers that lead partitions with a replica here: they run, though the controllers may
    /// not hear them.
    var heard: Set<BrokerID> = []
}
