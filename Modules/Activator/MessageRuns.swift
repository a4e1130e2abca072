import KafkaClient
import Logging
import Settings
import Synchronization
import Systemd

/// Where messages come from and their outcomes go; tests put their own here.
protocol MessageSource: Sendable {
    func request(_ count: Int)
    func stopFetching()
    func acknowledge(_ tickets: [UInt64], as outcome: Acknowledgement)
        async throws(KafkaClientError)
}

extension ShareConsumer: MessageSource {}

/// What `systemctl status` shows.
final class RunCounts: Sendable {
    struct Counts: Equatable {
        var (running, accepted, released, rejected, lost) = (0, 0, 0, 0, 0)
        /// What keeps the daemon from working; nil if nothing does.
        var obstacle: String? = "joining the group"
    }

    private let counts = Mutex(Counts())

    var now: Counts { counts.withLock { $0 } }

    func change(_ body: (inout Counts) -> Void) { counts.withLock { body(&$0) } }
}

/// Runs a unit for each message, and tells the broker how it has ended.
///
/// A message is asked for when a place is free, and its place is free again when its unit has ended
/// and the broker has heard of it. So no more than `max_concurrent` units ever run.
actor MessageRuns {
    private struct Run {
        let unit: String
        var task: Task<Void, Never>?
        /// Whether another member may have the message now.
        var isLost = false
        /// Whether the unit is to end, or not to start.
        var isStopped = false
        var isRunning = false
        /// Ends the pause after a unit that could not be started.
        var pause: Task<Void, any Error>?
    }

    private let settings: ActivatorSettings
    private let source: any MessageSource
    private let units: any UnitManager
    private let files: MessageFiles
    private let counts: RunCounts
    private let logger: Logger
    private let firstPause: Duration
    private var runs: [UInt64: Run] = [:]
    private var nextPause: Duration
    private var isDraining = false
    /// What the status shows while no partition is assigned.
    private var idleReason: String?
    /// The error that the status shows, what stood there before, and for how many ticks more.
    private var trouble: (text: String, before: String?, ticks: Int)?
    /// For how many ticks more a further error counts as a repeated one.
    private var repeatTicks = 0

    private static let pauseMax = Duration.seconds(60)
    /// The consumer tells of an error every ten seconds while it lasts, and never of its end.
    static let troubleTicks = 30

    init(
        _ settings: ActivatorSettings,
        source: any MessageSource,
        units: any UnitManager,
        files: MessageFiles,
        counts: RunCounts,
        logger: Logger,
        firstPause: Duration = .seconds(1)
    ) {
        (self.settings, self.source, self.units) = (settings, source, units)
        (self.files, self.counts, self.logger) = (files, counts, logger)
        (self.firstPause, nextPause) = (firstPause, firstPause)
        source.request(settings.maxConcurrent)
    }

    /// Acts on what the consumer tells.
    func take(_ event: ShareEvent) {
        switch event {
        case .assigned(let partitions):
            LogLines.assigned(partitions.count, settings, logger)
            idleReason = partitions.isEmpty ? "no partition of \(settings.topic) is ours" : nil
            counts.change { $0.obstacle = idleReason }
        case .trouble(let error, let isLasting):
            LogLines.trouble(error, isLasting: isLasting, logger)
            // One error is usual when a leader moves; more of them may mean that nothing is read.
            if isLasting || repeatTicks > 0 { show(error.description) }
            if !isLasting { repeatTicks = Self.troubleTicks }
        case .records(let messages): for message in messages { begin(message) }
        case .lost(let ticket):
            runs[ticket]?.isLost = true
            stop(ticket)
        }
    }

    private func show(_ text: String) {
        var before = counts.now.obstacle
        if let trouble, before == trouble.text { before = trouble.before }
        trouble = (text, before, Self.troubleTicks)
        counts.change { $0.obstacle = text }
    }

    /// Takes an error out of the status that has not come again; once a second.
    func forgetOldTrouble() {
        repeatTicks = max(repeatTicks - 1, 0)
        trouble?.ticks -= 1
        guard let old = trouble, old.ticks == 0 else { return }
        trouble = nil
        guard counts.now.obstacle == old.text else { return }
        counts.change { $0.obstacle = old.before }
    }

    /// Takes no more messages, and says how many are still being worked on.
    func drain() -> Int {
        isDraining = true
        source.stopFetching()
        for run in runs.values { run.pause?.cancel() }
        return runs.count
    }

    /// Stops all units, and waits until the broker has heard of their messages.
    func stopAll() async {
        _ = drain()
        for ticket in runs.keys { stop(ticket) }
        while let task = runs.values.first?.task { await task.value }
    }

    private func begin(_ message: SharedRecord) {
        // Nothing that a producer chooses is part of the name.
        let instance = "\(settings.topic)-\(message.partition.partition)-\(message.record.offset)"
        let unit = "\(settings.name)@\(instance).service"
        // After a lost lock the message can come again while its unit still stops.
        let earlier = runs.values.filter { $0.unit == unit }.compactMap(\.task)
        runs[message.ticket] = Run(unit: unit, isStopped: isDraining)
        runs[message.ticket]?.task = Task {
            for task in earlier { await task.value }
            let (verdict, how) = await work(on: message, instance: instance, unit: unit)
            await finish(message, unit: unit, verdict, how)
            runs[message.ticket] = nil
            source.request(1)
        }
    }

    private func work(
        on message: SharedRecord,
        instance: String,
        unit: String
    ) async -> (Verdict, how: String) {
        guard runs[message.ticket]?.isStopped == false else { return (.released, "not started") }
        if case .value(let bytes) = message.excess {
            return (.rejected, "its value has \(bytes) bytes, more than value_bytes_max")
        }
        guard message.excess == nil, let environment = MessageEnvironment.file(of: message) else {
            return (.rejected, "its key and headers are too large for an environment")
        }
        runs[message.ticket]?.isRunning = true
        counts.change { $0.running += 1 }
        defer {
            files.remove(instance)
            runs[message.ticket]?.isRunning = false
            counts.change { $0.running -= 1 }
        }
        do {
            try files.write(instance, value: message.record.value ?? [], environment: environment)
            let end = try await units.run(unit)
            let verdict = Verdict(end)
            // How a unit fails that we have stopped says nothing about its message.
            let isCutShort = runs[message.ticket]?.isStopped == true && verdict != .accepted
            return isCutShort ? (.released, "stopped, \(end.text)") : (verdict, end.text)
        } catch {
            return (.notStarted, "\(error)")
        }
    }

    private func finish(
        _ message: SharedRecord,
        unit: String,
        _ verdict: Verdict,
        _ how: String
    ) async {
        if verdict == .notStarted {
            await pause(message, unit: unit, how)
        } else {
            nextPause = firstPause
            counts.change { $0.obstacle = idleReason }
        }
        var failure = runs[message.ticket]?.isLost == true ? "its lock has ended" : nil
        if failure == nil {
            do throws(KafkaClientError) {
                try await source.acknowledge([message.ticket], as: verdict.acknowledgement)
            } catch {
                failure = error.description
            }
        }
        if let failure {
            LogLines.lost(message, unit: unit, how, failure, logger)
            return counts.change { $0.lost += 1 }
        }
        LogLines.ended(message, unit: unit, verdict.acknowledgement, how, logger)
        counts.change { counts in
            switch verdict {
            case .accepted: counts.accepted += 1
            case .released, .notStarted: counts.released += 1
            case .rejected: counts.rejected += 1
            }
        }
    }

    /// Keeps a message for a while whose unit could not be started.
    ///
    /// Each release counts as a delivery, so a broken template would otherwise turn the whole topic
    /// into dead letters at full speed.
    private func pause(_ message: SharedRecord, unit: String, _ how: String) async {
        let time = isDraining ? .zero : nextPause
        nextPause = min(nextPause * 2, Self.pauseMax)
        LogLines.notStarted(message, unit: unit, how, pause: time, logger)
        counts.change { $0.obstacle = "units do not start: \(how)" }
        let pause = Task { try await Task.sleep(for: time) }
        runs[message.ticket]?.pause = pause
        _ = await pause.result
    }

    private func stop(_ ticket: UInt64) {
        guard let run = runs[ticket], !run.isStopped else { return }
        runs[ticket]?.isStopped = true
        run.pause?.cancel()
        Task {
            // The first request may reach systemd before the start does.
            while runs[ticket]?.isRunning == true {
                try? await units.stop(run.unit)
                try? await Task.sleep(for: .seconds(1))
            }
        }
    }
}

extension MessageRuns {
    /// Takes a consumer's events and calls `tick` once a second, until the task is cancelled.
    nonisolated func follow(
        _ events: AsyncStream<ShareEvent>,
        tick: @escaping @Sendable () async -> Void
    ) async {
        await withDiscardingTaskGroup { group in
            group.addTask { for await event in events { await self.take(event) } }
            repeat {
                await tick()
                await self.forgetOldTrouble()
            } while (try? await Task.sleep(for: .seconds(1))) != nil
        }
    }
}
