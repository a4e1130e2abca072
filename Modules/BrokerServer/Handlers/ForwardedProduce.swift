import KafkaProtocol
import Model
import NIOCore
import RaftHost
import Synchronization

/// A batch on its way to the shard of its partition: values only.
///
/// There it is checked and appended like one of that shard's own clients. The shard of the
/// connection keeps the request, and hears what became of the batch.
struct ForwardedProduce: Sendable {
    /// Who waits for the outcome.
    struct Origin: Sendable {
        let shard: Int
        /// The batch's place in the table of produces there.
        let ticket: ProposalTicket
    }

    /// What became of the batch.
    struct Outcome: Sendable {
        let ticket: ProposalTicket
        let result: PartitionProduceResult
        let logStartOffset: Int64
    }

    let origin: Origin
    let group: RaftGroupID
    /// What came for the partition.
    let records: ByteBuffer?
    /// What a mirror has said with it.
    let claim: CopyClaim?
    /// The API version of the request.
    let version: Int16
    /// Whose transaction the batch belongs to; nil if to none.
    let transactionalID: String?
    /// As the request says it.
    let acks: Int16
    let acknowledgement: Acknowledgement
    /// The client's connection, by which its batches keep their order.
    let client: ObjectIdentifier
    /// The client's address.
    let address: String
}

extension ProduceTable {
    /// Sends what came for a partition to the shard that hosts it.
    func forward(
        _ part: Int,
        to group: RaftGroupID,
        _ version: Int16,
        _ acknowledgement: Acknowledgement
    ) {
        let number = parts[part].request
        guard let request = requests[number].request else {
            preconditionFailure("a batch is sent on for the second time")
        }
        let ticket = ProposalTicket(place: UInt32(part), generation: parts[part].generation)
        let produce = ForwardedProduce(
            origin: ForwardedProduce.Origin(shard: shard.others.number, ticket: ticket),
            group: group,
            records: takeRecords(of: part),
            claim: parts[part].claim,
            version: version,
            transactionalID: requests[number].transactionalID,
            acks: requests[number].acks,
            acknowledgement: acknowledgement,
            client: ObjectIdentifier(request.connection),
            address: request.connection.peer
        )
        shard.others.send(.produce(produce), to: shard.others.map.shard(of: group))
    }

    /// Gives a place to a batch that another shard has sent on.
    func open(_ produce: ForwardedProduce) -> Int {
        let number = takeRequest(nil)
        requests[number].origin = produce.origin
        requests[number].forwardedAddress = produce.address
        requests[number].version = produce.version
        requests[number].transactionalID = produce.transactionalID
        requests[number].acks = produce.acks
        requests[number].isStarted = true
        let part = addPart(to: number)
        parts[part].records = produce.records
        parts[part].claim = produce.claim
        return part
    }

    /// The address of the client that has sent a batch, to this shard or to another one.
    func address(of part: Int) -> String {
        let number = parts[part].request
        return requests[number].request?.connection.peer ?? requests[number].forwardedAddress
    }

    /// Tells the other shard what became of its batch.
    func sendBack(_ number: Int, to origin: ForwardedProduce.Origin) {
        let part = requests[number].first
        let outcome = ForwardedProduce.Outcome(
            ticket: origin.ticket,
            result: parts[part].result,
            logStartOffset: parts[part].logStartOffset
        )
        shard.others.send(.produced(outcome), to: origin.shard)
        drop(number)
    }

    /// Learns what became of a batch that was sent on.
    func end(_ outcome: ForwardedProduce.Outcome) {
        let part = part(outcome.ticket)
        parts[part].result = outcome.result
        parts[part].logStartOffset = outcome.logStartOffset
        settle(part)
    }

    /// Counts memory that a recompressed batch takes, or gives it back.
    ///
    /// A batch from another shard counts only in the total of all clients, not for its connection.
    static func reserve(_ bytes: Int, of connection: KafkaConnection?, _ shard: Shard) {
        guard let connection else {
            shard.shared.limits.clientBytes.wrappingAdd(bytes, ordering: .relaxed)
            return
        }
        connection.reserve(bytes)
    }
}

extension ProduceTable.Request {
    /// The memory of what the table holds of the partitions.
    var partBytes: Int { partCount * MemoryLayout<ProduceTable.Part>.stride }
}

extension ProduceTable {
    /// The memory that one partition of a request takes until it has ended.
    ///
    /// With several shards most batches are sent on, and take two more places in the table there.
    private var bytesPerPart: Int {
        let (part, request) = (MemoryLayout<Part>.stride, MemoryLayout<Request>.stride)
        return shard.others.areNone ? part : 2 * part + request
    }

    /// Counts the memory of a request's partitions as its client's: one without records takes a
    /// few bytes in the request, and far more in this table.
    ///
    /// A single partition is part of ``KafkaRequest/objectBytes``.
    func countParts(of number: Int) {
        guard requests[number].partCount > 1, let request = requests[number].request else { return }
        let bytes = requests[number].partCount * bytesPerPart
        requests[number].countedPartBytes = bytes
        request.connection.reserve(bytes)
    }

    /// Gives back what `countParts` has counted.
    func uncountParts(of number: Int) {
        let bytes = requests[number].countedPartBytes
        guard bytes > 0, let request = requests[number].request else { return }
        requests[number].countedPartBytes = 0
        request.connection.reserve(-bytes)
    }
}
