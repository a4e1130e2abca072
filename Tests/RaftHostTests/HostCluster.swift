import AllocationCounter
import Disk
import LogCapture
import Logging
import Model
import NIOCore
import NIOEmbedded
import Raft
import RaftHost
import RaftLog
import RecordBatch
import Telemetry

/// Several managers in one thread: simulated time, disks in memory, and a network of queues.
final class HostCluster {
    /// One daemon.
    final class Host {
        let owner: Int32
        var files: MemoryFiles
        /// The disk of a second data directory; nil without one.
        private(set) var second: MemoryFiles?
        let writer = ManualExecutor()
        let reader = ManualExecutor()
        /// Whether its writes wait.
        var isDiskStuck = false
        var manager: RaftManager?
        var machines: [RaftGroupID: RecordingStateMachine] = [:]
        var failure: (any Error)?
        let registry = MetricsRegistry()
        let log = LogCapture()
        /// Its replica of every group.
        var node: NodeID { NodeID(owner: owner, incarnation: 1) }

        init(owner: Int32) {
            self.owner = owner
            files = MemoryFiles()
            try? files.makeDirectory("/data")
            try? files.syncDirectory("/")
        }

        /// Gives it a second data directory, on a disk of its own.
        func addDisk() throws {
            let files = MemoryFiles()
            try files.makeDirectory("/second")
            try files.syncDirectory("/")
            second = files
        }
    }

    /// What travels between two hosts.
    enum Packet {
        case message(ReceivedMessage)
        case heartbeats(HeartbeatRound)
        case answers(HeartbeatAnswers)
    }

    /// Carries packets to the other hosts when `settle` delivers them.
    final class Network: RaftSender {
        unowned let cluster: HostCluster
        let owner: Int32

        init(cluster: HostCluster, owner: Int32) {
            self.cluster = cluster
            self.owner = owner
        }

        func send(
            _ group: RaftGroupID,
            _ message: Message,
            chain: UInt64?,
            on lane: RaftLane
        ) {
            let received = ReceivedMessage(group: group, message: message, chain: chain)
            cluster.queue.append((owner, message.to.owner, .message(received)))
            if message.type == .append || lane == .catchUp {
                cluster.appends.append((message, lane))
            }
        }

        func takesCatchUp(to peer: Int32) -> Bool {
            cluster.laneQuestions += 1
            return !cluster.fullCatchUps.contains(peer)
        }

        func send(_ round: HeartbeatRound, to peer: Int32) {
            cluster.queue.append((owner, peer, .heartbeats(round)))
        }

        func send(_ answers: HeartbeatAnswers, to peer: Int32) {
            cluster.queue.append((owner, peer, .answers(answers)))
        }

        func tellPeers(isDiskFull: Bool) {
            for host in cluster.hosts where host.owner != owner {
                host.manager?.peerDisk(owner, isFull: isDiskFull)
            }
        }

        func traffic() -> [Int32: PeerTraffic] { cluster.traffic(owner) }

        func flush() {}
    }

    let loop = EmbeddedEventLoop()
    /// After so many entries a snapshot is taken; nil for groups that keep their whole log.
    var snapshotEntries: UInt64?
    /// Whether state machines go on without an entry that nobody has.
    var toleratesLoss = false
    /// Whether entries are records that outlive their state, as a partition's do.
    var keepsRecords = false
    /// Whether state machines need no more than the headers of what they find on disk.
    var readsHeadersOnly = false
    /// Whether state machines want their states at the ends of segments without a command.
    var endsOldSegments = false
    /// Changes how managers that are started from now on are run.
    var configure: (inout RaftHostOptions, inout RaftLogOptions) -> Void = { _, _ in }
    /// Gives the state machine of a recovered group what its saved state would tell.
    var prepare: (RecordingStateMachine) -> Void = { _ in }
    let hosts: [Host]
    /// Decides which messages get lost.
    var loses: (Message) -> Bool = { _ in false }
    /// Pairs of owners between which nothing is delivered.
    var cut: Set<[Int32]> = []
    /// Decides which packets get lost, of messages, heartbeats and answers.
    var losesPacket: (_ from: Int32, _ to: Int32, Packet) -> Bool = { _, _, _ in false }
    /// What the transport of a daemon has counted.
    var traffic: (Int32) -> [Int32: PeerTraffic] = { _ in [:] }
    /// Daemons whose lane for catching up takes nothing now.
    var fullCatchUps: Set<Int32> = []
    /// How often it was asked whether a lane for catching up takes anything.
    var laneQuestions = 0
    /// The appends that were sent so far, and snapshots, with the lane of each.
    var appends: [(message: Message, lane: RaftLane)] = []
    /// What was delivered so far.
    var delivered: [(from: Int32, to: Int32, packet: Packet)] = []
    fileprivate var queue: [(from: Int32, to: Int32, packet: Packet)] = []
    private var networks: [Network] = []

    init(hosts count: Int32 = 3) {
        hosts = (1...count).map { Host(owner: $0) }
    }

    func start(_ host: Host, progress: () -> Void = {}, beforeReplay: () -> Void = {}) throws {
        var random = TestRandom(state: UInt64(host.owner) &* 7919)
        var options = RaftHostOptions()
        options.snapshotEntries = snapshotEntries ?? options.snapshotEntries
        options.snapshotTicksMax = 20
        var logOptions = Self.options
        configure(&options, &logOptions)
        let (directory, logs) = try LogDirectory.open(
            path: "/data",
            files: host.files,
            writer: host.writer,
            reader: host.reader,
            options: logOptions,
            cluster: nil,
            random: &random
        )
        let second = try host.second.map { files in
            try LogDirectory.open(
                path: "/second",
                files: files,
                writer: host.writer,
                reader: host.reader,
                options: logOptions,
                besides: directory,
                cluster: nil,
                random: &random
            )
        }
        beforeReplay()
        let manager = RaftManager(
            eventLoop: loop,
            directory: directory,
            further: second.map { [$0.0] } ?? [],
            options: options,
            random: random,
            metrics: RaftHostMetrics(host.registry),
            logger: host.log.logger
        )
        let network = Network(cluster: self, owner: host.owner)
        networks.append(network)
        manager.connect(to: network)
        manager.storageFailed = { [unowned host] in host.failure = $0 }
        manager.startTicking()
        host.manager = manager
        host.machines = [:]
        for log in logs + (second?.1 ?? []) {
            let machine = RecordingStateMachine(hasSnapshots: snapshotEntries != nil)
            machine.toleratesLoss = toleratesLoss
            machine.keepsRecords = keepsRecords
            machine.wantsPayloadAtRecovery = !readsHeadersOnly
            machine.endsOldSegments = endsOldSegments
            prepare(machine)
            host.machines[log.identity.group] = machine
            try manager.recover(log, stateMachine: machine, progress: progress)
        }
    }

    static let options: RaftLogOptions = {
        var options = RaftLogOptions()
        options.walFileBytes = 1 << 20
        options.walFilesMax = 2
        options.segmentBytesMax = 16 << 10
        return options
    }()

    /// Starts all hosts, and one group on the first `count` of them.
    func startGroup(_ group: RaftGroupID = 1001, on count: Int = .max) throws {
        for host in hosts where host.manager == nil { try start(host) }
        let founders = hosts.prefix(count)
        for host in founders { startReplica(group, on: host, members: Array(founders)) }
        settle()
    }

    /// Starts one replica; with `join` it waits to be added.
    ///
    /// - Parameter directory: where its log is to be; nil for the first data directory.
    func startReplica(
        _ group: RaftGroupID = 1001,
        on host: Host,
        members: [Host],
        in directory: DirectoryID? = nil,
        join: Bool = false,
        beginning: LogBeginning? = nil
    ) {
        let machine = RecordingStateMachine(hasSnapshots: snapshotEntries != nil)
        machine.keepsRecords = keepsRecords
        host.machines[group] = machine
        host.manager?.startRaftGroup(
            GroupIdentity(
                group: group,
                topicID: TopicID(UniqueID(high: 1, low: group.rawValue)),
                topicName: "test",
                partition: 0,
                node: host.node,
                members: members.map {
                    GroupIdentity.Member(node: $0.node, address: "h\($0.owner):1")
                }
            ),
            in: directory,
            stateMachine: machine,
            join: join,
            beginning: beginning
        ) { result in
            if case .failure(let error) = result { host.failure = error }
        }
        settle()
    }

    /// Ends a host's process: what was not written to its disk is lost, as are its messages.
    func kill(_ host: Host, _ loss: MemoryFiles.Loss = .nothing) {
        host.manager?.shutdown()
        host.manager = nil
        host.writer.dropAll()
        host.reader.dropAll()
        host.files.restart(after: loss)
        host.second?.restart(after: loss)
        queue.removeAll { $0.from == host.owner }
    }

    /// Runs until nothing happens any more without time going by.
    func settle() {
        var isBusy = true
        while isBusy {
            isBusy = false
            loop.run()
            for host in hosts {
                while !host.isDiskStuck, host.writer.runOne() { isBusy = true }
                while host.reader.runOne() { isBusy = true }
            }
            let packets = queue
            queue = []
            for (from, to, packet) in packets {
                guard !cut.contains([from, to]), !isLost(from, to, packet),
                    let manager = hosts.first(where: { $0.owner == to })?.manager
                else { continue }
                delivered.append((from, to, packet))
                isBusy = true
                switch packet {
                case .message(let received): manager.receive([received])
                case .heartbeats(let round): manager.receive(round, from: from)
                case .answers(let answers): manager.receive(answers, from: from)
                }
            }
        }
    }

    private func isLost(_ from: Int32, _ to: Int32, _ packet: Packet) -> Bool {
        if case .message(let received) = packet, loses(received.message) { return true }
        return losesPacket(from, to, packet)
    }

    /// Lets time go by, tick by tick, until `condition` holds; false if it never does.
    func run(ticks: Int = 100, until condition: () -> Bool) -> Bool {
        for _ in 0..<ticks {
            settle()
            if condition() { return true }
            loop.advanceTime(by: .milliseconds(100))
        }
        settle()
        return condition()
    }

    func replica(_ host: Host, _ group: RaftGroupID = 1001) -> Replica? {
        host.manager?.replica(group)
    }

    /// The hosts whose replica leads, confirmed.
    func leaders(_ group: RaftGroupID = 1001) -> [Host] {
        hosts.filter { replica($0, group)?.leadership.isConfirmed == true }
    }

    func waitForLeader(_ group: RaftGroupID = 1001) -> Host? {
        _ = run { leaders(group).count == 1 }
        return leaders(group).first
    }
}

/// A batch of one record.
func batch(_ text: String) -> BatchPayload {
    let bytes = RecordBatchBuilder.single(key: nil, value: Array(text.utf8), timestamp: 1)
    guard let payload = BatchPayload(batch: ByteBuffer(bytes: bytes)) else {
        preconditionFailure("not a batch")
    }
    return payload
}

/// Remembers everything that it is told.
final class RecordingStateMachine: StateMachine {
    var wantsPayloadAtRecovery = true
    var keepsRecords = false
    var endsOldSegments = false
    var firstOffset: Offset = 0
    var firstNeededEntry: LogIndex?
    var cleanedEndNeeded: Offset = 0
    var holdsClientRecords = true
    private(set) var applied: [(index: LogIndex, offset: Offset, text: String)] = []
    private(set) var appended: [LogIndex] = []
    private(set) var leadership: [Leadership] = []
    private(set) var configurations: [ConfState] = []
    /// What stood beside changes of members.
    private(set) var notes: [[UInt8]] = []
    /// Where a snapshot was restored last.
    private(set) var restored: LogIndex = 0
    private let hasSnapshots: Bool

    init(hasSnapshots: Bool = false) { self.hasSnapshots = hasSnapshots }

    /// Entries that were lost for ever, and whether it goes on without them.
    private(set) var losses: [LogIndex] = []
    var toleratesLoss = false

    func lost(_ row: EntryRow) -> Bool {
        losses.append(row.index)
        lostRows.append(row)
        return toleratesLoss
    }

    private(set) var lostRows: [EntryRow] = []
    /// What was left of damaged commands.
    private(set) var remains: [[UInt8]] = []

    func salvage(_ row: EntryRow, from remains: [UInt8]) { self.remains.append(remains) }

    /// The applied texts, in order.
    var texts: [String] { applied.map(\.text).filter { !$0.isEmpty } }

    func recover(_ row: EntryRow, _ bytes: [UInt8]) { note(row, bytes) }

    func recoverSegmentEnd() -> Bool { endsOldSegments }

    /// How proposals by ticket ended; the first hundred.
    private(set) var ended: [(ticket: ProposalTicket, outcome: ProposalOutcome)] = []
    private(set) var endedCount = 0
    /// What was allocated from the end of one proposal to that of the next in the same turn.
    var allocationsBetweenEnds: UInt = 0
    private var countAtEnd: UInt?

    /// What happens before the next proposal ends is not between two ends.
    func beginTurn() { countAtEnd = nil }

    func proposalEnded(_ ticket: ProposalTicket, _ outcome: ProposalOutcome) {
        if let countAtEnd { allocationsBetweenEnds += allocation_count() - countAtEnd }
        endedCount += 1
        if ended.count < 100 { ended.append((ticket, outcome)) }
        countAtEnd = allocation_count()
    }

    func appended(_ row: EntryRow, _ payload: Payload) { appended.append(row.index) }

    func truncated(from index: LogIndex) { appended.removeAll { $0 >= index } }

    func apply(_ row: EntryRow, _ payload: Payload) { note(row, payload.copyBytes()) }

    func leadershipChanged(_ leadership: Leadership) { self.leadership.append(leadership) }

    func configurationChanged(_ configuration: ConfState) { configurations.append(configuration) }

    /// How many snapshots were taken.
    private(set) var snapshotCount = 0

    func takeSnapshot() -> [UInt8]? {
        guard hasSnapshots else { return nil }
        snapshotCount += 1
        return [1, 2, 3]
    }

    /// How many states were captured.
    private(set) var stateCount = 0

    func captureState() -> @Sendable () -> [UInt8] {
        stateCount += 1
        return { [1, 2, 3] }
    }

    var hasBlankState = false

    func blankState(after index: LogIndex, at offset: Offset, from first: Offset) -> [UInt8]? {
        hasBlankState ? [] : nil
    }

    /// Up to where all saved states rely on cleaning.
    var cleanedEndOfStates: Offset = 0

    func cleanedEnd(neededBy state: [UInt8]) -> Offset { cleanedEndOfStates }

    var refusesStates = false

    func restore(_ snapshot: [UInt8], index: LogIndex) -> Bool {
        guard !refusesStates else { return false }
        restored = index
        return true
    }

    private func note(_ row: EntryRow, _ bytes: [UInt8]) {
        var text = ""
        if row.type != .normal {
            if let note = ConfChange.note(in: bytes) { notes.append(note) }
        } else if bytes.count > RecordBatchHeader.size {
            var records = RecordIterator(Array(bytes[RecordBatchHeader.size...]), count: 1)
            text = String(decoding: records.next()?.value ?? [], as: UTF8.self)
        }
        applied.append((row.index, row.baseOffset, text))
    }
}

/// A small generator, the same in every run.
struct TestRandom: RandomNumberGenerator {
    var state: UInt64

    mutating func next() -> UInt64 {
        state &+= 0x9e37_79b9_7f4a_7c15
        var mixed = state
        mixed = (mixed ^ mixed >> 30) &* 0xbf58_476d_1ce4_e5b9
        mixed = (mixed ^ mixed >> 27) &* 0x94d0_49bb_1331_11eb
        return mixed ^ mixed >> 31
    }
}
