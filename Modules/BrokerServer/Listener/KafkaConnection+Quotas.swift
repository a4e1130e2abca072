import KafkaProtocol
import Metadata
import Model
import NIOCore

/// What quotas make of a connection.
struct ConnectionQuota {
    /// The client that `share` belongs to, and the generation of the quotas then.
    fileprivate var client: (id: String, user: Principal, generation: Int)?
    fileprivate var share = QuotaShare()
    /// Whether a fetch has counted in `share` on this connection.
    fileprivate var hasFetched = false
    /// Whether a produce has come on this connection while there were quotas.
    fileprivate var hasProduced = false
    /// Since when the event loop works for this connection, if that is counted and it does.
    fileprivate var busySince: NIODeadline?
    /// Until then nothing is read: the client was over its quota.
    fileprivate var mutedUntil: NIODeadline?

    /// Whether the client has to wait.
    var isMuted: Bool { mutedUntil != nil }
}

// A client over its quota is answered at once, told how long to wait, and not read meanwhile.
extension KafkaConnection {
    /// The longest wait for the time that requests took, as in Kafka.
    private static let timeWaitMax = TimeAmount.seconds(1)
    /// The longest wait before the first produce of a connection.
    private static let firstProduceWaitMax = TimeAmount.seconds(10)
    /// A first fetch that would have to wait longer is answered at once, without records.
    private static let firstFetchWaitMax = TimeAmount.seconds(5)

    /// The buckets of a client of this connection; most have one client id all the time.
    fileprivate func share(of clientID: String) -> QuotaShare {
        let generation = broker.quotas.generation
        if let client = quota.client, client == (clientID, principal, generation) {
            return quota.share
        }
        quota.share = broker.quotas.share(of: clientID, principal)
        quota.client = (clientID, principal, generation)
        quota.hasFetched = false
        return quota.share
    }

    /// The longest answer to a fetch, so that its client need not wait for long afterwards.
    func fetchBytesMax(of clientID: String) -> Int { share(of: clientID).fetch?.amountMax ?? .max }

    /// Whether a fetch gets no records: it is the first one here, and its client is over the quota.
    ///
    /// Otherwise a client could escape every wait with a new connection. Later fetches have waited
    /// already; if they were refused too, one connection could take all from the client's others.
    func mustWaitForRecords(_ clientID: String) -> Bool {
        guard !broker.quotas.areNone, let bucket = share(of: clientID).fetch, !quota.hasFetched
        else { return false }
        return bucket.use(0, at: .now()) >= .milliseconds(1)
    }

    /// Makes the first produce or fetch of this connection wait if its client is over the quota.
    ///
    /// Otherwise a client could escape every wait with a new connection. The client cannot be told
    /// of this wait, so it ends well before the usual timeout of a request.
    func waitsForQuota(_ frame: ByteBuffer) -> Bool {
        guard !broker.quotas.areNone else { return false }
        let api: Int16? = frame.getInteger(at: frame.readerIndex)
        let isFirstFetch = api == ApiKey.fetch.rawValue && !quota.hasFetched
        let isFirstProduce = api == ApiKey.produce.rawValue && !quota.hasProduced
        guard isFirstFetch || isFirstProduce else { return false }
        if isFirstProduce { quota.hasProduced = true }
        var reader = KafkaReader(request: frame)
        guard let header = try? RequestHeader(reading: &reader) else { return false }
        let (share, now) = (share(of: header.clientID ?? ""), NIODeadline.now())
        let bucket = isFirstFetch ? share.fetch : share.produce
        guard let wait = bucket?.use(0, at: now), wait > .zero else { return false }
        if isFirstFetch {
            // kafka-go connects anew after an empty answer, so it would never get its turn.
            guard wait <= Self.firstFetchWaitMax else { return false }
            quota.hasFetched = true
        }
        // Its request is whole. As the favored connection it would be closed for its silence.
        broker.memory.finished(self)
        mute(until: now + min(wait, Self.firstProduceWaitMax))
        return true
    }

    /// The event loop begins to work for a request.
    func beginWork() { quota.busySince = broker.quotas.limitTime ? .now() : nil }

    /// The event loop has done for now what a request wants.
    func endWork(for clientID: String) {
        guard quota.busySince != nil else { return }
        _ = countTime(share(of: clientID), at: .now())
        quota.busySince = nil
    }

    /// Counts the time since the last count, and says how long the client has to wait.
    private func countTime(_ share: QuotaShare, at now: NIODeadline) -> TimeAmount {
        let time = quota.busySince.map { now - $0 } ?? .zero
        if quota.busySince != nil { quota.busySince = now }
        return share.request?.use(Int(time.nanoseconds), at: now) ?? .zero
    }

    /// Counts a request that is answered.
    ///
    /// If its client is over a quota, the answer says for how long, and nothing is read meanwhile.
    func charge(_ request: KafkaRequest, _ answer: KafkaAnswer?) -> KafkaAnswer? {
        let (share, now) = (share(of: request.clientID), NIODeadline.now())
        var wait = min(countTime(share, at: now), Self.timeWaitMax)
        switch request.api {
        case .produce: wait = max(wait, share.produce?.use(request.memory, at: now) ?? .zero)
        case .fetch, .shareFetch:
            quota.hasFetched = true
            wait = max(wait, share.fetch?.use(answer?.heldBytes ?? 0, at: now) ?? .zero)
        case .createTopics, .createPartitions, .deleteTopics:
            guard !request.knowsMutationQuota else { break }
            wait = max(wait, share.mutation?.use(0, at: now) ?? .zero)
        default: break
        }
        // Less than a millisecond cannot be told.
        let milliseconds = Int32(clamping: wait.nanoseconds / 1_000_000)
        guard milliseconds > 0 else { return answer }
        mute(until: now + wait)
        broker.metrics.toldToWait(request.api)
        switch answer {
        case .encoded(var response):
            response.tell(milliseconds, to: request)
            return .encoded(response)
        case .produce(let number, _):
            broker.shard.produces.requests[number].throttleTimeMs = milliseconds
            return answer
        case nil: return nil
        }
    }

    /// Counts a produce whose connection is closed: the client's other connections wait for it.
    func chargeClosed(_ request: KafkaRequest) {
        guard request.api == .produce, !broker.quotas.areNone else { return }
        _ = share(of: request.clientID).produce?.use(request.memory, at: .now())
    }

    private func mute(until end: NIODeadline) {
        let isWaiting = quota.isMuted
        quota.mutedUntil = max(end, quota.mutedUntil ?? end)
        if !isWaiting { unmuteLater() }
    }

    /// Looks once a second whether the client may go on, since quotas may change.
    private func unmuteLater() {
        guard let end = quota.mutedUntil else { return }
        let generation = broker.quotas.generation
        let bound = NIOLoopBound(self, eventLoop: broker.eventLoop)
        broker.eventLoop.scheduleTask(in: min(max(end - .now(), .zero), .seconds(1))) {
            let connection = bound.value
            guard !connection.isClosed else { return }
            let isFree = connection.broker.quotas.generation != generation
            guard isFree || connection.quota.mutedUntil.map({ $0 <= .now() }) ?? true else {
                return connection.unmuteLater()
            }
            connection.quota.mutedUntil = nil
            connection.advance()
        }
    }
}

// How many partitions clients may create and delete.
extension KafkaRequest {
    /// Whether the client understands that it has to come back later; older ones only wait.
    ///
    /// - Source: KIP-599.
    fileprivate var knowsMutationQuota: Bool {
        switch api {
        case .createTopics: version >= 6
        case .createPartitions: version >= 3
        default: version >= 5
        }
    }

    /// Counts the changes, from the first on, that the client may make now.
    ///
    /// As in Kafka, one change may exceed the quota, and the next has to wait until it is paid.
    ///
    /// - Parameter size: how many partitions a change creates or deletes.
    /// - Returns: a charge for each change that is allowed; nil where it costs nothing.
    func allowedMutations<Change>(
        _ changes: [Change],
        _ size: (Change) -> Int
    ) -> [QuotaBucket.Charge?] {
        guard !connection.broker.quotas.areNone,
            let bucket = connection.share(of: clientID).mutation
        else { return changes.map { _ in nil } }
        let now = NIODeadline.now()
        var charges: [QuotaBucket.Charge?] = []
        for change in changes {
            let count = size(change)
            if count > 0, knowsMutationQuota, bucket.use(0, at: now) > .zero { break }
            // More partitions than a topic can have are refused later: they cost nothing here.
            let isFree = count <= 0 || count > TopicInfo.partitionsMax
            charges.append(isFree ? nil : bucket.charge(count, at: now))
        }
        return charges
    }

    /// Counts the partitions of a topic that is created at its first use.
    func countMutations(_ partitions: Int) -> QuotaBucket.Charge? {
        guard !connection.broker.quotas.areNone else { return nil }
        return connection.share(of: clientID).mutation?.charge(partitions, at: .now())
    }

    /// For how many milliseconds the client may change no more partitions.
    var mutationWait: Int32 {
        guard !connection.broker.quotas.areNone else { return 0 }
        let wait = connection.share(of: clientID).mutation?.use(0, at: .now()) ?? .zero
        return Int32(clamping: wait.nanoseconds / 1_000_000)
    }

    /// What is said of a change that has to wait.
    static let mutationRefusal = "more partitions are created and deleted than the quota allows"
}

extension QuotaBucket.Charge {
    /// Takes back what `allowedMutations` has counted for a change, if the controllers refused it.
    ///
    /// Other errors leave it open whether the change was made, perhaps by an earlier try.
    func refund(ifRefusedWith code: Int16) {
        let refusals: [KafkaError] = [
            .invalidReplicationFactor, .invalidReplicaAssignment, .invalidConfig, .policyViolation,
        ]
        if refusals.contains(where: { $0.rawValue == code }) { refund() }
    }
}

extension KafkaResponse {
    /// Writes how long the client is to wait, where the answer has a place for it.
    fileprivate mutating func tell(_ milliseconds: Int32, to request: KafkaRequest) {
        if request.api == .produce, tail.count == 1 {
            // The joined answer to a divided produce ends with the time, and no tagged fields.
            let fromEnd = ProduceRequest.isFlexible(request.version) ? 5 : 4
            let place = tail[0].writerIndex - fromEnd
            tail[0].setInteger(milliseconds, at: place)
            return
        }
        guard KafkaVersions.beginsWithThrottleTime(request.api, request.version) else { return }
        let place = request.startResponse().count
        if head.readableBytes >= place + 4 {
            head.setInteger(milliseconds, at: head.readerIndex + place)
        } else if head.readableBytes == place, let first = tail.first, first.readableBytes >= 4 {
            tail[0].setInteger(milliseconds, at: first.readerIndex)
        }
    }
}
