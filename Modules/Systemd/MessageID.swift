/// One 128-bit id per event that an operator acts on; `journalctl MESSAGE_ID=...` finds the event.
///
/// A log line carries it as the metadata `"message-id": "\(MessageID.leaderElected)"`. Each id has
/// an entry in `systemd/catalog/martlet.catalog`, which `journalctl -x` shows. An id is never
/// changed.
public struct MessageID: Hashable, Sendable, CustomStringConvertible {
    /// 32 hexadecimal digits.
    public let description: String

    private init(_ text: String) { description = text }

    /// The daemon is ready and answers clients.
    public static let daemonReady = MessageID("81ce66a1df8a408987777f6e0d2bf029")
    /// The daemon has begun to stop.
    public static let daemonStopping = MessageID("dd4a71d07335451a9c105e44a9ee44c1")
    /// The daemon waits before it stops, since others would lose a quorum.
    public static let daemonWaitsToStop = MessageID("0d58f93156c1487abde4fb990c6de1d5")
    /// The daemon has stopped.
    public static let daemonStopped = MessageID("4761695b766344d4aeb87a373e507592")
    /// The daemon ends because something failed that it cannot work without.
    public static let daemonFailed = MessageID("07ffd9ec02f94fa3895e7b372eff4d5b")
    /// A limit of the system is too low for the daemon to start, or to go on.
    public static let limitTooLow = MessageID("ef02e1ad93734b5ea915615db9819227")
    /// The settings may take more memory than the system allows.
    public static let memoryLimitLow = MessageID("ae8fd63acf1941899431a851c1501946")
    /// The settings file is refused.
    public static let settingsRefused = MessageID("5b4537316ae84f58a1c1c10416ed2d60")
    /// The settings were read again.
    public static let settingsReloaded = MessageID("d3bbca3a434443d8a8c947a0e01775a9")
    /// A write or sync of the data directory failed.
    public static let storageFailed = MessageID("deb58345f90143e195c9933d1d70f816")
    /// A part of the daemon makes no progress; the watchdog is no longer fed.
    public static let progressStalled = MessageID("f3bce2f34f4b435dbb7512d6a4d0d7b5")
    /// A part of the daemon that made no progress does so again.
    public static let progressResumed = MessageID("9aebd16a26da4a47a8e576a1663f11a6")
    /// Log entries were dropped.
    public static let logEntriesDropped = MessageID("e1937a39953c4b8290085149adefeb6d")
    /// More lines of one event were left out than a journal needs.
    public static let logEntriesSuppressed = MessageID("05a4736fedb043268ccc3f3c14664ffe")
    /// Lines of the audit were lost.
    public static let auditLinesLost = MessageID("28a0a6ebe4fc425e9b9f556d2173fc80")
    /// A new cluster was created.
    public static let clusterCreated = MessageID("061584ed144d43b6a1e464f5e21e02b1")
    /// A peer or a data directory belongs to another cluster.
    public static let clusterMismatch = MessageID("22adef9a588441a9bc133569639c583f")
    /// The cluster uses the features of a newer release.
    public static let featureLevelRaised = MessageID("5c1f0c9d7f0a4d0c8f4ff2b1d6a7e390")
    /// A controller has become the leader.
    public static let controllerElected = MessageID("62e156c001f74a7b8e08c3e93e0ccd15")
    /// A controller waits until a command lets it belong to the cluster.
    public static let controllerNotAdded = MessageID("0ac18b7c3d7c4a33be9a113511d6b9ee")
    /// A controller has all entries and votes from now on.
    public static let controllerAdded = MessageID("cf6ffae549b04947b33fa8d95e8cdbdc")
    /// A controller is no member of the controllers any more.
    public static let controllerRemoved = MessageID("77a19c4a06a849b2acd3be80b661218f")
    /// A broker is online.
    public static let brokerOnline = MessageID("7610121539d84c2d89061d1839ab5517")
    /// A broker is silent and counts as offline.
    public static let brokerOffline = MessageID("89fec2d6d54d4f9dbd1ff805a2bab7a7")
    /// A broker has told the controllers that it stops.
    public static let brokerStopped = MessageID("6d0b7c52a3e94f1e8a47c19be2f05d38")
    /// The controllers do not take a broker into the cluster.
    public static let brokerRefused = MessageID("424feaaa28d2443cb7b180de96d0fc72")
    /// A topic was created.
    public static let topicCreated = MessageID("9937a63e858e4bac9db3f62f6afa83a1")
    /// A topic gets more copies, since there are brokers enough now.
    public static let topicGrows = MessageID("44e8b9befc654d27b7b0e936b97b843c")
    /// A topic was deleted.
    public static let topicDeleted = MessageID("ff5bb814f4774d66b9858fe36400e2c6")
    /// A topic has got more partitions.
    public static let topicAltered = MessageID("042fcc9aa7b84914babac0b1cbe43629")
    /// A setting of a topic, or of all brokers, was changed.
    public static let settingChanged = MessageID("c18ff9adadaa46838d06b865cb644f35")
    /// How much clients may ask of the brokers was changed.
    public static let quotaChanged = MessageID("2970d91418ed4deab5523d9fa1dff839")
    /// What a user logs in with was changed.
    public static let userChanged = MessageID("2bfc3645eb984abe80a516e3116af288")
    /// Rules that say who may do what were changed.
    public static let accessRulesChanged = MessageID("cb746e8a33204b79b0d513bc3016d10d")
    /// A client could not log in.
    public static let loginRefused = MessageID("7bf0363672cc44cd89374f356d07ad2b")
    /// A client wanted something that it may not do.
    public static let accessDenied = MessageID("70837e3e2f434af4adf2fff551951191")
    /// A client that is no member has set or deleted offsets of a group.
    public static let offsetsChanged = MessageID("059e97b5a4db4027a22deec2744c702a")
    /// A client has ended a transaction that another one had begun.
    public static let transactionEndedByClient = MessageID("b67628309d6b433bb227ea189d447e2d")
    /// A client has deleted the oldest records of a partition.
    public static let recordsDeleted = MessageID("44d3432505ab4cfdb13163e5f038b32d")
    /// A client has cancelled, committed or rolled back messages that a partition held back.
    public static let heldMessagesDecided = MessageID("e35f7369b4e24b7ba09507d994ee2100")
    /// The Raft groups of a topic are being started.
    public static let raftGroupsStarting = MessageID("c915a14ea81744cea447f2e8aa04fce6")
    /// The Raft groups of a topic are being stopped.
    public static let raftGroupsStopping = MessageID("46665026dfcb498781c5309c07a0878f")
    /// A Raft group was started.
    public static let raftGroupStarted = MessageID("bbf71bf14a6945b29edaa38fd8774a89")
    /// A Raft group was stopped.
    public static let raftGroupStopped = MessageID("bd2cefdee0504d488b80f86ab4bf6b26")
    /// An unknown Raft group was stopped and its data kept.
    public static let raftGroupKept = MessageID("b3e536e00f4d4d9c8be46d1f8a5aae42")
    /// A partition's replicas are to be elsewhere.
    public static let reassignmentStarted = MessageID("7524f9a05a7c45658bf72de073d09389")
    /// A partition's replicas are where they were to be.
    public static let reassignmentFinished = MessageID("a0b6f7f1692147019d9b62396df6190b")
    /// A replica is lost or damaged and another one takes its place.
    public static let replicaReplaced = MessageID("99ea8e11501942589ccc3215d6b0a5cd")
    /// A partition starts again from one copy, since the others are lost.
    public static let partitionRecovered = MessageID("be9e353dc1414b55b6efebaadd952a86")
    /// A replica here has become its group's leader.
    public static let leaderElected = MessageID("442c587f6ec24498ac7973768f840ea5")
    /// A replica here is no longer its group's leader.
    public static let leaderLost = MessageID("a88a802fc4544cb9a731656b274a25c9")
    /// A group has lost its quorum.
    public static let quorumLost = MessageID("94de42a8eac14d07ac686f7e9ebf1885")
    /// A torn write at the log's end was cut.
    public static let logTruncated = MessageID("fa6ade754a8a42cf833b0153f427d566")
    /// A replica's data is damaged; it neither votes nor acknowledges.
    public static let replicaSuspect = MessageID("777afb4b65884247971121765c70a3dd")
    /// A copy out of a backup is from the time when it was the only one.
    public static let replicaOutgrown = MessageID("bd902264a6514e25b3a7cdf66cabf8e7")
    /// A file of the write-ahead log was damaged and is set aside.
    public static let logFileDamaged = MessageID("1e5c1eafa60040dc89adc02d746cafe9")
    /// An entry of a replica is damaged and is fetched from another one.
    public static let entryDamaged = MessageID("9de73e6b870847b59b9bb171c639fea0")
    /// A damaged entry is whole again.
    public static let entryRepaired = MessageID("aa26ed28a93a43278298accae942a5ad")
    /// What is kept beside an entry was damaged and is written again.
    public static let entryMended = MessageID("3cd0dd6a0be845dd8eda1a1c52b5bd5c")
    /// An entry is damaged of which there is no other copy.
    public static let entryLost = MessageID("d29730576355487ea2a3eb91017e07a5")
    /// A sync of the data directory takes long.
    public static let diskSlow = MessageID("35ad8fee60444bc4afc38f59e3dead54")
    /// A broker hands its leaderships over, because its network link is slow.
    public static let linkSlow = MessageID("422db2445bc840f38cb00b842eb8e546")
    /// The disk of the data directory is nearly full.
    public static let diskLow = MessageID("594826d7d7fb479c86a961f429e7f27f")
    /// The disk is full: clients' records are refused.
    public static let diskFull = MessageID("2b440737981d4c65be0ae55a9dddbf31")
    /// The disk has room again.
    public static let diskHasRoom = MessageID("5db18edea4534e38a0e62eda7a99ebc4")
    /// A broker started without one of its data directories.
    public static let directoryMissing = MessageID("cbab0d674c154613833eb7a1000a230a")
    /// A transaction is open for longer than any may be.
    public static let transactionHangs = MessageID("cbcc754fb3824d789f7da9eed4ff7626")
    /// A transaction that was open for too long has ended.
    public static let transactionEnded = MessageID("90f0c1b4f30d4973b7a9769239fa4685")
    /// A broker needs attention, for example because a limit is reached or compaction fails.
    public static let troubleBegan = MessageID("0ae65f2897c84158b0ac5b2671ba67ff")
    /// An activator gets no messages from the brokers.
    public static let messagesNotRead = MessageID("1de9a0582df94e648e0cb5a0f6cff86b")
    /// The unit of a message could not run.
    public static let unitNotStarted = MessageID("8ea72bba482e4967a285cef9199ea626")
    /// The unit of a message has failed, and the message is not delivered again.
    public static let messageRejected = MessageID("764243e95f264fbd9b2f77a10c4ac3ea")
    /// The broker has not heard how the unit of a message has ended.
    public static let messageLockLost = MessageID("c0b771137eba4090aa9244559a766d06")
    /// Delayed messages or dead letters are due and cannot be handed over.
    public static let messagesWait = MessageID("aa87f0a4718d464e992477390f7d893b")
    /// A broker has decided a half message.
    public static let halfMessageDecided = MessageID("53dce8938e0c4888913ea0abf732c59e")
    /// A peer was refused.
    public static let peerRefused = MessageID("ed40d06b1b72419b90b662c1423003a7")
    /// A client's connection was refused, since a limit is reached.
    public static let clientRefused = MessageID("4f3c164c50614007808738761436cbb3")
    /// Other certificate files are used from now on.
    public static let certificateTaken = MessageID("e57ed272fb7746c8adb6fe7d0242b043")
    /// Other certificate files are wrong and not used.
    public static let certificateRefused = MessageID("8b9bf1509c124c32838541a2f9d27eec")
    /// A certificate expires soon, or has expired.
    public static let certificateExpires = MessageID("ae1e0c10886f4187891cc24d3e65f3df")
    /// A daemon shows others a certificate that is not its own.
    public static let certificateOfAnother = MessageID("55beca7fdaf54d018571f6dc47c3444f")
    /// Certificate files are used, but may hold a mistake.
    public static let certificateInDoubt = MessageID("85d5986841244260a97f4101e96b75f5")

    /// Every id, in the catalog's order.
    public static let all: [MessageID] = [
        daemonReady, daemonStopping, daemonWaitsToStop, daemonStopped, daemonFailed, limitTooLow,
        memoryLimitLow, settingsRefused, settingsReloaded, storageFailed, progressStalled,
        progressResumed, logEntriesDropped, logEntriesSuppressed, auditLinesLost, clusterCreated,
        clusterMismatch, featureLevelRaised, controllerElected, controllerNotAdded, controllerAdded,
        controllerRemoved, brokerOnline, brokerOffline, brokerStopped, brokerRefused, topicCreated,
        topicGrows, topicDeleted, topicAltered, settingChanged, quotaChanged, userChanged,
        accessRulesChanged, loginRefused, accessDenied, offsetsChanged, transactionEndedByClient,
        recordsDeleted, heldMessagesDecided, raftGroupsStarting, raftGroupsStopping,
        raftGroupStarted, raftGroupStopped, raftGroupKept, reassignmentStarted,
        reassignmentFinished, replicaReplaced, partitionRecovered, leaderElected, leaderLost,
        quorumLost, logTruncated, replicaSuspect, replicaOutgrown, logFileDamaged, entryDamaged,
        entryRepaired, entryMended, entryLost, diskSlow, linkSlow, diskLow, diskFull, diskHasRoom,
        directoryMissing, transactionHangs, transactionEnded, troubleBegan, messagesNotRead,
        unitNotStarted, messageRejected, messageLockLost, messagesWait, halfMessageDecided,
        peerRefused, clientRefused, certificateTaken, certificateRefused, certificateExpires,
        certificateOfAnother, certificateInDoubt,
    ]
}
