import ArgumentParser
import Glibc
import KafkaClient
import Model
import RecordBatch
import Synchronization
import ToolSupport

/// What `--format` says, taken apart once.
struct RecordFormat: Sendable {
    private enum Piece: Sendable {
        case text([UInt8])
        case field(Character)
    }

    private var pieces: [Piece] = []

    init(_ format: String) throws {
        var text: [UInt8] = []
        var letters = Array(format)[...]
        while let letter = letters.popFirst() {
            guard letter == "%" || letter == "\\" else {
                text += Array(String(letter).utf8)
                continue
            }
            guard let next = letters.popFirst() else {
                throw ValidationError("--format ends with a lone '\(letter)'")
            }
            switch (letter, next) {
            case ("%", "%"), ("\\", "\\"): text += Array(String(next).utf8)
            case ("\\", "n"): text.append(UInt8(ascii: "\n"))
            case ("\\", "t"): text.append(UInt8(ascii: "\t"))
            case ("\\", "r"): text.append(UInt8(ascii: "\r"))
            case ("\\", "0"): text.append(0)
            case ("\\", "x"):
                guard letters.count >= 2, let byte = UInt8(String(letters.prefix(2)), radix: 16)
                else { throw ValidationError("--format needs two digits after '\\x', as in \\x1f") }
                text.append(byte)
                letters.removeFirst(2)
            case ("%", _) where "tpoTkvshKSd".contains(next):
                pieces.append(.text(text))
                pieces.append(.field(next))
                text = []
            default: throw ValidationError("--format does not know '\(letter)\(next)'")
            }
        }
        pieces.append(.text(text))
    }

    func append(
        _ record: FetchedRecord,
        of name: PartitionName,
        delivery: Int16 = 1,
        to output: inout [UInt8]
    ) {
        for piece in pieces {
            switch piece {
            case .text(let bytes): output += bytes
            case .field("t"): output += name.topic.utf8
            case .field("p"): output += String(name.partition).utf8
            case .field("o"): output += String(record.offset).utf8
            case .field("T"): output += String(record.timestamp).utf8
            case .field("d"): output += String(delivery).utf8
            case .field("k"): output += record.key ?? []
            case .field("v"), .field("s"): output += record.value ?? []
            case .field("K"): output += String(record.key?.count ?? -1).utf8
            case .field("S"): output += String(record.value?.count ?? -1).utf8
            case .field: append(record.packedHeaders, to: &output)
            }
        }
    }

    private func append(_ headers: PackedHeaders, to output: inout [UInt8]) {
        for (place, header) in headers.enumerated() {
            if place > 0 { output.append(UInt8(ascii: ",")) }
            output += header.key
            output.append(UInt8(ascii: "="))
            output += header.value ?? []
        }
    }
}

/// Returns when the reader of stdout has gone, as after `| head -1`.
///
/// A write shows that too, but a topic may bring nothing to write for a long time.
func waitUntilNobodyReads() async throws {
    var output = pollfd(fd: STDOUT_FILENO, events: 0, revents: 0)
    while poll(&output, 1, 0) <= 0 || output.revents & Int16(POLLERR) == 0 {
        try await Task.sleep(for: .milliseconds(250))
    }
}

/// Prints what the consumer brings, and knows when it is enough.
///
/// - Thread: `take` on the client's event loop, which a slow reader of stdout holds up: that is
///   what keeps memory bounded.
final class Printing: Sendable {
    private typealias Waiter = CheckedContinuation<(any Error)?, Never>

    private struct State {
        var output: [UInt8] = []
        var left: Int
        /// Where each partition is read to; nil reads on for ever.
        var ends: [PartitionName: Int64]?
        /// How many batches have come.
        var batchCount = 0
        var isDone = false
        var failure: (any Error)?
        var waiter: Waiter?
    }

    private let format: RecordFormat
    private let isCommittedOnly: Bool
    private let state: Mutex<State>

    init(format: RecordFormat, limit: Int?, ends: [PartitionName: Int64]?, isCommittedOnly: Bool) {
        self.isCommittedOnly = isCommittedOnly
        self.format = format
        state = Mutex(State(left: limit ?? Int.max, ends: ends, isDone: ends?.isEmpty == true))
    }

    var isDone: Bool { state.withLock { $0.isDone } }

    func take(_ event: ConsumerEvent) { change { take(event, &$0) } }

    /// Ends without a failure.
    func stop() { change { $0.isDone = true } }

    private func change(_ body: (inout State) -> Void) {
        let (waiter, failure) = state.withLock { state in
            guard !state.isDone else { return (Waiter?.none, (any Error)?.none) }
            body(&state)
            // Under the lock, so that nobody learns of the end before it is printed.
            do {
                if try !Terminal.deliver(state.output, to: STDOUT_FILENO) { state.isDone = true }
            } catch {
                state.failure = error
                state.isDone = true
            }
            state.output.removeAll(keepingCapacity: true)
            guard state.isDone, let waiter = state.waiter else { return (nil, nil) }
            state.waiter = nil
            return (waiter, state.failure)
        }
        waiter?.resume(returning: failure)
    }

    private func take(_ event: ConsumerEvent, _ state: inout State) {
        switch event {
        case .failed(let name, .refused(.offsetOutOfRange, nil)):
            state.failure = ToolFailure(
                .refused,
                "\(name.topic)/\(name.partition) does not have the offset that is to be read next",
                advice: "Its record is deleted, or not written yet. Without --partition, an offset "
                    + "after --from counts for every partition."
            )
            state.isDone = true
        case .failed(_, let error):
            state.failure = error
            state.isDone = true
        case .end(let name, let offset):
            // Committed records end before the partition does while a transaction is open.
            guard isCommittedOnly, state.ends?.removeValue(forKey: name) != nil else { return }
            Terminal.say(
                "martlet consume: \(name.topic)/\(name.partition) stops at offset \(offset), "
                    + "because a transaction is open; --uncommitted prints the rest"
            )
            if state.ends?.isEmpty == true { state.isDone = true }
        case .batch(let batch):
            // Others may still be read when this partition has come to its end.
            guard state.ends == nil || state.ends?[batch.partition] != nil else { return }
            state.batchCount += 1
            do throws(KafkaClientError) {
                for record in try batch.records() where state.left > 0 {
                    if let end = state.ends?[batch.partition], record.offset >= end { break }
                    format.append(record, of: batch.partition, to: &state.output)
                    state.left -= 1
                }
            } catch {
                state.failure = error
                state.isDone = true
            }
            if let end = state.ends?[batch.partition], batch.header.lastOffset.rawValue + 1 >= end {
                state.ends?[batch.partition] = nil
            }
            if state.left == 0 || state.ends?.isEmpty == true { state.isDone = true }
        }
    }

    /// Ends with a failure when the partitions stay short of their ends, if they have any.
    ///
    /// A consumer waits for ever for a leader that has died, or a topic that was deleted.
    ///
    /// `lastWait` returns when the records that are on their way have come.
    func giveUpWhenNothingComes(
        for patience: Duration,
        lastWait: () async -> Void = {}
    ) async throws {
        while let name = state.withLock({ $0.ends?.keys.first }) {
            let count = state.withLock { $0.batchCount }
            // In steps: the clock goes on after Ctrl-Z, and that uses up only one of them.
            for _ in 0..<20 { try await Task.sleep(for: patience / 20) }
            if state.withLock({ $0.batchCount == count }) { await lastWait() }
            guard state.withLock({ $0.batchCount == count && $0.ends?[name] != nil }) else {
                continue
            }
            return take(.failed(name, .timedOut("\(name) brings nothing more")))
        }
    }

    /// Waits until there is no more to print; gives what went wrong.
    func finished() async -> (any Error)? {
        await withCheckedContinuation { continuation in
            let (isDone, failure) = state.withLock { state in
                if !state.isDone { state.waiter = continuation }
                return (state.isDone, state.failure)
            }
            if isDone { continuation.resume(returning: failure) }
        }
    }
}
