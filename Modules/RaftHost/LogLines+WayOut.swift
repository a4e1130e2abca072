import Model
import Raft
import RaftLog

extension LogLines {
    /// What helps against an entry that the only copy of a partition has lost.
    static func wayOut(of entry: DamagedEntry, in replica: Replica) -> String {
        guard entry.nextOffset > replica.stateMachine.firstOffset else {
            return """
                No trim is needed: the log leaves it behind by itself, once the delayed messages \
                up to it are moved. If new copies still wait, martlet cluster doctor names the \
                cause, such as a full disk or messages that must be cancelled
                """
        }
        let identity = replica.log.identity
        let topic = "\(identity.topicName)"
        let options = "--partition \(identity.partition) --before \(entry.nextOffset)"
        var trim =
            "To delete it and all before it: martlet topic trim "
            + (topic.hasPrefix("-") ? "\(options) -- \(topic)" : "\(topic) \(options)")
        if entry.isOfLostRows {
            trim = """
                Some of these records may be whole. To save them: martlet log dump \
                \(replica.directory.path) --group \(replica.id) --values --json > FILE. \(trim)
                """
        }
        return trim
    }
}
