/// What a backup holds: everything but the records themselves.
///
/// - Shape: `manifest.json`, with these names. Fields that are added later are optional.
public struct BackupManifest: Codable, Equatable, Sendable {
    /// The format that this release writes.
    public static let format = 1

    /// A file with record batches of a partition.
    public struct File: Codable, Equatable, Sendable {
        /// The first offset that it holds; its name is made of it.
        public var first: Int64
        /// The offset behind the last record.
        public var next: Int64
        /// Its size.
        public var bytes: UInt64
        /// CRC-32C over all its bytes.
        public var checksum: UInt32

        /// Describes a file.
        public init(first: Int64, next: Int64, bytes: UInt64, checksum: UInt32) {
            self.first = first
            self.next = next
            self.bytes = bytes
            self.checksum = checksum
        }
    }

    /// A partition.
    public struct Partition: Codable, Equatable, Sendable {
        /// Its number.
        public var id: Int32
        /// The first offset that there was.
        public var first: Int64
        /// The offset up to which it is wanted.
        public var end: Int64
        /// The leader epoch when that end was asked for; nil if not known, as by release 0.10.0.
        ///
        /// By it the next run finds out whether other records have got the offsets of these.
        public var epoch: Int32?
        /// Set while runs leave it out for lack of a leader, so that its real end is not known.
        ///
        /// It is the start of the last run before these, in milliseconds since 1970.
        public var missedSince: Int64?
        /// When the last run began that has copied all of it, in milliseconds since 1970.
        ///
        /// Releases up to 0.10.22 do not note it; then the last run of the folder counts.
        public var copiedAt: Int64?
        /// The files, in the order of their offsets.
        public var files: [File] = []

        /// A partition of which nothing is copied yet.
        public init(id: Int32, first: Int64, end: Int64) {
            self.id = id
            self.first = first
            self.end = end
        }

        /// The offset from which the backup goes on.
        public var next: Int64 { files.last?.next ?? first }
        /// Whether everything is there that was wanted.
        public var isComplete: Bool { next >= end }
    }

    /// A topic.
    public struct Topic: Codable, Equatable, Sendable {
        /// Its name.
        public var name: String
        /// Its id in the cluster; empty where the broker does not tell.
        public var id: String
        /// How many copies each partition had.
        public var replicationFactor: Int16
        /// What was configured for it.
        public var settings: [String: String]
        /// Its partitions, by number.
        public var partitions: [Partition]
        /// Whether what groups had committed is there, too, which is copied last.
        public var hasCommits = false

        /// Describes a topic.
        public init(
            name: String,
            id: String,
            replicationFactor: Int16,
            settings: [String: String],
            partitions: [Partition]
        ) {
            self.name = name
            self.id = id
            self.replicationFactor = replicationFactor
            self.settings = settings
            self.partitions = partitions
        }
    }

    /// What a consumer group had committed for a partition.
    public struct Commit: Codable, Equatable, Sendable {
        /// The group.
        public var group: String
        /// The topic.
        public var topic: String
        /// The partition's number.
        public var partition: Int32
        /// The offset that the group wanted next.
        public var offset: Int64
        /// The client's note.
        public var note: String

        /// Describes a commit.
        public init(group: String, topic: String, partition: Int32, offset: Int64, note: String) {
            self.group = group
            self.topic = topic
            self.partition = partition
            self.offset = offset
            self.note = note
        }
    }

    /// The format of the folder.
    public var format = Self.format
    /// The id of the cluster; empty where it has none.
    public var cluster: String
    /// When the last run began, in milliseconds since 1970.
    public var time: Int64
    /// The topics, by name.
    public var topics: [Topic] = []
    /// What groups had committed.
    public var commits: [Commit] = []

    /// A backup that holds nothing yet.
    public init(cluster: String, time: Int64) {
        self.cluster = cluster
        self.time = time
    }

    /// What is lacking, one sentence for each thing; empty for a whole backup.
    public var lacks: [String] {
        var found: [String] = []
        for topic in topics {
            for partition in topic.partitions {
                let (name, next) = ("\(topic.name)-\(partition.id)", partition.next)
                if partition.missedSince != nil {
                    found.append("\(name) lacks all from offset \(next) on: no leader answered")
                } else if !partition.isComplete {
                    found.append("\(name) lacks offsets \(next) to \(partition.end - 1)")
                }
            }
            if !topic.hasCommits { found.append("\(topic.name) lacks the offsets of groups") }
        }
        return found
    }
}

extension BackupManifest.Topic {
    /// Whether `retention.bytes` may delete keys of the restored topic that the original has.
    ///
    /// Each run adds the values that are new, and none is taken out. In a restore they all come
    /// at once, sooner than compaction can remove the old ones.
    ///
    /// - Parameter settings: all that count for the restored topic, also those of its cluster.
    public func mayLoseKeys(settings: [String: String]) -> Bool {
        guard let policy = settings["cleanup.policy"], policy.contains("compact"),
            policy.contains("delete"),
            // No limit is negative.
            let kept = settings["retention.bytes"].flatMap({ UInt64($0) })
        else { return false }
        return partitions.contains { $0.files.reduce(UInt64(0)) { $0 &+ $1.bytes } > kept }
    }
}

extension BackupManifest {
    /// Whether a run at `now` may come too late for records that delete keys which this backup has.
    ///
    /// - Parameters:
    ///   - topic: its name.
    ///   - settings: all that count for the topic, also those of its cluster.
    ///   - inherited: what would count without settings of its own, as far as that is known.
    ///   - now: the time of the run.
    /// - Returns: false if the backup has nothing of the topic.
    public func mayMissTombstones(
        of topic: String,
        settings: [String: String],
        inherited: [String: String] = [:],
        now: Int64
    ) -> Bool {
        guard let saved = topics.first(where: { $0.name == topic }) else { return false }
        // The settings of the last run may have been in force until a moment ago.
        let former = settings.merging(inherited) { $1 }.merging(saved.settings) { $1 }
        let times = [settings, former].compactMap { one -> Int64? in
            guard one["cleanup.policy"]?.contains("compact") == true else { return nil }
            return one["delete.retention.ms"].flatMap { Int64($0) }
        }
        guard let kept = times.min() else { return false }
        return saved.partitions.contains {
            !$0.files.isEmpty && now - max(0, lastCopy(of: $0)) > kept
        }
    }

    private func lastCopy(of partition: Partition) -> Int64 {
        partition.copiedAt ?? partition.missedSince ?? time
    }

    /// Begins a run, which may fail or be for other topics: partitions keep their times.
    public mutating func beginRun(at now: Int64) {
        for topic in topics.indices {
            for place in topics[topic].partitions.indices {
                let last = lastCopy(of: topics[topic].partitions[place])
                topics[topic].partitions[place].copiedAt = last
            }
        }
        time = now
    }

    /// Notes that this run has copied some topics, except the partitions that still lack records.
    public mutating func noteCopied(_ names: Set<String>) {
        for topic in topics.indices where names.contains(topics[topic].name) {
            for (place, partition) in topics[topic].partitions.enumerated()
            where partition.missedSince == nil && partition.isComplete {
                topics[topic].partitions[place].copiedAt = time
            }
        }
    }

    /// Why its numbers cannot be right; nil if they can.
    var flaw: String? {
        var names: Set<String> = []
        for topic in topics {
            // The name becomes one of a folder. To the system a slash with an accent is a slash.
            guard !topic.name.utf8.contains(where: { $0 == UInt8(ascii: "/") || $0 == 0 }),
                ![".", "..", ""].contains(topic.name),
                names.insert(topic.name).inserted
            else { return "topic '\(topic.name)'" }
            for (place, partition) in topic.partitions.enumerated() {
                var next = partition.first
                guard partition.id == Int32(clamping: place), next >= 0, partition.end < .max / 4
                else { return "partition \(topic.name)-\(partition.id)" }
                for file in partition.files {
                    guard file.first == next, file.next > file.first, file.next < .max / 4 else {
                        return "the files of \(topic.name)-\(partition.id)"
                    }
                    next = file.next
                }
            }
        }
        return nil
    }
}
