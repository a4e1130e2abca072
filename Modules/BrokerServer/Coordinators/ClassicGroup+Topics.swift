import Model
import NIOCore

extension ClassicGroup {
    /// Those of some topics that its consumers read; nil if that cannot be told.
    ///
    /// The subscriptions may hold a megabyte of names, and any short request may ask this. So their
    /// names are neither copied nor hashed.
    func topicsInUse(among topics: Set<String>) -> Set<String>? {
        guard !members.isEmpty else { return [] }
        guard protocolType == "consumer", protocolName != nil else { return nil }
        let wanted = topics.map { Array($0.utf8) }.sorted { $0.lexicographicallyPrecedes($1) }
        var isRead = [Bool](repeating: false, count: wanted.count)
        for member in members {
            let isWhole = member.metadata(for: protocolName).withUnsafeBufferPointer { bytes in
                forEachTopic(inSubscription: bytes) { range in
                    let name = bytes[range]
                    let place = wanted.firstPosition { !$0.lexicographicallyPrecedes(name) }
                    guard place < wanted.count, wanted[place].elementsEqual(name) else { return }
                    isRead[place] = true
                }
            }
            guard isWhole else { return nil }
        }
        return Set(
            zip(wanted, isRead).compactMap { $1 ? String(decoding: $0, as: UTF8.self) : nil }
        )
    }

    /// Whether a member's topics have more partitions than all assignments together.
    ///
    /// Its former process may have ended before it could ask for a rebalance: for partitions that
    /// it had to give up, or that were added. Unknown assignors may leave some out on purpose.
    ///
    /// - Shape: an assignment has version int16 and count int32, then for each topic a name with an
    ///   int16 length and an array of int32.
    func hasUnassignedPartitions(
        for member: ClassicGroupMember,
        _ partitionCount: (TopicName) -> Int
    ) -> Bool {
        guard protocolType == "consumer", ModernGroup.plainProtocols.contains(protocolName ?? ""),
            let topics = subscribedTopics(member.metadata(for: protocolName))
        else { return false }
        var missing: [ByteBuffer: Int] = [:]
        for bytes in topics.prefix(LongRequests.partItemsMax) {
            guard let name = TopicName(String(decoding: bytes, as: UTF8.self)) else { continue }
            missing[ByteBuffer(bytes: bytes)] = partitionCount(name)
        }
        for one in members where !one.assignment.isEmpty {
            var rest = ByteBuffer(bytes: one.assignment.dropFirst(2))
            guard let topicCount = rest.readInteger(as: UInt32.self) else { return false }
            for _ in 0..<topicCount {
                guard let length = rest.readInteger(as: UInt16.self),
                    let name = rest.readSlice(length: Int(length)),
                    let count = rest.readInteger(as: UInt32.self),
                    rest.readSlice(length: 4 * Int(count)) != nil
                else { return false }
                missing[name]? -= Int(count)
            }
        }
        return missing.values.contains { $0 > 0 }
    }
}

/// The topics in a consumer's subscription; nil if the bytes are not one.
func subscribedTopics(_ metadata: [UInt8]) -> [ArraySlice<UInt8>]? {
    var topics: [ArraySlice<UInt8>] = []
    let isWhole = metadata.withUnsafeBufferPointer { bytes in
        forEachTopic(inSubscription: bytes) { topics.append(metadata[$0]) }
    }
    return isWhole ? topics : nil
}

/// Tells where the name of each topic lies in a consumer's subscription; false if it is not one.
///
/// - Shape: version int16, count int32, then count names with int16 lengths; the rest differs from
///   start to start (owned partitions) and does not matter here.
private func forEachTopic(
    inSubscription bytes: UnsafeBufferPointer<UInt8>,
    _ body: (Range<Int>) -> Void
) -> Bool {
    guard bytes.count >= 6 else { return false }
    let count = bytes[2..<6].reduce(0) { $0 << 8 | Int($1) }
    var position = 6
    for _ in 0..<count {
        let start = position + 2
        guard start <= bytes.count else { return false }
        position = start + (Int(bytes[start - 2]) << 8 | Int(bytes[start - 1]))
        guard position <= bytes.count else { return false }
        body(start..<position)
    }
    return true
}
