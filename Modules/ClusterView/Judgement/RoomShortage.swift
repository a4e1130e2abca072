public import KafkaClient
import Wording

/// A data directory that has less room than the copies need that are about to move there.
///
/// It is a forecast: what producers and other moves add meanwhile is not counted.
public struct RoomShortage: Equatable, Sendable {
    let broker: Int32
    let path: String
    let freeBytes: Int64
    /// The partitions whose copies would go there, in the order of their moves.
    var partitions: [PartitionName] = []
    /// Their size together.
    var bytes: Int64 = 0
    /// Another directory of the broker that has room for them, if there is one.
    var roomyPath: String?

    /// `t-0 needs 80 MiB plus 40 MiB for the write-ahead log, but /data on broker 4 has ...`.
    public var what: String {
        let names: String = partitions.prefix(3).map { "\($0)" }.joined(separator: ", ")
        let more: String = partitions.count > 3 ? " and \(partitions.count - 3) more" : ""
        let verb: String = partitions.count == 1 ? "needs" : "need"
        let margin: String = Words.bytes(Int(Self.margin(for: bytes)))
        let other: String = roomyPath.map { " (\($0) has room, but is not chosen)" } ?? ""
        return """
            \(names)\(more) \(verb) \(Words.bytes(Int(bytes))) plus \(margin) for the write-ahead \
            log, but \(path) on broker \(broker) has \(Words.bytes(Int(freeBytes))) free\(other)
            """
    }

    /// Adds to an advice how a broker's other disk is reached, if one has room.
    public static func advice(_ general: String, for shortages: [RoomShortage]) -> String {
        guard shortages.contains(where: { $0.roomyPath != nil }) else { return general }
        return """
            \(general) A broker's directory with the fewest copies gets the next one: to reach \
            the other disk, first reassign small partitions to that broker, one at a time.
            """
    }

    /// What the write-ahead log is taken to grow by while copies of this size are filled.
    ///
    /// It is a guess: brokers tell neither the log's size nor its limit, which is 1 GiB by default.
    private static func margin(for bytes: Int64) -> Int64 { min(bytes / 2, 1 << 30) }

    private static func fits(_ bytes: Int64, into freeBytes: Int64?) -> Bool {
        sum(bytes, margin(for: bytes)) <= (freeBytes ?? Int64.max)
    }

    /// Asks the brokers whether the new copies of moves fit; what is not told counts as fitting.
    ///
    /// - Parameter cluster: a survey with the topics of the moves.
    public static func find(
        for moves: [PlannedMove],
        in cluster: ClusterDescription,
        _ client: ClusterClient
    ) async -> [RoomShortage] {
        let adding: [PlannedMove] = moves.filter { !$0.adding.isEmpty }
        guard !adding.isEmpty else { return [] }
        let concerned = Set(adding.flatMap { $0.replicas + $0.target })
        let asked: [BrokerDescription] = cluster.brokers.filter { concerned.contains($0.id) }
        let told = await client.directories(of: adding.map(\.partition), on: asked)
        let sizes: [PartitionName: Int64] = sizesAtLeaders(in: cluster, told)
        var found: [RoomShortage] = []
        for broker in asked {
            let coming: [PartitionName] = adding.filter { $0.adding.contains(broker.id) }
                .map(\.partition)
            let bytes: Int64 = coming.reduce(0) { sum($0, sizes[$1] ?? 0) }
            let own: [DirectoryDescription] = told.filter { $0.broker == broker.id }
            // The list of all copies is long, and is needed only if the disk makes a difference.
            guard own.contains(where: { !fits(bytes, into: $0.freeBytes) }) else { continue }
            let directories = await client.directories(on: [broker])
            let full: [String] = broker.condition?.fullDirectories ?? []
            found += place(coming, sizes: sizes, in: directories, full: full)
        }
        return found
    }

    /// The moves of a plan that must fit into the room that is free now.
    ///
    /// A move of a later round may get the room of copies that have left its broker by then.
    /// - Parameter count: how many moves the first round has.
    public static func foreseeable(_ moves: [PlannedMove], atOnce count: Int) -> [PlannedMove] {
        let giving = Set<Int32>(moves.flatMap { $0.removing })
        let later: [PlannedMove] = moves.dropFirst(count).filter { move in
            giving.isDisjoint(with: move.adding)
        }
        return Array(moves.prefix(count)) + later
    }

    /// New copies are filled from the leader's; others may be behind, or not yet compacted.
    static func sizesAtLeaders(
        in cluster: ClusterDescription,
        _ directories: [DirectoryDescription]
    ) -> [PartitionName: Int64] {
        var leaders: [PartitionName: Int32] = [:]
        for topic in cluster.topics {
            for partition in topic.partitions {
                leaders[PartitionName(topic.name, partition.id)] = partition.leader
            }
        }
        var sizes: [PartitionName: Int64] = [:]
        for directory in directories {
            for (name, bytes) in directory.copies where leaders[name] == directory.broker {
                sizes[name] = bytes
            }
        }
        return sizes
    }

    /// Deals copies out to one broker's directories, and gives those that they do not fit into.
    ///
    /// The rule is that of Metadata's `DirectoryChooser`. But no broker tells clients that it
    /// still spares a disk that was full: then the copy goes to another one than is foreseen here.
    static func place(
        _ partitions: [PartitionName],
        sizes: [PartitionName: Int64],
        in directories: [DirectoryDescription],
        full: [String]
    ) -> [RoomShortage] {
        let usable: [DirectoryDescription] = directories.filter { !$0.isMissing }
        let roomy: [DirectoryDescription] = usable.filter { !full.contains($0.path) }
        let takers: [DirectoryDescription] = roomy.isEmpty ? usable : roomy
        var counts: [Int] = takers.map { $0.copies.count }
        var loads: [RoomShortage] = takers.map {
            RoomShortage(broker: $0.broker, path: $0.path, freeBytes: $0.freeBytes ?? Int64.max)
        }
        for name in partitions {
            guard let fewest = counts.min(), let chosen = counts.firstIndex(of: fewest) else {
                break
            }
            counts[chosen] += 1
            loads[chosen].partitions.append(name)
            loads[chosen].bytes = sum(loads[chosen].bytes, sizes[name] ?? 0)
        }
        var found: [RoomShortage] = []
        for var load in loads where !fits(load.bytes, into: load.freeBytes) {
            let bytes: Int64 = load.bytes
            // What the other directory gets of these moves has to fit there, too.
            let other = loads.first { fits(sum($0.bytes, bytes), into: $0.freeBytes) }
            load.roomyPath = other?.path
            found.append(load)
        }
        return found
    }

    /// Adds a size that a broker has told, which may be any number.
    private static func sum(_ total: Int64, _ size: Int64) -> Int64 {
        total + min(max(0, size), Int64.max - total)
    }
}
