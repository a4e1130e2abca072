public import Logging
public import Metadata
public import Model
public import Raft
public import RaftHost
public import RaftLog
import RecordBatch

/// What the state machine tells the controller.
public enum ControllerEvent: Equatable, Sendable {
    /// A command was applied; what the audit says of it, if it concerns anybody.
    case applied([Effect], change: ChangeRecord?)
    /// Leadership changed.
    case leadership(ControllerLeadership)
}

/// Applies the log of the controllers' group to `ClusterMetadata`; each record batch is one
/// command.
///
/// - Thread: the event loop.
/// - Invariant: after an entry that this release cannot read, no other entry is applied.
public final class MetadataStateMachine: StateMachine {
    /// The commands are in the payloads.
    public var wantsPayloadAtRecovery: Bool { true }

    /// For how many entries the effects are kept, for their proposers to read; 4,096.
    static let effectsMax = 4096

    let store: MetadataStore
    private let events: (ControllerEvent) -> Void
    private let failed: (String) -> Void
    private let logger: Logger
    private var isFailed = false
    private var effects: [(index: LogIndex, effects: [Effect])] = []

    /// Makes a state machine that writes into `store`.
    ///
    /// `failed` is called once, when an entry cannot be read: the daemon must then end.
    public init(
        store: MetadataStore,
        logger: Logger,
        events: @escaping (ControllerEvent) -> Void,
        failed: @escaping (String) -> Void
    ) {
        self.store = store
        self.events = events
        self.failed = failed
        self.logger = logger
    }

    /// Applies an entry that was found on disk.
    public func recover(_ row: EntryRow, _ bytes: [UInt8]) { apply(row.index, row.type, bytes) }

    /// Nothing happens before an entry is committed.
    public func appended(_ row: EntryRow, _ payload: Payload) {}

    /// Nothing has been applied that would have to be undone.
    public func truncated(from index: LogIndex) {}

    /// Applies a committed entry.
    public func apply(_ row: EntryRow, _ payload: Payload) {
        apply(row.index, row.type, payload.copyBytes())
    }

    func apply(_ index: LogIndex, _ type: EntryType, _ bytes: [UInt8]) {
        // Other entries are a new leader's empty entry and changes of members.
        guard !isFailed, type == .normal, !bytes.isEmpty else { return }
        do throws(MetadataError) {
            let (command, text, origin) = try MetadataRecord.read(bytes)
            let version = MetadataVersion(index.rawValue)
            let (effects, change) = store.apply(command, text, at: version, from: origin)
            remember(effects, at: index)
            events(.applied(effects, change: change))
        } catch {
            fail(error, at: index)
        }
    }

    private func fail(_ error: MetadataError, at index: LogIndex) {
        isFailed = true
        LogLines.metadataUnreadable(error.description, at: index, logger)
        failed(error.description)
    }

    private func remember(_ effects: [Effect], at index: LogIndex) {
        if self.effects.count >= Self.effectsMax {
            self.effects.removeFirst(Self.effectsMax / 2)
        }
        self.effects.append((index, effects))
    }

    /// What the entry at `index` changed, if it was applied recently.
    func effects(at index: LogIndex) -> [Effect]? {
        // The entry is usually one of the last.
        effects.last { $0.index == index }?.effects
    }

    /// Notes the new leader.
    public func leadershipChanged(_ leadership: Leadership) {
        let view = ControllerLeadership(
            leader: leadership.leader == .none ? nil : ControllerID(leadership.leader.owner),
            epoch: ControllerEpoch(leadership.term.rawValue),
            isConfirmed: leadership.isConfirmed && !isFailed
        )
        store.setLeadership(view)
        events(.leadership(view))
    }

    /// Notes the new members of the controllers' group.
    public func configurationChanged(_ configuration: ConfState) { store.setMembers(configuration) }

    /// The metadata and the history of changes as JSON.
    public func takeSnapshot() -> [UInt8]? { isFailed ? nil : store.snapshot }

    /// Takes the metadata and the history from JSON.
    public func restore(_ snapshot: [UInt8], index: LogIndex) -> Bool {
        guard !isFailed else { return true }
        do throws(MetadataError) {
            let metadata = try ClusterMetadata(json: snapshot)
            // What a later release has written differently must not end this controller.
            let room = store.historyBytesMax
            let history =
                (try? ChangeHistory(snapshot: snapshot, bytesMax: room))
                ?? ChangeHistory(forgotten: metadata.version, bytesMax: room)
            store.replace(by: metadata, history)
        } catch {
            // The daemon ends after this, and its log says which release is needed.
            fail(error, at: index)
        }
        return true
    }
}

/// A command as a Kafka record batch: one record, whose value is the command's JSON.
///
/// - Shape: the record's time stamp says when the leader wrote it. The record's headers `by` and
///   `address` name the user who wanted it, if there is one. Brokers get only the value.
public enum MetadataRecord {
    private static let by = Array("by".utf8)
    private static let address = Array("address".utf8)

    /// The batch of a command.
    ///
    /// - Parameter requester: who wants it; only from feature level `requesters` on.
    public static func write(
        _ command: MetadataCommand,
        unixMilliseconds: Int64,
        for requester: Requester? = nil
    ) -> [UInt8] {
        var headers: [Record.Header] = []
        if let requester {
            let name = Array(requester.principal.description.utf8)
            headers.append(Record.Header(key: by, value: name))
            if let text = requester.address {
                headers.append(Record.Header(key: address, value: Array(text.utf8)))
            }
        }
        var batch = RecordBatchBuilder()
        let value = command.json
        batch.append(key: nil, value: value, headers: headers, timestamp: unixMilliseconds)
        return batch.build()
    }

    private static func requester(_ record: Record) -> Requester? {
        func text(_ name: [UInt8]) -> String? {
            record.headers.first { $0.key == name }?.value.map {
                String(decoding: $0, as: UTF8.self)
            }
        }
        return text(by).flatMap { Principal(text: $0) }.map {
            Requester($0, address: text(address))
        }
    }

    /// The command in a batch, its JSON text, and who wanted it.
    ///
    /// - Throws: `malformed` if the bytes are not such a batch, or what the command throws.
    public static func read(
        _ batch: [UInt8]
    ) throws(MetadataError) -> (command: MetadataCommand, text: String, origin: CommandOrigin) {
        guard let header = RecordBatchHeader(batch), header.recordCount == 1,
            header.attributes.codec == 0, header.batchSize == batch.count
        else { throw .malformed("not a record batch of one record") }
        var records = RecordIterator(Array(batch[RecordBatchHeader.size...]), count: 1)
        guard let record = records.next(), let value = record.value else {
            throw .malformed("no record in the batch")
        }
        let command = try MetadataCommand(json: value)
        let origin = CommandOrigin(time: header.baseTimestamp, requester: requester(record))
        return (command, String(decoding: value, as: UTF8.self), origin)
    }
}
