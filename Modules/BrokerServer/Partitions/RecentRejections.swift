import Model
import NIOCore

/// Producers whose batch was rejected a moment ago and who will send it again.
///
/// They may have sent more batches before they heard of the rejection. These seem to leave a gap in
/// the sequence numbers, but no producer may be told of it: it would begin a new epoch, and
/// librdkafka would then send again even what another leader may have in its log already.
struct RecentRejections {
    /// How long a producer may take to come again.
    static let memory = TimeAmount.seconds(10)
    /// How long a producer may take to fill a gap, if it comes long after a change of leader.
    static let gapPatience = TimeAmount.seconds(2)
    /// How many producers are remembered; more than that are all forgotten.
    static let producersMax = 10_000

    /// The oldest rejected batch of each producer.
    private var oldest: [Int64: (batch: ProducerBatch, deadline: NIODeadline)] = [:]
    private var lastNoted = NIODeadline.distantPast
    /// The last term in which this replica has led; 0 if it has not since its start.
    private var ledTerm: Term = 0
    /// When this replica last took over after a term in which another one may have led.
    private var takenOver = NIODeadline.distantPast
    /// Since when each producer has left a gap; only if this replica has taken over.
    private var gaps: [Int64: NIODeadline] = [:]

    /// Notes that this replica leads.
    ///
    /// The terms say whether another one may have led before: a replica that has just started can
    /// win without having heard of that one.
    mutating func noteLeading(in term: Term, at now: NIODeadline = .now()) {
        if term > ledTerm, term != ledTerm + 1 { (takenOver, gaps) = (now, [:]) }
        ledTerm = term
    }

    /// Notes a producer's gap, and says whether a former leader may have rejected what is missing.
    ///
    /// librdkafka sometimes sends the next batch to the new leader before it repeats that one.
    /// A producer that has paused hears of the new leader only then, however late that is.
    mutating func mayBeElsewhere(_ producerID: Int64, at now: NIODeadline = .now()) -> Bool {
        guard takenOver != .distantPast else { return false }
        if gaps.count >= Self.producersMax { gaps.removeAll() }
        let since = gaps[producerID] ?? now
        (gaps[producerID], lastNoted) = (since, now)
        return now < max(takenOver + Self.memory, since + Self.gapPatience)
    }

    /// Remembers a batch; if an earlier one is remembered, keeps that one longer instead.
    mutating func note(_ batch: ProducerBatch, at now: NIODeadline = .now()) {
        if oldest.count >= Self.producersMax { oldest.removeAll() }
        lastNoted = now
        oldest[batch.producerID] = (rejected(before: batch, at: now) ?? batch, now + Self.memory)
    }

    /// Remembers a batch, unless it follows one that is remembered: that one may never come.
    mutating func noteIfOldest(_ batch: ProducerBatch, at now: NIODeadline = .now()) {
        if rejected(before: batch, at: now) == nil { note(batch, at: now) }
    }

    /// Forgets a producer: its next batch is the one that was expected.
    mutating func forget(_ producerID: Int64) {
        if !oldest.isEmpty { oldest.removeValue(forKey: producerID) }
        if !gaps.isEmpty { gaps.removeValue(forKey: producerID) }
    }

    /// For how many producers it holds memory; tables that were emptied one by one keep theirs.
    var capacity: Int { oldest.capacity + gaps.capacity }

    /// Forgets all producers, and gives the memory back.
    mutating func forgetAll() { (oldest, gaps) = ([:], [:]) }

    /// Gives the memory back when nothing was rejected for longer than any client pauses.
    mutating func forgetIfOld(at now: @autoclosure () -> NIODeadline = .now()) {
        if capacity > 0, now() > lastNoted + .minutes(10) { forgetAll() }
    }

    /// Whether a producer is remembered still.
    func contains(_ producerID: Int64, at now: NIODeadline = .now()) -> Bool {
        oldest[producerID].map { now < $0.deadline } ?? false
    }

    /// Whether a batch begins like the oldest one that was rejected, however long ago that was.
    func isOldest(_ batch: ProducerBatch) -> Bool {
        guard let known = oldest[batch.producerID]?.batch else { return false }
        return known.epoch == batch.epoch && known.firstSequence == batch.firstSequence
    }

    private func rejected(before batch: ProducerBatch, at now: NIODeadline) -> ProducerBatch? {
        guard let (known, deadline) = oldest[batch.producerID], now < deadline,
            known.epoch == batch.epoch
        else { return nil }
        let ahead = batch.distance(from: known.firstSequence)
        return (1..<1 << 30).contains(ahead) ? known : nil
    }
}
