import Model
import NIOCore
import RecordBatch

/// The owner of a producer id; if the cluster checks rights, the owner is a part of the id.
///
/// Every reader of a topic sees the ids of its producers. With one of them another writer could
/// fence that producer, or have its next batch dropped as a duplicate. Since the owner is part of
/// the id, every broker can check it, and nothing has to be stored.
///
/// - Shape: bit 52 set, 16 bits for the owner, 36 bits for the number from the controllers. Such
///   an id is exact in JSON, too. Other ids belong to nobody. The owner is a hash: two users
///   have the same one with a chance of 1 in 65,535.
struct ProducerOwner: Equatable {
    private let tag: Int64

    private static let numberBits: Int64 = 36
    private static let mark: Int64 = 1 << 16

    /// A transactional id, which several users may share: its coordinator knows who has it.
    static let transactions = ProducerOwner(tag: 0)

    private init(tag: Int64) { self.tag = tag }

    /// A user, for producers without transactions.
    init(_ principal: Principal) {
        // FNV-1a, which is the same in every process and release.
        var hash: UInt64 = 0xcbf2_9ce4_8422_2325
        for byte in principal.name.utf8 { hash = (hash ^ UInt64(byte)) &* 0x100_0000_01b3 }
        tag = Int64(hash % 65_535) + 1
    }

    /// The owner of an id; nil if it has none.
    init?(of producerID: Int64) {
        let high = producerID >> Self.numberBits
        guard high >> 16 == 1 else { return nil }
        tag = high - Self.mark
    }

    /// The id for an unused number; the number itself if it is too large for that.
    func producerID(_ number: Int64) -> Int64 {
        number >> Self.numberBits == 0 ? (Self.mark | tag) << Self.numberBits | number : number
    }
}

extension KafkaRequest {
    /// Whether the client may write under the producer id of a batch; the audit hears if not.
    func ownsProducer(of records: ByteBuffer?, in topic: @autoclosure () -> String) -> Bool {
        guard let header = records?.withUnsafeReadableBytes({ RecordBatchHeader($0) }),
            let owner = ProducerOwner(of: header.producerID)
        else { return true }
        // The coordinator is asked whose transaction such a batch belongs to.
        let isTransactional = header.attributes.contains(.transactional)
        if owner == (isTransactional ? .transactions : ProducerOwner(principal)) { return true }
        guard access.isLimited else { return true }
        denied(.idempotentWrite, .topic(topic()), nil)
        return false
    }
}

extension Broker {
    /// Gives an unused producer id, perhaps later; nil if the controllers do not answer.
    func nextProducerID(for owner: ProducerOwner, _ completion: @escaping (Int64?) -> Void) {
        guard rights.rights != nil else { return producerIDs.next(completion) }
        producerIDs.next { completion($0.map(owner.producerID)) }
    }
}
