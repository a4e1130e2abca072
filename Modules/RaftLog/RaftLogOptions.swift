/// Sizes and limits of one data directory.
public struct RaftLogOptions: Sendable {
    /// The size of a WAL file in bytes, a multiple of 4096; default 64 MiB.
    public var walFileBytes = 64 << 20
    /// How many WAL files there may be; default 16, at least 2.
    public var walFilesMax = 16
    /// The size at which a segment is sealed, in bytes; default 1 GiB.
    public var segmentBytesMax = 1 << 30
    /// The least that a segment reserves at a time, in bytes; else a quarter of what it has, up to
    /// ``segmentStepBytesMax``.
    public var segmentStepBytesMin = 64 << 10
    /// The largest reservation of a segment at once, in bytes.
    public var segmentStepBytesMax = 32 << 20
    /// How many bytes of recent payloads are kept in memory for reading; default 64 MiB.
    public var tailCacheBytes = 64 << 20
    /// How many of them one log may have that no client reads; default 2 MiB.
    ///
    /// They are for the first moments after a change of leaders. More would take memory from the
    /// logs that are read, and memory that is used again soon is still in the processor's caches.
    public var unreadTailBytesMax = 2 << 20
    /// The largest frame in bytes: what is written for one sync; default 8 MiB.
    public var frameBytesMax = 8 << 20
    /// How many durable bytes may wait for being written to segments before the writer waits, too;
    /// default 64 MiB.
    ///
    /// From a quarter of it on they are written, until there are half as many: so a thousand busy
    /// groups write larger pieces. A few groups do not wait for so much.
    public var segmentBacklogBytesMax = 64 << 20
    /// Whether fewer of them wait for ``LogDirectory/tryAgain()``, so that small entries of a group
    /// become one large write; otherwise they are written as soon as the writer has nothing to do.
    ///
    /// The empty frame behind the last one waits for ``LogDirectory/settle()`` then.
    public var delaysSegments = false
    /// How many files may be open for reading; default 256.
    public var openFilesMax = 256
    /// How many unsynced segment files bring a checkpoint about; default 4096.
    public var dirtyFilesMax = 4096
    /// How many more may stay open until it begins; default 0.
    ///
    /// Further ones are synced and closed after each write, which holds up the writer.
    public var extraDirtyFilesMax = 0
    /// So many bytes of one group in one frame go straight to its segment, and the frame only
    /// refers to them; default 512 KiB.
    public var referencedBytesMin = 512 << 10
    /// Smaller files of removed segments are not kept for new ones; default 1 MiB.
    public var reusedFileBytesMin = 1 << 20
    /// From so many files on, a checkpoint makes the whole file system durable at once, if the
    /// directory has one for itself; default 64.
    ///
    /// Fewer syncs take some milliseconds, and each holds up the write-ahead log for less.
    public var wholeSyncFilesMin = 64
    /// How many files a checkpoint syncs at the same time otherwise; default 1, at least 1.
    ///
    /// Each further one takes a thread for that time, and their order is left to chance.
    public var syncsAtOnceMax = 1
    /// For how long a checkpoint syncs one file at a time all the same; default 5 seconds.
    ///
    /// Syncs at the same time delay those of the write-ahead log, and most checkpoints have time.
    public var singleSyncsTime = Duration.seconds(5)
    /// Below this free share of the disk no cleaned records are written, in percent; default 5.
    ///
    /// The rest is for what cannot wait.
    public private(set) var cleanedPercentFreeMin = 5.0
    /// Below this free share of the disk no file is kept for new segments, in percent; default 10.
    private(set) var reusedPercentFreeMin = 10.0
    /// Payloads up to this size are copied into the frame instead of being a part of their own.
    public var copiedPayloadBytesMax = 1024
    /// Called on the writer's thread when syncs took a second or more: the longest, and how many
    /// there were since the last call; once in ten seconds at most.
    public var onSlowSync: @Sendable (Duration, Int) -> Void = { _, _ in }
    /// Called on any thread with a deleted group's directory that cannot be removed wholly.
    public var onForbiddenRemoval: @Sendable (String) -> Void = { _ in }
    /// What is counted where; default in the process's own registry.
    public var metrics = RaftLogMetrics()

    /// The defaults of a broker.
    public init() {}

    /// Lets cleaned records be written as long as the daemon does not warn of its disk.
    ///
    /// The last percent stays free in any case. Files that are kept for new segments go well
    /// before that warning.
    public mutating func follow(diskLowPercent: Int) {
        cleanedPercentFreeMin = min(cleanedPercentFreeMin, Double(max(diskLowPercent, 1)))
        reusedPercentFreeMin = max(reusedPercentFreeMin, Double(diskLowPercent + 5))
    }

    /// From so many bytes on what is durable is written to segments.
    var segmentFlushBytes: Int { segmentBacklogBytesMax / 4 }

    /// What the last file of the WAL keeps free for a full disk; bytes.
    ///
    /// Unless it is set, as by tests with small files: 128 KiB for each MiB of a file, at most
    /// 4 MiB.
    package var walKeptBytes: Int {
        get { chosenKeptBytes ?? min(walFileBytes >> 20, 32) * (128 << 10) }
        set { chosenKeptBytes = newValue }
    }
    private var chosenKeptBytes: Int?

    /// The longest payload that one entry may have, in bytes: no replica is sent a longer one.
    ///
    /// An entry that is longer than a WAL file gets a file of its own size.
    public var entryBytesMax: Int { 1 << 30 }
}
