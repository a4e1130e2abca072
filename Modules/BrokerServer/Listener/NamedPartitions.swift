/// The partitions that a request has named so far.
///
/// A client may name one as often as it likes, and each time may cost a search or a long answer.
struct NamedPartitions {
    private var numbers: [String: Set<Int32>] = [:]

    /// Notes a partition; false if it was named before.
    mutating func isNew(_ topic: String, _ number: Int32) -> Bool {
        numbers[topic, default: []].insert(number).inserted
    }
}

extension Array {
    /// These topics, without the partitions that were named before.
    func withoutRepeated<Partition>(
        _ partitions: WritableKeyPath<Element, [Partition]>,
        name: (Element) -> String,
        number: (Partition) -> Int32
    ) -> [Element] {
        var named = NamedPartitions()
        return map { topic in
            var topic = topic
            let name = name(topic)
            topic[keyPath: partitions].removeAll { !named.isNew(name, number($0)) }
            return topic
        }
    }
}
