import InterBrokerProtocol
import KafkaProtocol
import Metadata
import Model
import NIOCore
import Security
import Testing

@testable import BrokerServer

/// DescribeUserScramCredentials and AlterUserScramCredentials, as Kafka's tools use them.
@Suite struct UserTests {
    private typealias Deletion = AlterUserScramCredentialsRequest.ScramCredentialDeletion
    private typealias Upsertion = AlterUserScramCredentialsRequest.ScramCredentialUpsertion

    private static func deletion(_ name: String, _ mechanism: Int8) -> Deletion {
        var deletion = Deletion()
        (deletion.name, deletion.mechanism) = (name, mechanism)
        return deletion
    }

    private static func upsertion(
        _ name: String,
        _ mechanism: Int8,
        iterations: Int32 = 4_096,
        bytes: Int? = nil
    ) -> Upsertion {
        var upsertion = Upsertion()
        (upsertion.name, upsertion.mechanism) = (name, mechanism)
        upsertion.iterations = iterations
        upsertion.salt = ByteBuffer(bytes: [1, 2, 3])
        let count = bytes ?? (mechanism == 1 ? 32 : 64)
        upsertion.saltedPassword = ByteBuffer(repeating: 9, count: count)
        return upsertion
    }

    /// Changes users as the controller leader does, without its checks.
    private static func play(_ broker: TestBroker) async throws {
        try await broker.reference.run { broker in
            let controller = broker.controllers as? TestController
            controller?.commit(.setFeatureLevel(FeatureLevel.newest))
            controller?.quorum = { [weak controller] request in
                guard let request = request as? AlterUsersRequest else { return nil }
                return AlterUsersResponse(
                    users: request.users.map { user in
                        let change = UserChange(
                            name: user.name,
                            set: user.set,
                            removed: user.removed
                        )
                        let effects = controller?.commit(.changeUser(change)) ?? []
                        let code: KafkaError = effects.isEmpty ? .resourceNotFound : .none
                        return NamedResult(name: user.name, errorCode: code.rawValue)
                    }
                )
            }
        }
    }

    private static func alter(
        _ client: TestClient,
        _ deletions: [Deletion] = [],
        _ upsertions: [Upsertion] = [],
        condition: Int8 = 0
    ) async throws -> [String: Int16] {
        var request = AlterUserScramCredentialsRequest()
        (request.deletions, request.upsertions) = (deletions, upsertions)
        request.userCondition = condition
        let answer = try await client.call(
            .alterUserScramCredentials,
            0,
            request,
            AlterUserScramCredentialsResponse.self
        )
        return Dictionary(uniqueKeysWithValues: answer.results.map { ($0.user, $0.errorCode) })
    }

    private static func describe(
        _ client: TestClient,
        _ names: [String]?
    ) async throws -> [DescribeUserScramCredentialsResponse.DescribeUserScramCredentialsResult] {
        var request = DescribeUserScramCredentialsRequest()
        request.users = names?.map { name in
            var user = DescribeUserScramCredentialsRequest.UserName()
            user.name = name
            return user
        }
        return try await client.call(
            .describeUserScramCredentials,
            0,
            request,
            DescribeUserScramCredentialsResponse.self
        ).results
    }

    @Test func `a user that meets a handover of the controllers is made`() async throws {
        let broker = try await TestBroker.start()
        try await Self.play(broker)
        try await broker.reference.run { $0.played.handsOver = true }
        let results = try await Self.alter(
            broker.client(),
            [Self.deletion("gone", 1)],
            [Self.upsertion("a", 1)]
        )
        // Nobody can say whether the first attempt has deleted the user that is not there.
        #expect(results == ["a": 0, "gone": KafkaError.notController.rawValue])
        try await broker.stop()
    }

    @Test func `users are made, described and deleted, each with its own result`() async throws {
        let broker = try await TestBroker.start()
        let client = try await broker.client()
        let early = try await Self.alter(client, [], [Self.upsertion("a", 1)])
        #expect(early == ["a": KafkaError.unsupportedVersion.rawValue], "older daemons know none")
        try await Self.play(broker)
        let results = try await Self.alter(
            client,
            [Self.deletion("gone", 1), Self.deletion("odd", 3)],
            [
                Self.upsertion("a", 1), Self.upsertion("a", 2, iterations: 8_192),
                Self.upsertion("twice", 1), Self.upsertion("twice", 1),
                Self.upsertion("few", 1, iterations: 4_095),
                Self.upsertion("many", 2, iterations: 16_385), Self.upsertion("short", 1, bytes: 0),
            ]
        )
        #expect(
            results == [
                "a": 0, "gone": 91, "odd": 33, "twice": 92, "few": 93, "many": 93, "short": 93,
            ]
        )
        let all = try await Self.describe(client, nil)
        #expect(all.map(\.user) == ["a"])
        #expect(all[0].credentialInfos.map(\.mechanism) == [1, 2])
        #expect(all[0].credentialInfos.map(\.iterations) == [4_096, 8_192])
        #expect(try await Self.describe(client, []).count == 1)
        let named = try await Self.describe(client, ["a", "b", "c", "c"])
        #expect(named.map(\.user) == ["a", "b", "c"])
        #expect(named.map(\.errorCode) == [0, 91, 92])
        let deletions = [Self.deletion("a", 1), Self.deletion("a", 2)]
        #expect(try await Self.alter(client, deletions) == ["a": 0])
        #expect(try await Self.describe(client, nil).isEmpty)
        try await broker.stop()
    }

    @Test func `the condition reaches the controllers, and an unknown one is refused`() async throws
    {
        let broker = try await TestBroker.start()
        try await Self.play(broker)
        try await broker.reference.run { broker in
            let controller = broker.controllers as? TestController
            controller?.quorum = { request in
                guard let request = request as? AlterUsersRequest else { return nil }
                // The code shows what has arrived.
                return AlterUsersResponse(
                    users: request.users.map { user in
                        let code: Int16 = user.exists == nil ? 0 : user.exists == true ? 91 : 92
                        return NamedResult(name: user.name, errorCode: code)
                    }
                )
            }
        }
        let client = try await broker.client()
        let codes: [(condition: Int8, code: Int16)] = [(0, 0), (1, 92), (2, 91), (3, 42)]
        for (condition, code) in codes {
            let results = try await Self.alter(
                client,
                [Self.deletion("a", 1)],
                [Self.upsertion("b", 1)],
                condition: condition
            )
            #expect(results == ["a": code, "b": code])
        }
        try await broker.stop()
    }
}
