public import Model

/// The changes that people have made, as far as the controllers still know them.
///
/// It is no part of ``ClusterMetadata``: brokers never get it. It lies in the controllers'
/// snapshots behind the metadata, so that it survives the compaction of their log, and a controller
/// that is added or has lost its disk gets it with its first snapshot.
///
/// - Shape: in a snapshot, the fields `changes` of the same JSON object, an array of
///   ``ChangeRecord``, the oldest first, `changes_forgotten` and `changes_dropped`. Older releases
///   pass over them.
public struct ChangeHistory: Equatable, Sendable {
    /// The usual room in bytes of JSON; 4 MiB, which is enough for about 15,000 changes.
    public static let bytesMax = 4 << 20
    /// Of how many users it is known that changes were dropped.
    private static let droppedMax = 100

    private struct Entry: Equatable {
        var version: MetadataVersion
        var time: Int64
        var principal: String?
        var kind: ChangeRecord.Kind
        var json: String
    }

    private var entries: [Entry] = []
    private var bytes = 0
    private let bytesMax: Int
    /// The version of the last change that was forgotten; 0 if none was.
    public private(set) var forgotten: MetadataVersion = 0
    /// Whose changes were forgotten before their time; who has lost some last stands at the end.
    public private(set) var dropped: [DroppedChanges] = []

    /// An empty history.
    ///
    /// - Parameter forgotten: the version up to which nothing is known.
    public init(forgotten: MetadataVersion = 0, bytesMax: Int = ChangeHistory.bytesMax) {
        self.forgotten = forgotten
        self.bytesMax = bytesMax
    }

    /// How many changes there are.
    public var count: Int { entries.count }

    /// Adds a change; drops others if there is no room.
    ///
    /// - Invariant: the versions rise.
    public mutating func append(_ record: ChangeRecord) {
        let json = record.json
        entries.append(
            Entry(
                version: record.version,
                time: record.time,
                principal: record.principal,
                kind: record.kind,
                json: json
            )
        )
        bytes += json.utf8.count
        while bytes > bytesMax, entries.count > 1 { dropSome() }
    }

    /// Drops old changes of the user who takes the most room, of the kind that takes most of that.
    ///
    /// So a flood of changes pushes out neither those of a user who has made fewer, nor the rights
    /// that the same user has changed before.
    private mutating func dropSome() {
        let older = entries.dropLast()
        let user = Self.largest(of: older) { $0.principal ?? "" }
        let kind = Self.largest(of: older.lazy.filter { $0.principal ?? "" == user }) {
            $0.kind.rawValue
        }
        var loss = DroppedChanges(principal: user.isEmpty ? nil : user, count: 0, time: 0)
        if let place = dropped.firstIndex(where: { $0.principal == loss.principal }) {
            loss = dropped.remove(at: place)
        }
        // More than one at a time, since all are looked at for it.
        let (enough, newest) = (bytesMax - bytesMax / 64, entries.count - 1)
        var kept: [Entry] = []
        kept.reserveCapacity(entries.count)
        for (place, entry) in entries.enumerated() {
            guard bytes > enough, entry.principal ?? "" == user, entry.kind.rawValue == kind,
                place != newest
            else {
                kept.append(entry)
                continue
            }
            bytes -= entry.json.utf8.count
            forgotten = max(forgotten, entry.version)
            (loss.count, loss.time) = (loss.count + 1, max(loss.time, entry.time))
        }
        entries = kept
        dropped = (dropped + [loss]).suffix(Self.droppedMax)
    }

    /// The name whose entries take the most bytes.
    private static func largest(of entries: some Sequence<Entry>, by name: (Entry) -> String)
        -> String
    {
        // In order of names.
        var sizes: [(name: String, bytes: Int)] = []
        for entry in entries {
            let own = name(entry)
            let place = sizes.firstPosition { $0.name >= own }
            if place == sizes.count || sizes[place].name != own {
                sizes.insert((own, 0), at: place)
            }
            sizes[place].bytes += entry.json.utf8.count
        }
        return sizes.max { $0.bytes < $1.bytes }?.name ?? ""
    }

    /// Notes that nothing is known of the changes up to a version.
    ///
    /// - Invariant: there are no changes yet.
    public mutating func skip(to version: MetadataVersion) { forgotten = max(forgotten, version) }

    /// Forgets what is older than a time, up to the first change that is not.
    public mutating func forget(before time: Int64) {
        dropped.removeAll { $0.time < time }
        forget(first: entries.firstIndex { $0.time >= time } ?? entries.count)
    }

    private mutating func forget(first count: Int) {
        guard count > 0 else { return }
        forgotten = max(forgotten, entries[count - 1].version)
        bytes -= entries.prefix(count).reduce(0) { $0 + $1.json.utf8.count }
        entries.removeFirst(count)
    }

    /// The next changes after a version, as JSON texts, and whether there are more.
    ///
    /// - Parameters:
    ///   - time: older changes are left out; milliseconds since 1970.
    ///   - bytesMax: no further change is added once there are so many bytes.
    public func page(
        after version: MetadataVersion,
        since time: Int64,
        bytesMax: Int
    ) -> (changes: [String], last: MetadataVersion, hasMore: Bool) {
        var (changes, size, last) = ([String](), 0, version)
        let first = entries.firstPosition { $0.version > version }
        for entry in entries[first...] {
            if size >= bytesMax { return (changes, last, true) }
            last = entry.version
            guard entry.time >= time else { continue }
            changes.append(entry.json)
            size += entry.json.utf8.count
        }
        return (changes, last, false)
    }
}

/// Changes of one user that were forgotten before their time, because there was no room.
public struct DroppedChanges: Codable, Equatable, Sendable {
    /// The user, such as `User:alice`; nil for the cluster itself.
    public var principal: String?
    /// How many they were.
    public var count: Int64
    /// When the last of them was made; milliseconds since 1970.
    public var time: Int64
}

// MARK: Snapshots

extension ChangeHistory {
    private struct Part: Decodable {
        var changes: [ChangeRecord]?
        var forgotten: MetadataVersion?
        var dropped: [DroppedChanges]?
        var version: MetadataVersion

        enum CodingKeys: String, CodingKey {
            case changes
            case version
            case forgotten = "changes_forgotten"
            case dropped = "changes_dropped"
        }
    }

    /// Reads the history in a snapshot; one that knows nothing if an older release has written it.
    public init(snapshot: [UInt8], bytesMax: Int = ChangeHistory.bytesMax) throws(MetadataError) {
        self.init(bytesMax: bytesMax)
        let part = try MetadataJSON.decode(Part.self, from: snapshot)
        dropped = part.dropped ?? []
        for record in part.changes ?? [] { append(record) }
        forgotten = max(forgotten, part.forgotten ?? part.version)
    }

    /// The snapshot of a controller: the metadata, and this history behind them.
    ///
    /// The records are JSON already, so that an event loop does not stand still for them.
    public func snapshot(with metadata: ClusterMetadata) -> [UInt8] {
        var snapshot = metadata.json
        let end = snapshot.popLast()
        precondition(end == UInt8(ascii: "}"), "metadata that are no JSON object")
        snapshot.reserveCapacity(snapshot.count + bytes + entries.count + 64)
        snapshot += #","changes_dropped":"#.utf8
        snapshot += MetadataJSON.encode(dropped)
        snapshot += #","changes_forgotten":\#(forgotten),"changes":["#.utf8
        for (place, entry) in entries.enumerated() {
            if place > 0 { snapshot.append(UInt8(ascii: ",")) }
            snapshot += entry.json.utf8
        }
        snapshot += "]}".utf8
        return snapshot
    }
}
