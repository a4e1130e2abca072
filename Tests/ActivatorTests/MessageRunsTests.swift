import Foundation
import KafkaClient
import LogCapture
import Synchronization
import Systemd
import Testing

@testable import Activator

/// From a message to its unit, and from the unit's end to the broker.
@Suite(.timeLimit(.minutes(1))) final class MessageRunsTests {
    private let world = World()
    private let log = LogCapture()
    private let counts = RunCounts()
    private let folder: String

    init() throws { folder = try makeFolder() }

    deinit { try? FileManager.default.removeItem(atPath: folder) }

    private func start(in folder: String? = nil, pause: Duration = .zero) throws -> MessageRuns {
        MessageRuns(
            try settings("topic: jobs\nbootstrap: a:1\nmax_concurrent: 3"),
            source: world,
            units: world,
            files: MessageFiles(folder: folder ?? self.folder),
            counts: counts,
            logger: log.logger,
            firstPause: pause
        )
    }

    private var outcomes: [UInt64: Acknowledgement] { world.state.withLock { $0.outcomes } }

    @Test func `only a program that has done its work accepts`() {
        let cases: [(String, UnitEnd.Process, Verdict)] = [
            ("success", .exited(0), .accepted), ("exit-code", .exited(75), .released),
            ("success", .exited(75), .released), ("exit-code", .exited(1), .rejected),
            ("timeout", .exited(0), .rejected), ("timeout", .exited(75), .rejected),
            ("timeout", .killed(15), .rejected), ("success", .killed(15), .released),
            ("success", .killed(13), .rejected), ("signal", .killed(9), .rejected),
            ("watchdog", .killed(6), .rejected), ("oom-kill", .killed(9), .rejected),
            ("exit-code", .exited(203), .notStarted), ("success", .none, .notStarted),
            ("exit-code", .exited(143), .released), ("success", .exited(143), .released),
        ]
        for (result, process, verdict) in cases {
            #expect(Verdict(UnitEnd(result: result, process: process)) == verdict, "\(process)")
        }
    }

    @Test func `an error leaves the status when it has stopped coming`() async throws {
        let runs = try start()
        await runs.take(.assigned([]))
        let before = counts.now.obstacle
        let error = KafkaClientError.badAnswer(address: "a:1", reason: "cut")
        for _ in 1...2 {
            await runs.take(.trouble(error, isLasting: true))
            for _ in 1..<MessageRuns.troubleTicks { await runs.forgetOldTrouble() }
            #expect(counts.now.obstacle == error.description)
        }
        await runs.forgetOldTrouble()
        #expect(counts.now.obstacle == before)
    }

    @Test func `an error that may pass is shown when it comes again soon`() async throws {
        let runs = try start()
        let before = counts.now.obstacle
        let error = KafkaClientError.badAnswer(address: "a:1", reason: "cut")
        await runs.take(.trouble(error, isLasting: false))
        for _ in 0..<MessageRuns.troubleTicks { await runs.forgetOldTrouble() }
        await runs.take(.trouble(error, isLasting: false))
        #expect(counts.now.obstacle == before)
        await runs.take(.trouble(error, isLasting: false))
        #expect(counts.now.obstacle == error.description)
    }

    @Test func `the end of a unit does not hide that no partition is assigned`() async throws {
        let runs = try start()
        await runs.take(.records([message(1)]))
        try await world.wait { $0.running.count == 1 }
        await runs.take(.assigned([]))
        try await world.end(1, "success", .exited(0))
        try await world.wait { $0.requested == 4 }
        #expect(counts.now.obstacle == "no partition of jobs is ours")
    }

    @Test func `events and ticks are followed until their task is cancelled`() async throws {
        let runs = try start()
        let (events, input) = AsyncStream.makeStream(of: ShareEvent.self)
        let (ticks, tick) = AsyncStream.makeStream(of: Void.self)
        let task = Task { await runs.follow(events) { tick.yield() } }
        input.yield(.records([message(1)]))
        try await world.wait { $0.running.count == 1 }
        for await _ in ticks { break }
        task.cancel()
        await task.value
        try await world.end(1, "success", .exited(0))
    }

    @Test func `a place is free again when the broker has heard of its message`() async throws {
        let runs = try start()
        await runs.take(.records([message(1, value: [7, 8]), message(2), message(3)]))
        try await world.wait { $0.running.count == 3 }
        #expect(world.state.withLock { $0.requested } == 3)
        #expect(FileManager.default.contents(atPath: "\(folder)/jobs-0-1.value") == Data([7, 8]))
        try await world.end(1, "success", .exited(0))
        try await world.end(2, "exit-code", .exited(75))
        try await world.end(3, "exit-code", .exited(1))
        try await world.wait { $0.requested == 6 }
        #expect(outcomes == [1: .accept, 2: .release, 3: .reject])
        #expect(try FileManager.default.contentsOfDirectory(atPath: folder) == [])
        #expect(log.texts.contains("job@jobs-0-3.service: rejected: exit status 1"))
    }

    @Test func `a message that is too large is rejected without a unit`() async throws {
        let messages = [message(1, excess: .value(bytes: 11)), message(2, excess: .keyAndHeaders)]
        await (try start()).take(.records(messages))
        try await world.wait { $0.requested == 5 }
        #expect(outcomes == [1: .reject, 2: .reject])
        #expect(world.state.withLock { $0.started.isEmpty })
    }

    @Test func `a lost lock stops the unit, and the next delivery waits for its end`() async throws
    {
        let runs = try start()
        await runs.take(.records([message(1)]))
        try await world.wait { $0.running.count == 1 }
        await runs.take(.lost(ticket: 1))
        await runs.take(.records([message(1, ticket: 2)]))
        try await world.wait { !$0.stopped.isEmpty }
        try await world.end(1, "success", .killed(15))
        try await world.end(1, "success", .exited(0))
        try await world.wait { $0.requested == 5 }
        #expect(outcomes == [2: .accept] && counts.now.lost == 1)
    }

    @Test func `a stop releases what was not done, and starts nothing more`() async throws {
        let runs = try start()
        await runs.take(.records([message(1), message(2)]))
        try await world.wait { $0.running.count == 2 }
        #expect(await runs.drain() == 2)
        await runs.take(.records([message(3)]))
        async let stopped: Void = runs.stopAll()
        try await world.wait { $0.stopped.count == 2 }
        try await world.end(1, "exit-code", .exited(143))
        try await world.end(2, "success", .exited(0))
        await stopped
        #expect(outcomes == [1: .release, 2: .accept, 3: .release])
        #expect(world.state.withLock { $0.started.count } == 2)
    }

    @Test func `a message whose files cannot be written is kept, and then released`() async throws {
        let runs = try start(in: "\(folder)/absent", pause: .seconds(3_600))
        await runs.take(.records([message(1)]))
        try await world.wait { _ in log.texts.contains { $0.contains("cannot write") } }
        #expect(outcomes.isEmpty)
        await runs.stopAll()
        #expect(outcomes == [1: .release])
    }
}
