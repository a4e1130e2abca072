import Captures

/// A decoder of what comes from a socket or a file, which must survive any bytes.
struct FuzzTarget: Sendable {
    /// What a fuzzer and its reports call it.
    let name: String
    /// Right inputs, made by our own encoders.
    let seeds: @Sendable () throws -> [[UInt8]]
    /// Decodes; the number tells apart what was understood, and is 0 when nothing was.
    let decode: @Sendable ([UInt8]) -> Int

    init(
        _ name: String,
        seeds: @escaping @Sendable () throws -> [[UInt8]],
        _ decode: @escaping @Sendable ([UInt8]) -> Int
    ) {
        self.name = name
        self.seeds = seeds
        self.decode = decode
    }

    /// The README of AttackTests names the decoders of sockets and files that they do not reach.
    static let all: [FuzzTarget] = [
        kafkaRequests, kafkaResponses, recordBatches, compression, interBroker, raftStream,
        groupRecords, transactionRecords, writeAheadLog, segments, checkpoints, snapshots, metadata,
        metadataJournal, settings, journalExport, logins, history, delaySalvage, delayNotes,
        heldMessages, shareGroups, partitionStates, producedRecords, subscriptions, mirrorPositions,
        backups,
    ]

    /// The input in two pieces, as a stream may bring it; its first byte says where it is cut.
    static func pieces(_ bytes: [UInt8]) -> [ArraySlice<UInt8>] {
        guard let first = bytes.first else { return [] }
        let rest = bytes.dropFirst()
        let cut = rest.startIndex + Int(first) % (rest.count + 1)
        return [rest[..<cut], rest[cut...]]
    }
}
