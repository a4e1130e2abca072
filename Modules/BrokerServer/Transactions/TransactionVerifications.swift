import InterBrokerProtocol
import KafkaProtocol
import Model
import NIOCore
import RaftLog

/// Asks coordinators whether the partitions of one shard belong to their transactions.
///
/// - Thread: the event loop of its shard.
final class TransactionVerifications: TransactionVerifier {
    private unowned let broker: Broker
    private let calls: BrokerCalls<VerifiedPartition, Int16>
    /// Calls that are passed on for others; with one queue, two brokers could wait for each other.
    private let relayed: BrokerCalls<VerifiedPartition, Int16>

    init(_ broker: Broker) {
        self.broker = broker
        calls = Self.makeCalls(broker)
        relayed = Self.makeCalls(broker)
    }

    private static func makeCalls(_ broker: Broker) -> BrokerCalls<VerifiedPartition, Int16> {
        BrokerCalls(
            eventLoop: broker.eventLoop,
            textBytes: { $0.transactionalID.utf8.count },
            send: { [unowned broker] target, all, done in
                let request = VerifyTransactionsRequest(partitions: all)
                broker.call(target, request) { done($0?.errorCodes) }
            }
        )
    }

    func verify(
        _ transactionalID: String,
        producerID: Int64,
        epoch: Int16,
        topic: String,
        partition: Int32,
        addsPartition: Bool,
        completion: @escaping (KafkaError) -> Void
    ) {
        guard TransactionRules.isValid(id: transactionalID) else {
            return completion(.invalidRequest)
        }
        let answer = { [weak shard = broker.shard] (error: KafkaError) in
            // Any client can name any producer: only the coordinator knows whose it is.
            if error == .none { shard?.transactionWatch.note(transactionalID, of: producerID) }
            completion(Self.produceError(error))
        }
        let question = VerifiedPartition(
            transactionalID: transactionalID,
            producerID: producerID,
            producerEpoch: epoch,
            topicName: topic,
            partitionID: PartitionID(partition),
            addsPartition: addsPartition,
            group: broker.shard.table.partition(topic, partition)?.identity.group
        )
        guard let group = broker.leaders.group(of: transactionalID, in: .transactionState),
            let leader = broker.leaders.leader(of: group)?.node.broker
        else {
            return completion(.coordinatorNotAvailable)
        }
        guard leader != broker.options.brokerID else {
            return broker.verify(question, completion: answer)
        }
        calls.ask(question, of: leader, leading: group, through: broker.leaders.relays(of: group)) {
            code in
            let error = code.map { KafkaError(code: $0) }
            answer(error ?? .coordinatorNotAvailable)
        }
    }

    /// Takes another broker's question for a coordinator of this shard; a follower passes it on.
    func take(_ question: VerifiedPartition, completion: @escaping (KafkaError) -> Void) {
        guard let group = broker.leaders.group(of: question.transactionalID, in: .transactionState),
            let leader = broker.leaders.followed(in: group)
        else { return broker.verify(question, completion: completion) }
        relayed.ask(question, of: leader, leading: group) { code in
            let error = code.map { KafkaError(code: $0) }
            completion(error ?? .coordinatorNotAvailable)
        }
    }

    /// Ends the waits for former coordinators; called ten times a second.
    func tick() {
        calls.followLeaders { broker.leaders.leader(of: $0)?.node.broker }
        relayed.followLeaders { broker.leaders.leader(of: $0)?.node.broker }
    }

    /// Translates a coordinator's error into the one that producers expect from a partition.
    private static func produceError(_ error: KafkaError) -> KafkaError {
        switch error {
        case .producerFenced: .invalidProducerEpoch
        case .transactionAbortable: .invalidTransactionState
        default: error
        }
    }
}

extension Broker {
    /// Answers from the coordinator on this broker, on whichever shard it is.
    func verify(_ question: VerifiedPartition, completion: @escaping (KafkaError) -> Void) {
        let producer = ProducerIdentity(id: question.producerID, epoch: question.producerEpoch)
        let (topic, partition) = (question.topicName, question.partitionID.rawValue)
        let group: RaftGroupID = question.group ?? 0
        let request =
            question.addsPartition
            ? TransactionRequest.add(producer, [topic: [partition]], clientVersion: 2, group: group)
            : .verify(producer, topic: topic, partition: partition, group: group)
        coordinate(request, of: question.transactionalID) { completion($0.error) }
    }
}
