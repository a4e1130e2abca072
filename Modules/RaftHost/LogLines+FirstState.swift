import Logging
import Model
import Raft

extension LogLines {
    /// Says once that another replica's state cannot replace the damaged first one yet.
    static func firstStateRefused(
        _ replica: Replica,
        from node: NodeID,
        _ needed: Offset,
        _ logger: Logger
    ) {
        guard replica.repairs.firstState?.hasToldOfRefusal == false else { return }
        replica.repairs.firstState?.hasToldOfRefusal = true
        logger.warning(
            """
            Raft group \(replica.id) does not take its first state from \
            \(name(node, of: replica)): with it, aborted records before offset \(needed) could \
            be read here; the damage stays until the records here are whole and cleaned that far
            """,
            metadata: metadata(replica)
        )
    }
}
