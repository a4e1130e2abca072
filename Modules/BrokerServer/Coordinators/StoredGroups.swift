import Model

/// Which topic an offset is of: a name may belong to another one later.
struct TopicStamp: Equatable, Sendable {
    var id: TopicID
    /// The version of the metadata that had the topic when the offset was committed: older ones may
    /// not know it, and newer ones that do not know it say that it is deleted.
    var version: MetadataVersion
}

/// An offset that a group has committed for a partition.
struct CommittedOffset: Equatable, Sendable {
    var offset: Int64
    /// The epoch of the record before it, or -1.
    var leaderEpoch: Int32
    /// The client's note; at most `offsetMetadataBytesMax`.
    var metadata: String
    /// Milliseconds since 1970.
    var commitTimestamp: Int64
    /// The topic; nil in records of releases that did not note it.
    var topic: TopicStamp?
    /// Until when the client wants it kept; milliseconds since 1970, or -1 if it did not say.
    var expireTimestamp: Int64 = -1
}

/// An offset that counts once its transaction commits.
struct PendingOffset: Equatable, Sendable {
    let offset: CommittedOffset
    /// The log offset of its batch: of two offsets for one partition, the later one counts.
    let record: Offset
}

/// One record of `__consumer_offsets`; nil in place of the value is a tombstone.
enum OffsetsRecord: Equatable, Sendable {
    case offset(group: String, topic: String, partition: Int32, CommittedOffset?)
    case group(String, StoredClassicGroup?)
    case modern(String, ModernGroupKind, ModernRecord)
}

/// What the records of one partition of `__consumer_offsets` say: every replica keeps it.
///
/// - Invariant: a pure function of the committed records, in their order.
struct StoredGroups: Equatable, Sendable {
    typealias Place = OffsetsPartition.OffsetPlace

    /// A group as stored.
    struct Group: Equatable, Sendable {
        /// A group is classic or modern, never both.
        var image: StoredClassicGroup?
        var modern: StoredModernGroup?
        var offsets: [String: [Int32: CommittedOffset]] = [:]
        var offsetCount = 0
        /// How many of them have no `TopicStamp`.
        var unstampedCount = 0
        /// Roughly what `offsets` occupy in memory.
        var offsetBytes = 0
        /// What open transactions will commit, by their producers.
        ///
        /// Only what is newer than the committed offset: the rest would change nothing.
        var pending: [Place: [Int64: PendingOffset]] = [:]

        var isEmpty: Bool { image == nil && modern == nil && offsetCount == 0 && pending.isEmpty }
    }

    /// The group in which `martlet dead-letters retry --all` notes how far it has come.
    ///
    /// Its offsets never expire: without them all old letters would be sent back once more.
    static let deadLetterGroup = "martlet-dead-letters"

    private(set) var groups = NameTable<Group>()
    /// For which partitions of which groups each open transaction has offsets, by its producer.
    private(set) var transactions: [Int64: NameTable<Set<Place>>] = [:]

    /// Takes the next committed record.
    mutating func apply(_ record: OffsetsRecord) {
        switch record {
        case .group(let id, let image):
            groups[id, default: Group()].image = image
            if image != nil { groups[id]?.modern = nil }
            dropIfEmpty(id)
        case .modern(let id, let kind, let record):
            apply(record, of: id, kind)
        case .offset(let id, let topic, let partition, let offset):
            // Whatever transactions have for this partition is older.
            if !transactions.isEmpty {
                dropPending(id, Place(topic: topic, partition: partition)) { _ in true }
            }
            set(offset, id, topic, partition)
        }
    }

    private mutating func apply(_ record: ModernRecord, of id: String, _ kind: ModernGroupKind) {
        let exists = groups[id]?.modern?.kind == kind
        if !exists, case .epoch(.some) = record {
            groups[id, default: Group()].modern = StoredModernGroup(kind: kind)
            groups[id]?.image = nil
        } else if !exists {
            return
        }
        groups[id]?.modern?.apply(record)
        guard case .epoch(nil) = record else { return }
        groups[id]?.modern = nil
        dropIfEmpty(id)
    }

    /// Takes the next committed record of a producer's open transaction, from a batch at `offset`.
    mutating func apply(_ record: OffsetsRecord, of producer: Int64, at offset: Offset) {
        guard case .offset(let id, let topic, let partition, let committed?) = record else {
            // Transactions commit offsets and nothing else.
            return apply(record)
        }
        let place = Place(topic: topic, partition: partition)
        groups[id, default: Group()].pending[place, default: [:]][producer] = PendingOffset(
            offset: committed,
            record: offset
        )
        transactions[producer, default: NameTable()][id, default: []].insert(place)
    }

    /// Ends a producer's transaction: its offsets are the groups' now, or are forgotten.
    mutating func endTransaction(of producer: Int64, isCommit: Bool) {
        for (id, places) in transactions.removeValue(forKey: producer) ?? NameTable() {
            for place in places {
                guard let ended = groups[id]?.pending[place]?.removeValue(forKey: producer) else {
                    continue
                }
                groups[id]?.pending[place]?.shrinkIfSparse()
                if isCommit {
                    set(ended.offset, id, place.topic, place.partition)
                    dropPending(id, place) { $0.record <= ended.record }
                }
                if groups[id]?.pending[place]?.isEmpty == true { groups[id]?.pending[place] = nil }
            }
            groups[id]?.pending.shrinkIfSparse()
            dropIfEmpty(id)
        }
    }

    private mutating func set(
        _ offset: CommittedOffset?,
        _ id: String,
        _ topic: String,
        _ partition: Int32
    ) {
        if let offset {
            let old = groups[id, default: Group()].offsets[topic, default: [:]]
                .updateValue(offset, forKey: partition)
            if old == nil { groups[id, default: Group()].offsetCount += 1 }
            if let old, old.topic == nil { groups[id]?.unstampedCount -= 1 }
            if offset.topic == nil { groups[id]?.unstampedCount += 1 }
            let growth = offset.byteCount - (old?.byteCount ?? 0)
            if growth != 0 { groups[id]?.offsetBytes += growth }
            return
        }
        if let old = groups[id]?.offsets[topic]?.removeValue(forKey: partition) {
            groups[id]?.offsetBytes -= old.byteCount
            groups[id]?.offsetCount -= 1
            if old.topic == nil { groups[id]?.unstampedCount -= 1 }
            if groups[id]?.offsets[topic]?.isEmpty == true { groups[id]?.offsets[topic] = nil }
            groups[id]?.offsets[topic]?.shrinkIfSparse()
            groups[id]?.offsets.shrinkIfSparse()
        }
        dropIfEmpty(id)
    }

    /// Forgets offsets of open transactions for one partition.
    private mutating func dropPending(
        _ id: String,
        _ place: Place,
        where isOld: (PendingOffset) -> Bool
    ) {
        for (producer, pending) in groups[id]?.pending[place] ?? [:] where isOld(pending) {
            groups[id]?.pending[place]?[producer] = nil
            groups[id]?.pending[place]?.shrinkIfSparse()
            transactions[producer]?[id]?.remove(place)
            transactions[producer]?[id]?.shrinkIfSparse()
            transactions[producer]?.shrinkIfSparse()
            if transactions[producer]?[id]?.isEmpty == true { transactions[producer]?[id] = nil }
            if transactions[producer]?.isEmpty == true { transactions[producer] = nil }
        }
        if groups[id]?.pending[place]?.isEmpty == true { groups[id]?.pending[place] = nil }
        groups[id]?.pending.shrinkIfSparse()
    }

    /// The offset that a group has committed for a partition.
    func offset(_ group: String, _ topic: String, _ partition: Int32) -> CommittedOffset? {
        groups[group]?.offsets[topic]?[partition]
    }

    /// Whether open transactions have newer offsets for a partition than the committed one.
    func isPending(_ group: String, _ place: Place) -> Bool {
        !transactions.isEmpty && groups[group]?.pending[place] != nil
    }

    private mutating func dropIfEmpty(_ id: String) {
        if groups[id]?.isEmpty == true { groups[id] = nil }
    }
}

/// Says whether a topic is deleted, as the metadata of one moment have it.
typealias IsTopicDeleted = @Sendable (TopicStamp) -> Bool

/// The committed offsets of a group, without those of deleted topics.
///
/// It looks only at what is asked for, since a group may have committed 100,000 offsets.
struct CommittedOffsets: Sendable {
    private let group: StoredGroups.Group
    private let isGone: IsTopicDeleted

    /// Takes what a group has stored.
    init(of group: StoredGroups.Group, without isGone: @escaping IsTopicDeleted) {
        self.group = group
        self.isGone = isGone
    }

    /// At least as many as there are.
    var count: Int { group.offsetCount }

    /// The offset that was committed for a partition.
    subscript(topic: String, partition: Int32) -> CommittedOffset? {
        guard let offset = group.offsets[topic]?[partition] else { return nil }
        return offset.topic.map(isGone) == true ? nil : offset
    }

    /// Whether open transactions may change a partition's offset.
    func isPending(_ topic: String, _ partition: Int32) -> Bool {
        !group.pending.isEmpty
            && group.pending[StoredGroups.Place(topic: topic, partition: partition)] != nil
    }

    /// Every partition with an offset, in order.
    func partitions() -> [(topic: String, partitions: [Int32])] {
        group.offsets.keys.sorted().compactMap { topic in
            let all = group.offsets[topic]?.keys.filter { self[topic, $0] != nil } ?? []
            return all.isEmpty ? nil : (topic, all.sorted())
        }
    }
}

extension StoredGroups {
    /// The records that lead to this state, without open transactions, in order.
    var records: [OffsetsRecord] {
        var records: [OffsetsRecord] = []
        for (id, group) in groups.sortedByKeyBytes() {
            if let image = group.image { records.append(.group(id, image)) }
            if let modern = group.modern {
                records += modern.records.map { .modern(id, modern.kind, $0) }
            }
            for (topic, partitions) in group.offsets.sorted(by: { $0.key < $1.key }) {
                for (partition, offset) in partitions.sorted(by: { $0.key < $1.key }) {
                    records.append(
                        .offset(group: id, topic: topic, partition: partition, offset)
                    )
                }
            }
        }
        return records
    }

    /// What open transactions have written, batch by batch, in the order of the log.
    var pendingRecords: [(producer: Int64, offset: Offset, records: [OffsetsRecord])] {
        struct Batch: Hashable {
            let offset: Offset
            let producer: Int64
        }
        var batches: [Batch: [OffsetsRecord]] = [:]
        for (id, group) in groups {
            for (place, producers) in group.pending {
                for (producer, pending) in producers {
                    batches[Batch(offset: pending.record, producer: producer), default: []].append(
                        .offset(
                            group: id,
                            topic: place.topic,
                            partition: place.partition,
                            pending.offset
                        )
                    )
                }
            }
        }
        return batches.sorted { $0.key.offset < $1.key.offset }.map {
            ($0.key.producer, $0.key.offset, $0.value)
        }
    }

    /// The tombstones for a group's offsets of topics that are gone.
    func tombstones(
        of id: String,
        where isGone: (_ topic: String, TopicStamp?) -> Bool
    ) -> [OffsetsRecord] {
        var records: [OffsetsRecord] = []
        for (topic, partitions) in groups[id]?.offsets ?? [:] {
            for (partition, offset) in partitions where isGone(topic, offset.topic) {
                records.append(.offset(group: id, topic: topic, partition: partition, nil))
            }
        }
        return records
    }

    /// The tombstones for every offset of a group, those of open transactions too.
    func tombstones(ofGroup id: String) -> [OffsetsRecord] {
        guard let group = groups[id] else { return [] }
        let committed = group.offsets.sorted { $0.key < $1.key }.flatMap { topic, partitions in
            partitions.keys.sorted().map { Place(topic: topic, partition: $0) }
        }
        let pending = group.pending.keys.filter { group.offsets[$0.topic]?[$0.partition] == nil }
        return (committed + pending).map {
            .offset(group: id, topic: $0.topic, partition: $0.partition, nil)
        }
    }

    /// The tombstones for what a group has kept for longer than `retention`.
    ///
    /// An offset's age counts from its commit; in an empty group from when the last member left,
    /// if that was later. A client can ask for a longer time, but not for a shorter one.
    /// - Parameter used: the topics that the group's members read, whose offsets stay; nil if it
    ///   has no members.
    func expired(
        _ id: String,
        now: Int64,
        retention: Int64,
        besides used: Set<String>? = nil
    ) -> [OffsetsRecord] {
        guard let group = groups[id], id != Self.deadLetterGroup else { return [] }
        let emptySince = group.image?.stateTimestamp ?? group.modern?.stamp.timestamp
        let since = used == nil ? emptySince ?? Int64.min : Int64.min
        var records: [OffsetsRecord] = []
        for topic in group.offsets.keys.sorted() where used?.contains(topic) != true {
            for (partition, offset) in (group.offsets[topic] ?? [:]).sorted(by: { $0.key < $1.key })
            where now - max(since, offset.commitTimestamp) >= retention
                && now >= offset.expireTimestamp
            {
                records.append(.offset(group: id, topic: topic, partition: partition, nil))
            }
        }
        if used == nil, emptySince != nil, group.pending.isEmpty,
            records.count == group.offsetCount
        {
            records.append(.group(id, nil))
        }
        return records
    }
}
