public import KafkaClient
import Wording

// Only the doctor asks for these: it takes seconds to be sure.
extension Finding {
    /// Names the brokers whose clients do not find leaders that exist.
    public static func unknownLeaders(_ byBroker: [Int32: [PartitionName]]) -> [Finding] {
        byBroker.sorted { $0.key < $1.key }.map { broker, partitions in
            let first = partitions.map { "\($0.topic)/\($0.partition)" }.min() ?? ""
            let rest = partitions.count - 1
            let more = rest > 0 ? " and of \(Words.count(rest, "more partition"))" : ""
            return Finding(
                what: "Broker \(broker) does not tell its clients the leader of \(first)\(more).",
                advice: "There is a leader: recover nothing. Mend other findings first. If it "
                    + "stays, restart the controller leader, and then this broker."
            )
        }
    }
}
