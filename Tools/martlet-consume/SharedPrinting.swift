import ArgumentParser
import Dispatch
import Glibc
import KafkaClient
import Model
import Synchronization
import ToolSupport

extension Acknowledgement {
    /// Reads the value of `--ack`.
    static func parse(_ text: String) throws -> Acknowledgement {
        guard let found = allCases.first(where: { "\($0)" == text }) else {
            throw ValidationError("it takes accept, release or reject")
        }
        return found
    }
}

/// Prints records as a member of a share group, and acknowledges each after it is printed.
final class SharedPrinting: Sendable {
    private enum Event: Sendable {
        case consumer(ShareEvent)
        case lookAtLag
    }

    let client: ClusterClient
    let group: String
    let topic: String
    let format: RecordFormat
    let outcome: Acknowledgement
    let limit: Int?
    /// Whether to end when the group has no records left.
    let exits: Bool

    /// Records that are not printed yet.
    ///
    /// Those of many fetches are acknowledged together: each acknowledgement waits for a commit.
    private let arrived = Mutex<[SharedRecord]>([])
    private let isInterrupted = Mutex(false)

    init(
        client: ClusterClient,
        group: String,
        topic: String,
        format: RecordFormat,
        outcome: Acknowledgement,
        limit: Int?,
        exits: Bool
    ) {
        (self.client, self.group, self.topic) = (client, group, topic)
        (self.format, self.outcome, self.limit, self.exits) = (format, outcome, limit, exits)
    }

    /// What is held at a time, and so cannot go to other members while the output is slow.
    private static let heldMax = 200

    /// - Parameter patience: how long `--exit` waits for partitions that do not answer.
    func run(patience: Duration) async throws {
        let partitions = try await client.describe(topic: topic).partitions.map {
            PartitionName(topic, $0.id)
        }
        let (events, input) = AsyncStream.makeStream(of: Event.self)
        let consumer = await ShareConsumer(client, group: group, topics: [topic]) { [self] event in
            if case .records(let records) = event { arrived.withLock { $0 += records } }
            input.yield(.consumer(event))
        }
        // A member that does not say goodbye keeps its partitions until its session runs out.
        let signals = Interruption.signals.map { number in
            signal(number, SIG_IGN)
            let source = DispatchSource.makeSignalSource(signal: number)
            source.setEventHandler { @Sendable [self] in
                self.isInterrupted.withLock { $0 = true }
                // A closed terminal brings SIGHUP twice.
                if number != SIGHUP { signal(number, SIG_DFL) }
                input.finish()
            }
            source.resume()
            return source
        }
        defer { for source in signals { source.cancel() } }
        let watch = Task { try await tellOfDeadLetters() }
        defer { watch.cancel() }
        let reader = Task {
            try await waitUntilNobodyReads()
            input.finish()
        }
        defer { reader.cancel() }
        var failure: (any Error)?
        do {
            try await print(events, of: consumer, partitions, patience) { input.yield(.lookAtLag) }
        } catch {
            failure = error
        }
        await consumer.close()
        if let failure { throw failure }
        // For a member without an end of its own, a signal is the usual end.
        if exits || limit != nil, isInterrupted.withLock({ $0 }) {
            throw ToolFailure(.refused, "interrupted: records may be left")
        }
    }

    /// Says once that dead letters wait: they are not done, so `--exit` waits for them, too.
    private func tellOfDeadLetters() async throws {
        while true {
            if let line = await client.waitingDeadLetters(in: [topic]).first {
                return Terminal.say("martlet consume: \(line)")
            }
            try await Task.sleep(for: .seconds(5))
        }
    }

    private func print(
        _ events: AsyncStream<Event>,
        of consumer: ShareConsumer,
        _ partitions: [PartitionName],
        _ patience: Duration,
        lookAtLag: @escaping @Sendable () -> Void
    ) async throws {
        var left = limit ?? .max
        var notAsked = max(0, left - Self.heldMax)
        consumer.request(left - notAsked)
        if exits { lookAtLag() }
        var deadline = ContinuousClock.now + patience
        for await event in events {
            switch event {
            case .consumer(.records):
                let records = arrived.withLock { records in
                    defer { records = [] }
                    return records
                }
                try await take(records, of: consumer)
                left -= records.count
                if left <= 0 { return }
                let more = min(notAsked, records.count)
                notAsked -= more
                consumer.request(more)
            case .consumer(.trouble(let error, let isLasting)):
                if isLasting { throw explained(error) }
                if error.isUnreachable { Terminal.say("martlet consume: \(error); trying again") }
            case .consumer(.assigned), .consumer(.lost): break
            case .lookAtLag:
                let (offsets, silent) = try await client.shareOffsetsAndGaps(ofGroup: group)
                let undone = partitions.filter { offsets[$0]?.lag != 0 }
                guard let first = undone.first else { return }
                if !silent.isSuperset(of: undone) {
                    deadline = ContinuousClock.now + patience
                } else if ContinuousClock.now > deadline {
                    throw ToolFailure(
                        await client.status(ofSilent: undone),
                        "timed out: \(first) does not say what is left",
                        advice: "`martlet cluster status` shows which partitions have no leader."
                    )
                }
                Task {
                    try await Task.sleep(for: .milliseconds(250))
                    lookAtLag()
                }
            }
        }
    }

    private func take(_ records: [SharedRecord], of consumer: ShareConsumer) async throws {
        var output: [UInt8] = []
        for one in records {
            format.append(one.record, of: one.partition, delivery: one.deliveryCount, to: &output)
        }
        // A record that was accepted and not written would be lost.
        guard Terminal.write(output, to: STDOUT_FILENO) else {
            throw ToolFailure(.refused, "cannot write: \(String(cString: strerror(errno)))")
        }
        do throws(KafkaClientError) {
            try await consumer.acknowledge(records.map(\.ticket), as: outcome)
        } catch {
            guard case .refused(.invalidRecordState, _) = error else { throw error }
            Terminal.say("martlet consume: a lock has ended; a printed record may come again")
        }
    }

    private func explained(_ error: KafkaClientError) -> any Error {
        guard case .refused(.groupIDNotFound, _) = error else { return error }
        return ToolFailure(
            .refused,
            "group '\(group)' is no share group",
            advice: "Choose another name; `martlet group describe \(ShellWord.last(group))` "
                + "shows what it is."
        )
    }
}
