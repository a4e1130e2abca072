import InterBrokerProtocol
import Metadata
import Model
import Testing

@testable import Controller

/// What the controller leader makes of changes of users.
@Suite struct UserTests {
    private func credential(_ mechanism: SaslMechanism, iterations: Int = 4_096) -> ScramCredential
    {
        let count = mechanism == .scramSHA256 ? 32 : 64
        return ScramCredential(
            mechanism: mechanism,
            iterations: iterations,
            salt: SecretBytes([1]),
            storedKey: SecretBytes([UInt8](repeating: 7, count: count)),
            serverKey: SecretBytes([UInt8](repeating: 7, count: count))
        )
    }

    private func alter(_ world: World, _ users: UserAlteration...) async throws -> [Int16] {
        let controller = world.controller
        let request = AlterUsersRequest(users: users)
        return try await world.whileTicking {
            try await controller.alterUsers(request)
        }.users.map(\.errorCode)
    }

    @Test func `a user changes as a whole or not at all, and only where all can read it`()
        async throws
    {
        let world = await World()
        try await world.registerAll()
        let both = [credential(.scramSHA256), credential(.scramSHA512)]
        let alice = UserAlteration(name: "alice", set: both)
        #expect(try await alter(world, alice) == [35])
        _ = try await world.log.propose(.setFeatureLevel(FeatureLevel.newest))
        let results = try await alter(
            world,
            alice,
            UserAlteration(name: "", set: both),
            UserAlteration(name: "bob", set: [credential(.scramSHA256, iterations: 1)]),
            UserAlteration(name: "bob", set: both, removed: [.scramSHA256])
        )
        #expect(results == [0, 93, 93, 91])
        let metadata = world.log.store.metadata
        #expect(metadata.users.map(\.name) == ["alice"])
        #expect(metadata.loginSecret?.bytes.count == 32)
        let removal = UserAlteration(name: "alice", removed: [.scramSHA256, .scramSHA512])
        #expect(try await alter(world, removal, removal) == [0, 91])
        #expect(world.log.store.metadata.users.isEmpty)
        #expect(world.log.store.metadata.loginSecret == metadata.loginSecret)
    }

    @Test func `no new name begins with a combining mark, but an old one can go`() async throws {
        let world = await World()
        try await world.registerAll()
        _ = try await world.log.propose(.setFeatureLevel(FeatureLevel.newest))
        let (name, keys) = ("\u{301}a", [credential(.scramSHA256)])
        #expect(try await alter(world, UserAlteration(name: name, set: keys)) == [93])
        var old = UserChange(name: name, set: keys, removed: [])
        old.loginSecret = SecretBytes([UInt8](repeating: 7, count: 32))
        _ = try await world.log.propose(.changeUser(old))
        #expect(try await alter(world, UserAlteration(name: name, removed: [.scramSHA256])) == [0])
    }

    @Test func `a name that Unicode takes for equal does not change another user`() async throws {
        let world = await World()
        try await world.registerAll()
        _ = try await world.log.propose(.setFeatureLevel(FeatureLevel.newest))
        let first = [credential(.scramSHA256)]
        let results = try await alter(
            world,
            UserAlteration(name: "Karl", set: first),
            UserAlteration(name: "\u{212A}arl", set: [credential(.scramSHA256, iterations: 8_192)]),
            UserAlteration(name: "\u{212A}arl", removed: [.scramSHA256])
        )
        #expect(results == [0, 93, 93])
        #expect(world.log.store.metadata.user("Karl")?.credentials == first)
    }

    private func started() async throws -> World {
        let world = await World()
        try await world.registerAll()
        _ = try await world.log.propose(.setFeatureLevel(FeatureLevel.newest))
        return world
    }

    /// Gives alice a password; the number of iterations tells passwords apart.
    private func password(_ iterations: Int, exists: Bool?) -> UserAlteration {
        let keys = [credential(.scramSHA256, iterations: iterations)]
        return UserAlteration(name: "alice", set: keys, exists: exists)
    }

    /// The error codes of two changes; the second comes while the first is being committed.
    private func overlap(
        _ world: World,
        _ first: UserAlteration,
        _ second: UserAlteration,
        meanwhile: () async -> Void = {}
    ) async throws -> [Int16] {
        let controller = world.controller
        func begin(_ user: UserAlteration) -> Task<[Int16], any Error> {
            let request = AlterUsersRequest(users: [user])
            return Task { try await controller.alterUsers(request).users.map(\.errorCode) }
        }
        world.log.hold { if case .changeUser = $0 { true } else { false } }
        let earlier = begin(first)
        try await until("the first is proposed") { world.log.isHolding }
        let later = begin(second)
        try await until("the second waits") {
            await controller.turns[.changingUser("alice")]?.isEmpty == false
        }
        await meanwhile()
        world.log.release()
        return try await world.whileTicking {
            let codes = try await earlier.value
            return codes + (try await later.value)
        }
    }

    @Test func `a user is changed only if the condition holds`() async throws {
        let world = try await started()
        #expect(try await alter(world, password(5_000, exists: true)) == [91])
        #expect(world.log.store.metadata.users.isEmpty)
        #expect(try await alter(world, password(5_001, exists: false)) == [0])
        #expect(try await alter(world, password(5_002, exists: false)) == [92])
        #expect(world.log.store.metadata.user("alice")?.credentials.first?.iterations == 5_001)
        #expect(try await alter(world, password(5_003, exists: true)) == [0])
        #expect(try await alter(world, password(5_004, exists: nil)) == [0])
    }

    @Test func `of two who make a user at the same time the second is refused`() async throws {
        let world = try await started()
        let (first, second) = (password(5_000, exists: false), password(5_001, exists: false))
        #expect(try await overlap(world, first, second) == [0, 92])
        #expect(world.log.store.metadata.user("alice")?.credentials == first.set)
        #expect(await world.controller.turns.isEmpty)
    }

    @Test func `a new password does not bring back a user who is being deleted`() async throws {
        let world = try await started()
        #expect(try await alter(world, password(5_000, exists: false)) == [0])
        let removal = UserAlteration(name: "alice", removed: [.scramSHA256])
        #expect(try await overlap(world, removal, password(5_001, exists: true)) == [0, 91])
        #expect(world.log.store.metadata.users.isEmpty)
    }

    @Test func `a request that is sent again is not refused for the user that it made`()
        async throws
    {
        let world = try await started()
        let user = password(5_000, exists: false)
        #expect(try await overlap(world, user, user) == [0, 0])
        #expect(try await alter(world, user) == [0])
    }

    @Test func `a former leader does not say that a user is missing`() async throws {
        let world = try await started()
        let (first, second) = (password(5_000, exists: false), password(5_001, exists: true))
        let codes = try await overlap(world, first, second) {
            world.log.setLeading(false)
            await world.depose()
        }
        #expect(codes == [41, 41])
    }
}
