import FoundationEssentials
import InterBroker
import InterBrokerProtocol
import KafkaProtocol
import Metadata
import Model
import NIOCore
import RaftHost
import RecordBatch

/// Writes records that the broker itself has made, such as dead letters, to any topic.
///
/// Nobody's rights are looked at here, and no header is acted on. The topic's `max.message.bytes`
/// does not count: a dead letter is larger than the message that it was. In a compacted topic a
/// letter without a key gets one.
/// - Thread: the event loop of its shard.
final class RecordWriter {
    private struct Call {
        let group: RaftGroupID
        let leader: BrokerID
        let completion: (KafkaError) -> Void
    }

    private unowned let broker: Broker
    /// The writes that other brokers have not answered yet, by their numbers.
    private var calls: [Int: Call] = [:]
    private var callCount = 0
    /// The groups whose leader did not answer, and the broker that passes their records on.
    private var detours: [RaftGroupID: (leader: BrokerID, relay: BrokerID, end: NIODeadline)] = [:]
    /// After this time the direct way is tried again.
    private static let detourTime = TimeAmount.minutes(5)
    /// Each call is a connection, and every share group of every partition may want one at once.
    private let turns: WorkTurns

    /// How many calls to one broker may be under way.
    static let callsMax = 8

    init(_ broker: Broker) {
        self.broker = broker
        turns = WorkTurns(
            eventLoop: broker.eventLoop,
            underWayMax: .max,
            underWayPerAddressMax: Self.callsMax
        )
    }

    /// Appends records to one partition of a topic, all or none, with the present time.
    ///
    /// - Parameters:
    ///   - spread: chooses the partition: the same number gives the same one.
    ///   - completion: called once, perhaps before this returns, with `none` when they are
    ///     committed. After other errors they may have been written all the same.
    func write(
        records: [Record],
        to topic: String,
        spread: Int,
        completion: @escaping (KafkaError) -> Void
    ) {
        guard !records.isEmpty else { return completion(.none) }
        guard let info = broker.metadata.topic(named: topic), !info.partitions.isEmpty else {
            return completion(.unknownTopicOrPartition)
        }
        guard !info.name.isInternal else { return completion(.invalidTopicException) }
        // Compaction would drop a record without a key.
        let needsKeys = broker.metadata.cluster.configs(of: info).isCompacted
        var builder = RecordBatchBuilder()
        let now = broker.shard.clusterTime
        for record in records {
            builder.append(
                key: record.key ?? (needsKeys ? Self.key(ofLetter: record) : nil),
                value: record.value,
                headers: record.headers,
                timestamp: now
            )
        }
        guard builder.size <= WriteRecordsRequest.batchBytesMax else {
            return completion(.messageTooLarge)
        }
        let place = Self.place(of: spread, among: info.partitions.count)
        send(builder.build(), to: info.partitions[place].group, completion)
    }

    /// Takes another broker's batch for a partition of this shard; a follower passes it on.
    func take(_ batch: [UInt8], for group: RaftGroupID, completion: @escaping (KafkaError) -> Void)
    {
        guard let leader = broker.leaders.followed(in: group) else {
            return broker.append(batch, to: group, completion: completion)
        }
        // With turns of its own, or brokers that pass on for each other could wait in a circle.
        let call = Call(group: group, leader: leader, completion: completion)
        begin(call, with: batch, at: leader, queue: "passed on to \(leader)")
    }

    /// The leader to which a write would go now; nil if it would fail at once for lack of one.
    func leader(of topic: String, spread: Int) -> BrokerID? {
        guard let partitions = broker.metadata.topic(named: topic)?.partitions, !partitions.isEmpty
        else { return nil }
        let place = Self.place(of: spread, among: partitions.count)
        return broker.leaders.leader(of: partitions[place].group)?.node.broker
    }

    private static func place(of spread: Int, among count: Int) -> Int {
        Int(spread.magnitude % UInt(count))
    }

    /// Gives up the writes whose partitions have another leader by now; called ten times a second.
    ///
    /// A call to a machine that has gone takes much longer to fail than an election takes.
    func tick() {
        for (group, detour) in detours {
            let leader = broker.leaders.leader(of: group)?.node.broker
            if leader != detour.leader || detour.end < broker.eventLoop.now { detours[group] = nil }
        }
        for (number, call) in calls {
            guard let new = broker.leaders.leader(of: call.group)?.node.broker, new != call.leader
            else { continue }
            calls.removeValue(forKey: number)?.completion(.notLeaderOrFollower)
        }
    }

    /// A key for the letters of one message; `martlet dead-letters retry` knows its beginning.
    ///
    /// It has the message's time, since a topic that is made again uses the same ids and offsets.
    private static func key(ofLetter record: Record) -> [UInt8] {
        let parts = [
            MartletHeader.deadLetterTopic, MartletHeader.deadLetterPartition,
            MartletHeader.deadLetterID, MartletHeader.deadLetterOffset,
            MartletHeader.deadLetterGroup, MartletHeader.deadLetterTimestamp,
        ].compactMap { record.headers.text(of: $0) }
        return Array((["martlet-no-key"] + parts).joined(separator: "/").utf8)
    }

    private func send(
        _ batch: [UInt8],
        to group: RaftGroupID,
        _ completion: @escaping (KafkaError) -> Void
    ) {
        guard let leader = broker.leaders.leader(of: group)?.node.broker else {
            return completion(.leaderNotAvailable)
        }
        guard leader != broker.options.brokerID else {
            return broker.ask(broker.others.map.shard(of: group)) { broker, answer in
                broker.append(batch, to: group, completion: answer)
            } then: {
                completion($0)
            }
        }
        let target = detours[group]?.relay ?? leader
        let call = Call(group: group, leader: leader) { [weak self] error in
            if error == .networkException || (error != .none && target != leader) {
                self?.avoid(target, towards: leader, of: group)
            }
            completion(error)
        }
        begin(call, with: batch, at: target, queue: "\(target)")
    }

    /// Chooses the next way to a leader: each other replica in turn, and then the direct one again.
    private func avoid(_ failed: BrokerID, towards leader: BrokerID, of group: RaftGroupID) {
        guard failed == detours[group]?.relay ?? leader else { return }
        let ways = [leader] + broker.leaders.relays(of: group).filter { $0 != leader }
        let next = ways.drop(while: { $0 != failed }).dropFirst().first
        let end = broker.eventLoop.now + Self.detourTime
        detours[group] = next.map { (leader: leader, relay: $0, end: end) }
    }

    private func begin(_ call: Call, with batch: [UInt8], at target: BrokerID, queue: String) {
        let group = call.group
        callCount += 1
        calls[callCount] = call
        let end: (KafkaError) -> Void = { [weak self, callCount] error in
            self?.calls.removeValue(forKey: callCount)?.completion(error)
        }
        turns.run(for: queue) { [weak self, callCount] done in
            guard let self, calls[callCount] != nil else { return done() }
            broker.call(target, WriteRecordsRequest(group: group, batch: batch)) { response in
                done()
                guard let response else { return end(.networkException) }
                end(KafkaError(code: response.errorCode))
            }
        } refused: {
            end(.requestTimedOut)
        }
    }
}

extension Broker {
    /// Appends a batch that a broker has made to a partition of this shard.
    func append(
        _ batch: [UInt8],
        to group: RaftGroupID,
        completion: @escaping (KafkaError) -> Void
    ) {
        guard let partition = shard.table.partition(of: group), partition.isConfirmedLeader,
            let replica = partition.replica
        else { return completion(.notLeaderOrFollower) }
        guard partition.holdsClientRecords else { return completion(.invalidTopicException) }
        guard replica.takesClientRecords else { return completion(.kafkaStorageError) }
        partition.appendOwn(batch) { completion($0.kafkaError) }
    }
}

/// Appends records of another broker to a partition that this one leads, or passes them on.
struct WriteRecordsHandler: InterBrokerRequestHandler {
    let broker: BrokerReference

    func handle(
        _ request: WriteRecordsRequest,
        _ context: RequestContext
    ) async throws(Refusal) -> WriteRecordsResponse {
        let batch = [UInt8](request.batch)
        guard Self.isSound(batch) else { throw .invalidField("batch") }
        let error: KafkaError = await broker.wait(on: request.group) { broker, done in
            broker.recordWriter.take(batch, for: request.group, completion: done)
        }
        return WriteRecordsResponse(errorCode: error.rawValue)
    }

    /// Whether it is a plain batch that every consumer can read.
    private static func isSound(_ batch: [UInt8]) -> Bool {
        guard let header = try? batch.withUnsafeBytes({ RecordBatchHeader.validate($0) }).get(),
            header.attributes.isEmpty, !header.hasProducer,
            let admitted = try? RecordRules().admit(ByteBuffer(bytes: batch), header, now: 0).get()
        else { return false }
        return admitted.maxTimestamp == nil
    }
}

extension KafkaRequest {
    /// Why the client may not give a topic this dead letter topic; nil if it may.
    ///
    /// The broker writes there for everybody who uses the topic, so who chooses it must be allowed
    /// to write there.
    func refusal(
        ofDeadLetterTopic target: String?,
        for topic: String
    ) -> (error: KafkaError, message: String)? {
        guard let target, !target.isEmpty else { return nil }
        let key = TopicConfig.martletDeadLetterTopic.name
        guard target != topic else { return (.invalidConfig, "\(key) must be another topic.") }
        guard allows(.write, .topic(target)) else {
            return (.topicAuthorizationFailed, "\(key) needs the right to write to that topic.")
        }
        // An earlier release may have created it; otherwise the letters would wait for ever.
        if target == TopicName.clusterMetadata.text,
            connection.broker.metadata.topic(named: target) == nil
        {
            return (.invalidConfig, "\(key) cannot be \(target): no topic can get this name.")
        }
        return nil
    }
}
