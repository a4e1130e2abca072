import InterBrokerProtocol
import LogCapture
import Metadata
import Model
import Testing

@testable import Controller

/// Broker 2 has two data directories, 2 and 22; the others have one each.
@Suite struct FullDirectoryTests {
    private let second = directory(22)

    private func started(at level: Int) async throws -> World {
        let world = await World()
        _ = try await world.log.propose(.setFeatureLevel(level))
        world.brokers.change(2) { $0.more = [second] }
        for id: Int32 in 1...3 { try await world.register(id, level: FeatureLevel.newest) }
        return world
    }

    private func report(full: [DirectoryID]?, to world: World) async throws {
        let beat = BrokerHeartbeatRequest(
            session: session(1),
            metadataVersion: world.brokers[2].version,
            digest: world.brokers.digest(2),
            moreDirectories: world.brokers[2].furtherDirectories,
            fullDirectories: full
        )
        _ = try await world.controller.heartbeat(beat, of: 2)
        await world.finishTasks()
    }

    @Test func `each change of the full directories is committed once`() async throws {
        let world = try await started(at: FeatureLevel.fullDirectories)
        for _ in 0..<3 { try await report(full: [second, directory(99)], to: world) }
        #expect(world.metadata.broker(2)?.fullDirectories == [second])
        for _ in 0..<3 { try await report(full: nil, to: world) }
        #expect(world.metadata.broker(2)?.fullDirectories == nil)
        let written = world.log.commands.filter { $0.name == "directoriesFull" }
        #expect(written.count == 2)
    }

    @Test func `a commit that keeps failing is logged once, and tried until it succeeds`()
        async throws
    {
        let world = try await started(at: FeatureLevel.fullDirectories)
        world.log.setLeading(false)
        for _ in 0..<3 { try await report(full: [second], to: world) }
        let lines = world.capture.texts.filter { $0.hasPrefix("Metadata command directoriesFull") }
        #expect(lines.count == 1)
        world.log.setLeading(true)
        try await report(full: [second], to: world)
        #expect(world.metadata.broker(2)?.fullDirectories == [second])
    }

    @Test func `full directories are not committed before their feature level`() async throws {
        let world = try await started(at: FeatureLevel.fullDirectories - 1)
        try await report(full: [second], to: world)
        #expect(world.metadata.broker(2)?.fullDirectories == nil)
        #expect(world.capture.last("Metadata command directoriesFull") == nil)
    }
}
