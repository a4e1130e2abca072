import Systemd

/// A change of a cluster, as its controllers keep it.
public struct KnownChange: Equatable, Sendable {
    /// The version of the metadata that it made.
    public var version: Int64
    /// Microseconds since 1970.
    public var time: Int64
    /// The user, such as `User:alice`; nil if the cluster itself did it.
    public var principal: String?
    /// The address from which that user called.
    public var address: String?
    /// What was done.
    public var operation: String
    /// With what.
    public var resource: String
    /// What the journal says of it.
    public var text: String
    /// Whether the journal has exactly these words; else it has several lines in other words.
    public var isWordForWord: Bool

    /// Describes a change.
    public init(
        version: Int64,
        time: Int64,
        principal: String?,
        address: String?,
        operation: String,
        resource: String,
        text: String,
        isWordForWord: Bool
    ) {
        self.version = version
        self.time = time
        self.principal = principal
        self.address = address
        self.operation = operation
        self.resource = resource
        self.text = text
        self.isWordForWord = isWordForWord
    }
}

/// Who did what in a cluster: the audit lines of all journals in order of time, compared with what
/// the controllers keep of the changes.
public struct AuditTrail: Sendable {
    /// What is wrong with a line.
    public enum Flaw: String, Equatable, Sendable {
        /// The controllers know the change, and no journal has a line about it.
        case missing
        /// The journal says something else than the controllers.
        case altered
        /// The journal tells of a change that the controllers do not know.
        case unknown
    }

    /// Something that somebody did, or was not allowed to do.
    public struct Line: Equatable, Sendable {
        /// Microseconds since 1970.
        public var time: Int64
        /// The machine whose journal has it; nil if none has.
        public var host: String?
        /// The user; nil if the cluster itself did it, or if nobody knows.
        public var principal: String?
        /// The address from which that user called.
        public var address: String?
        /// What was done, or was to be done.
        public var operation: String?
        /// With what.
        public var resource: String?
        /// The access rule that decided, if one was asked.
        public var rule: String?
        /// What happened: of a change that the controllers know, in their words.
        public var text: String
        /// The version of the metadata that it made, if it is a change.
        public var version: Int64?
        /// What is wrong with it; nil if it can be believed, or if nothing was compared.
        public var flaw: Flaw?
        /// What the journal says, where that is something else.
        public var journalText: String?
        /// Whether it is a change so old that the controllers cannot vouch for it any more.
        public var isForgotten = false
        /// Whether it is a change that may have been made after the controllers were asked.
        public var isTooNew = false
        /// The id of its cluster, if that is not the one that was asked; nothing is compared then.
        public var otherCluster: String?
        /// How many lines a limit has left out, if this one stands for them.
        public var count: Int64?
        /// How many later purges were folded into this one, see ``AuditTrail/foldingPurges(_:)``.
        public var laterPurges: Int64 = 0
        /// The time of the last line about them; nil if there are none.
        public var lastPurge: Int64?
    }

    /// What the controllers know.
    public struct Known: Sendable {
        /// Their changes, in any order.
        public var changes: [KnownChange]
        /// Of changes up to this version they may have forgotten some.
        public var forgotten: Int64
        /// The id of their cluster.
        public var cluster: String?

        /// Describes it.
        public init(changes: [KnownChange], forgotten: Int64, cluster: String? = nil) {
            self.changes = changes
            self.forgotten = forgotten
            self.cluster = cluster
        }
    }

    /// All lines in order of time.
    public let lines: [Line]

    /// Reads the entries of any number of journals, in any order.
    ///
    /// - Parameters:
    ///   - known: what the controllers know, asked before the journals were read; nil if they did
    ///     not answer, and nothing is compared then.
    ///   - start: how far back the journals were read; of earlier changes no line is missed.
    ///     Microseconds since 1970.
    ///   - later: what they know after the journals were read; with it no line is too new.
    public init(
        _ entries: [JournalEntry],
        known: Known? = nil,
        since start: Int64 = 0,
        later: Known? = nil
    ) {
        var lines: [Line] = []
        var byVersion: [Int64: [JournalEntry]] = [:]
        var seen: Set<[String: String]> = []
        for entry in entries {
            // Two sources may have the same journal.
            guard AuditEvent(field: { entry.fields[$0] }) != nil, seen.insert(entry.fields).inserted
            else { continue }
            if let own = known?.cluster, let other = entry.cluster, other != own {
                // It is shown, so that nobody can hide a line by this field.
                var line = Line(entry)
                line.otherCluster = other
                lines.append(line)
            } else if let version = entry.number(AuditEvent.changeField) {
                byVersion[version, default: []].append(entry)
            } else {
                lines.append(Line(entry))
            }
        }
        for change in known?.changes ?? [] {
            let told = byVersion.removeValue(forKey: change.version) ?? []
            if told.isEmpty, change.time < start { continue }
            lines.append(Line(change, told))
        }
        for change in later?.changes ?? [] {
            // One without a line may have been made after the journals were read.
            guard let told = byVersion.removeValue(forKey: change.version) else { continue }
            lines.append(Line(change, told))
        }
        // Whatever the controllers did after they were asked is newer than all that they know.
        let newest = known?.changes.map(\.version).max() ?? 0
        for (version, told) in byVersion {
            lines += told.map { entry in
                var line = Line(entry)
                guard let last = later ?? known else { return line }
                line.isForgotten = version <= last.forgotten
                line.isTooNew = !line.isForgotten && later == nil && version > newest
                line.flaw = line.isForgotten || line.isTooNew ? nil : .unknown
                return line
            }
        }
        self.lines = lines.sorted { ($0.time, $0.text) < ($1.time, $1.text) }
    }
}

extension AuditTrail {
    /// Keeps one line for all purges of a repartition topic by one user at one address.
    public static func foldingPurges(_ lines: [Line]) -> [Line] {
        var folded: [Line] = []
        var places: [[String?]: Int] = [:]
        for line in lines {
            if line.operation == AuditEvent.purgeOperation, line.version == nil {
                let key = [line.principal, line.address, line.resource, line.otherCluster]
                if let place = places[key] {
                    folded[place].laterPurges &+= line.count ?? 1
                    folded[place].lastPurge = line.time
                    continue
                }
                places[key] = folded.count
            }
            folded.append(line)
        }
        return folded
    }
}

extension AuditTrail.Line {
    /// The text, and who made the change: some lines of a journal have that only in their fields.
    public var textWithUser: String {
        guard version != nil, let principal, !text.contains(principal) else { return text }
        return "\(text) (\(principal)\(address.map { " at \($0)" } ?? ""))"
    }

    /// A line as a journal has it.
    fileprivate init(_ entry: JournalEntry) {
        time = entry.time
        host = entry.host
        principal = entry.fields["MARTLET_PRINCIPAL"]
        address = entry.fields["MARTLET_ADDRESS"]
        operation = entry.fields["MARTLET_OPERATION"]
        resource = entry.fields["MARTLET_RESOURCE"]
        rule = entry.fields["MARTLET_RULE"]
        text = entry.message
        count = entry.number("MARTLET_COUNT")
        version = entry.number(AuditEvent.changeField)
    }

    /// A change that the controllers know, compared with what journals tell of it.
    fileprivate init(_ change: KnownChange, _ told: [JournalEntry]) {
        time = told.map(\.time).min() ?? change.time
        host = told.first?.host
        principal = change.principal
        address = change.address
        operation = change.operation
        resource = change.resource
        text = change.text
        version = change.version
        guard !told.isEmpty else {
            flaw = .missing
            return
        }
        let altered = told.first { entry in
            entry.fields["MARTLET_PRINCIPAL"] != change.principal
                || entry.fields["MARTLET_ADDRESS"] != change.address
                || entry.fields["MARTLET_OPERATION"] != change.operation
                || entry.fields["MARTLET_RESOURCE"] != change.resource
        }
        let hasWords = !change.isWordForWord || told.contains { $0.message == change.text }
        guard altered != nil || !hasWords else { return }
        flaw = .altered
        journalText = (altered ?? told[0]).message
    }
}
