import InterBroker
import InterBrokerProtocol
import LogCapture
import Metadata
import Model
import Testing

@testable import Controller

/// Feature levels: raised once every daemon knows them, and by nobody before.
@Suite struct FeatureTests {
    /// Three controllers, of which the first leads, and one broker.
    private func world(controller level: Int?, broker: Int?) async throws -> World {
        let world = await world(controller: level)
        try await world.register(1)
        try await beat(world, broker)
        return world
    }

    private func world(controller level: Int?, wait: Duration = .zero) async -> World {
        let world = await World(brokers: 1, firstLevelWait: wait)
        world.log.form([1, 2, 3])
        for id: Int32 in 2...3 {
            world.brokers.answer(
                at: "c\(id):9190",
                ControllerDiscoverResponse(controllerID: ControllerID(id), featureLevel: level)
            )
        }
        return world
    }

    private func beat(_ world: World, _ level: Int?) async throws {
        _ = try await world.controller.heartbeat(
            BrokerHeartbeatRequest(
                session: session(1),
                metadataVersion: world.brokers[1].version,
                digest: world.brokers.digest(1),
                featureLevel: level
            ),
            of: 1
        )
    }

    private func level(_ world: World) -> Int { world.log.store.metadata.featureLevel }

    @Test func `the level rises by itself once every daemon knows it`() async throws {
        let newest = FeatureLevel.newest
        let world = try await world(controller: newest, broker: newest)
        let words = "The cluster uses feature level \(newest)"
        try await until {
            world.clock.advance(.milliseconds(20))
            try await beat(world, newest)
            await world.controller.tick()
            return level(world) == newest && world.capture.last(words) != nil
        }
        let release = try #require(FeatureLevel.release(of: newest))
        let line = world.capture.last(words)
        #expect(line?.text.hasSuffix("before \(release) can no longer take part") == true)
    }

    @Test func `a new cluster does not wait for heartbeats`() async throws {
        let newest = FeatureLevel.newest
        let world = await world(controller: newest)
        let (controller, store) = (world.controller, world.log.store)
        // A tick may come between the commit of the registration and its answer.
        world.log.connect { event in
            if store.metadata.broker(1) != nil {
                #expect(await controller.leaderState?.tracker.featureLevel(of: 1) == newest)
            }
            await controller.handle(event)
        }
        _ = try await world.controller.register(
            RegisterBrokerRequest(
                clientHost: "b1",
                clientPort: 9092,
                peerAddress: "b1:9192",
                directoryID: world.brokers[1].directory,
                session: session(1),
                featureLevel: newest
            ),
            of: 1
        )
        try await until {
            world.clock.advance(.milliseconds(20))
            await world.controller.tick()
            return level(world) == newest
                || world.capture.texts.contains { $0.contains("cannot use feature level") }
        }
        #expect(level(world) == newest)
    }

    /// With controllers of an older release the level stays, and the broker need not wait long.
    @Test(arguments: [1, FeatureLevel.newest])
    func `the first broker is registered after the look at the level`(known: Int) async throws {
        let world = await world(controller: known, wait: .seconds(60))
        let (controller, store) = (world.controller, world.log.store)
        let request = RegisterBrokerRequest(
            clientHost: "b1",
            clientPort: 9092,
            peerAddress: "b1:9192",
            directoryID: world.brokers[1].directory,
            session: session(1),
            featureLevel: FeatureLevel.newest
        )
        let start = world.clock.now
        let seen: Int = try await world.whileTicking {
            _ = try await controller.register(request, of: 1)
            return store.metadata.featureLevel
        }
        #expect(seen == known)
        #expect(world.clock.now - start < .seconds(60))
    }

    @Test func `one daemon of an older release holds the level back, and is named`() async throws {
        let newest = FeatureLevel.newest
        let release = try #require(FeatureLevel.release(of: newest))
        let world = try await world(controller: newest, broker: nil)
        let waits =
            "The cluster cannot use feature level \(newest) yet: "
            + "broker 1 runs a release before \(release)"
        try await until {
            world.clock.advance(.milliseconds(20))
            try await beat(world, nil)
            await world.controller.tick()
            return world.capture.texts.contains(waits)
        }
        #expect(level(world) == 1)
        let answer = try await world.controller.updateFeatures(
            ControllerUpdateFeaturesRequest(level: 2)
        )
        #expect(answer.refusal == "broker 1 runs a release before 0.2.0")
        #expect(level(world) == 1)
    }

    @Test func `an operator's request raises it, tells what hinders, and never goes back`()
        async throws
    {
        let world = try await world(controller: 2, broker: 2)
        try await world.settle("the founders are recorded", isHeard: false) {
            !world.log.store.metadata.controllerReplicas.isEmpty
        }
        let controller = world.controller
        func ask(_ level: Int, validateOnly: Bool = false) async throws -> String? {
            let isDone = Flag()
            let task = Task {
                defer { isDone.set() }
                return try await controller.updateFeatures(
                    ControllerUpdateFeaturesRequest(level: level, validateOnly: validateOnly)
                ).refusal
            }
            try await until("is answered") {
                if isDone.isSet { return true }
                try await beat(world, 2)
                world.clock.advance(.milliseconds(1))
                await controller.tick()
                return false
            }
            return try await task.value
        }
        try await beat(world, 2)
        #expect(try await ask(99)?.hasPrefix("feature level 99 is not known") == true)
        #expect(try await ask(2) == nil)
        #expect(level(world) == 2)
        #expect(try await ask(1)?.hasSuffix("never goes back") == true)
    }

    @Test func `a broker that knows less than the cluster uses is refused with the release`()
        async throws
    {
        let world = await World(brokers: 1)
        _ = try await world.log.propose(.setFeatureLevel(2))
        do throws(Refusal) {
            _ = try await world.controller.register(
                RegisterBrokerRequest(
                    clientHost: "b1",
                    clientPort: 9092,
                    peerAddress: "b1:9192",
                    directoryID: world.brokers[1].directory,
                    session: session(1)
                ),
                of: 1
            )
            Issue.record("an old broker was registered")
        } catch {
            #expect(error.error == "release too old")
            #expect(error.endsDaemon, "the level never goes back")
            #expect(error.message.hasSuffix("Martlet 0.2.0 or later is needed"))
        }
    }

    @Test func `old and silent daemons are told apart`() {
        let known = KnownFeatures(daemons: [
            KnownFeatures.Daemon(name: "broker 1", level: 2),
            KnownFeatures.Daemon(name: "broker 2", level: 1),
            KnownFeatures.Daemon(name: "controller 2", level: nil),
            KnownFeatures.Daemon(name: "controller 3", level: nil),
        ])
        #expect(known.obstacle(to: 1) == "controller 2, controller 3 do not answer")
        #expect(
            known.obstacle(to: 2)
                == """
                broker 2 runs a release before 0.2.0; controller 2, controller 3 do not answer
                """
        )
        #expect(KnownFeatures(daemons: []).obstacle(to: 2) == nil)
    }
}
