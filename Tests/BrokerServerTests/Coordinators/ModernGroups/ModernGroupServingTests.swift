import KafkaProtocol
import Metadata
import Model
import NIOCore
import Testing

@testable import BrokerServer

/// Consumer groups and share groups of a whole broker, through its sockets.
@Suite struct ModernGroupServingTests {
    private func start(
        shards: Int = 1,
        level: Int = FeatureLevel.newest,
        rules: [AccessRule]? = nil
    ) async throws -> (TestBroker, TestClient) {
        let broker = try await TestBroker.start(shards: shards) {
            if rules != nil { $0.superUsers = [] }
            // Also small groups are assigned on the other thread.
            $0.consumerGroups.assignmentSizeMax = 0
            $0.consumerGroups.assignmentInterval = .zero
        }
        for name in ["orders", "other"] { try await broker.createTopic(name, partitions: 2) }
        try await broker.reference.run { broker in
            let controller = broker.controllers as? TestController
            controller?.commit(.setFeatureLevel(level))
            guard let rules else { return }
            controller?.commit(.changeAccessRules(AccessRuleChange(added: rules, removed: [])))
        }
        let client = try await broker.client()
        var find = FindCoordinatorRequest()
        find.key = "g"
        _ = try await client.call(.findCoordinator, 1, find, FindCoordinatorResponse.self)
        await broker.waitForLeaders(of: TopicName.consumerOffsets.text)
        return (broker, client)
    }

    private static var joining: ConsumerGroupHeartbeatRequest {
        var request = ConsumerGroupHeartbeatRequest()
        (request.groupId, request.memberId, request.rebalanceTimeoutMs) = ("g", "a", 30_000)
        (request.subscribedTopicNames, request.topicPartitions) = (["orders"], [])
        return request
    }

    private func send(_ request: ConsumerGroupHeartbeatRequest, _ client: TestClient) async throws
        -> ConsumerGroupHeartbeatResponse
    {
        try await client.call(
            .consumerGroupHeartbeat,
            1,
            request,
            ConsumerGroupHeartbeatResponse.self
        )
    }

    /// Sends heartbeats until the member has partitions.
    private func join(_ request: ConsumerGroupHeartbeatRequest, _ client: TestClient) async throws
        -> ConsumerGroupHeartbeatResponse
    {
        var request = request
        while true {
            let answer = try await send(request, client)
            try #require(answer.errorCode == 0, "\(answer)")
            if answer.assignment?.topicPartitions.isEmpty == false { return answer }
            request.memberEpoch = answer.memberEpoch
        }
    }

    private func describe(_ client: TestClient) async throws
        -> ConsumerGroupDescribeResponse.DescribedGroup?
    {
        var request = ConsumerGroupDescribeRequest()
        request.groupIds = ["g"]
        return try await client.call(
            .consumerGroupDescribe,
            1,
            request,
            ConsumerGroupDescribeResponse.self
        )
        .groups.first
    }

    private func list(_ types: [String], _ client: TestClient) async throws -> [String] {
        var request = ListGroupsRequest()
        request.typesFilter = types
        return try await client.call(.listGroups, 5, request, ListGroupsResponse.self).groups.map {
            "\($0.groupId) \($0.groupType) \($0.groupState)"
        }
    }

    @Test func `a heartbeat from an older connection counts only if it is repeated`() async throws {
        let (broker, old) = try await start()
        let new = try await broker.client()
        _ = try await join(Self.joining, new)
        let late = try await send(Self.joining, old)
        #expect(late.errorCode == KafkaError.coordinatorLoadInProgress.rawValue)
        #expect(try await send(Self.joining, old).errorCode == 0)
        await old.close()
        await new.close()
        try await broker.stop()
    }

    @Test func `a classic static member is not fenced by its own late join`() async throws {
        let (broker, old) = try await start()
        let new = try await broker.client()
        var request = JoinGroupRequest()
        (request.groupId, request.protocolType) = ("g", "consumer")
        request.groupInstanceId = "i"
        (request.sessionTimeoutMs, request.rebalanceTimeoutMs) = (30_000, 30_000)
        request.protocols = [JoinGroupRequest.JoinGroupRequestProtocol()]
        request.protocols[0].name = "range"
        var codes: [Int16] = []
        for client in [new, old, old] {
            let answer = try await client.call(.joinGroup, 5, request, JoinGroupResponse.self)
            codes.append(answer.errorCode)
        }
        #expect(codes == [0, KafkaError.coordinatorLoadInProgress.rawValue, 0])
        await old.close()
        await new.close()
        try await broker.stop()
    }

    @Test(.timeLimit(.minutes(2)), arguments: [1, 3])
    func `a consumer joins, with the times of its group, and is described and listed`(shards: Int)
        async throws
    {
        let (broker, client) = try await start(shards: shards)
        try await broker.reference.run { broker in
            let set = TopicConfigs([ConfigEntry("consumer.heartbeat.interval.ms", "700")])
            let change = GroupConfigChange(group: "g", configs: ConfigDelta(set: set))
            (broker.controllers as? TestController)?.commit(.changeGroupConfigs(change))
        }
        let joined = try await join(Self.joining, client)
        #expect(joined.assignment?.topicPartitions.map(\.partitions) == [[0, 1]])
        #expect(joined.heartbeatIntervalMs == 700)
        let group = try #require(try await describe(client))
        #expect(group.groupState == "Stable" && group.assignorName == "uniform")
        #expect(
            group.members.map { $0.assignment.topicPartitions.map(\.topicName) } == [["orders"]]
        )
        #expect(try await list(["Consumer"], client) == ["g consumer Stable"])
        #expect(try await list(["classic", "share"], client) == [])
        var classic = DescribeGroupsRequest()
        classic.groups = ["g"]
        let other = try await client.call(.describeGroups, 6, classic, DescribeGroupsResponse.self)
        #expect(other.groups.map(\.errorCode) == [KafkaError.groupIDNotFound.rawValue])
        try await broker.stop()
    }

    @Test(.timeLimit(.minutes(2)))
    func `members that may inherit partitions ask often, unless they are many or told otherwise`()
        async throws
    {
        let (broker, client) = try await start()
        func joining(_ id: String) -> ConsumerGroupHeartbeatRequest {
            var request = Self.joining
            (request.memberId, request.subscribedTopicNames) = (id, ["none"])
            return request
        }
        var beat = joining("a")
        func wait(forInterval wanted: Int32) async throws {
            while true {
                let answer = try await send(beat, client)
                try #require(answer.errorCode == 0)
                beat.memberEpoch = answer.memberEpoch
                if answer.heartbeatIntervalMs == wanted { return }
                try await Task.sleep(for: .milliseconds(2))
            }
        }
        try await wait(forInterval: 5_000)
        _ = try await send(joining("b"), client)
        try await wait(forInterval: 200)
        for number in 0..<199 { _ = try await send(joining("\(number)"), client) }
        try await wait(forInterval: 400)
        try await broker.reference.run { broker in
            let set = TopicConfigs([ConfigEntry("consumer.heartbeat.interval.ms", "5000")])
            let change = GroupConfigChange(group: "g", configs: ConfigDelta(set: set))
            (broker.controllers as? TestController)?.commit(.changeGroupConfigs(change))
        }
        try await wait(forInterval: 5_000)
        try await broker.stop()
    }

    @Test func `the id of a new member is ASCII`() async throws {
        let (broker, client) = try await start()
        var request = Self.joining
        request.memberId = "e\u{301}"
        #expect(try await send(request, client).errorCode == KafkaError.invalidRequest.rawValue)
        try await broker.stop()
        let driver = ModernGroupDriver()
        try driver.answer(ModernGroupDriver.joining("a"))
        let joined = driver.join(driver.joinRequest(request.memberId))
        #expect(joined?.error == KafkaError.unknownMemberID)
    }

    @Test func `nobody joins a share group with an id that could not fetch`() async throws {
        let (broker, client) = try await start()
        var beat = ShareGroupHeartbeatRequest()
        (beat.groupId, beat.subscribedTopicNames) = ("g", ["orders"])
        for (count, error) in [(256, KafkaError.invalidRequest), (255, .none)] {
            beat.memberId = String(repeating: "m", count: count)
            typealias Response = ShareGroupHeartbeatResponse
            let answer = try await client.call(.shareGroupHeartbeat, 1, beat, Response.self)
            #expect(answer.errorCode == error.rawValue)
        }
        try await broker.stop()
    }

    @Test func `of names that Unicode takes for equal only one is a group`() async throws {
        let (broker, client) = try await start()
        let names: [(String, KafkaError)] = [
            ("caf\u{E9}", .none), ("cafe\u{301}", .invalidGroupID),
            ("\u{212A}", .invalidGroupID), ("K", .none), ("😀", .none),
        ]
        for (name, error) in names {
            var request = Self.joining
            request.groupId = name
            #expect(try await send(request, client).errorCode == error.rawValue)
            var resource = IncrementalAlterConfigsRequest.AlterConfigsResource()
            (resource.resourceType, resource.resourceName) = (32, name)
            var alter = IncrementalAlterConfigsRequest()
            alter.resources = [resource]
            typealias Altered = IncrementalAlterConfigsResponse
            let altered = try await client.call(.incrementalAlterConfigs, 1, alter, Altered.self)
            let isRefused = altered.responses.first?.errorCode == KafkaError.invalidGroupID.rawValue
            #expect(isRefused == (error != .none))
            var describe = DescribeConfigsRequest()
            describe.resources = [.init()]
            (describe.resources[0].resourceType, describe.resources[0].resourceName) = (32, name)
            typealias Described = DescribeConfigsResponse
            let described = try await client.call(.describeConfigs, 4, describe, Described.self)
            #expect(described.results.first?.errorCode == error.rawValue)
        }
        #expect(try await list([], client).count == 3)
        try await broker.stop()
    }

    @Test func `only ASCII names may be long, unless they are stored already`() {
        let (driver, longest) = (ModernGroupDriver(), String(repeating: "猫", count: 85))
        let (long, plain) = (longest + "a", String(repeating: "a", count: 32_000))
        #expect(driver.table.admits(longest) && driver.table.admits(plain))
        #expect(!driver.table.admits(long))
        driver.table.heartbeat(long, .consumer, ModernGroupDriver.joining("a")) { _ in }
        #expect(driver.table.admits(long))
    }

    @Test func `a name that an older release has stored stays in use`() {
        let (driver, old) = (ModernGroupDriver(), "e\u{301}\u{301}")
        #expect(!driver.table.admits(old))
        driver.table.heartbeat(old, .consumer, ModernGroupDriver.joining("a")) { _ in }
        #expect(driver.table.admits(old) && !driver.table.admits("e\u{341}\u{301}"))
    }

    @Test func `what is wrong with a heartbeat is said by name`() async throws {
        let (broker, client) = try await start()
        let slowToHash = String(repeating: "e\u{301}", count: 100)
        let changes: [(KafkaError, (inout ConsumerGroupHeartbeatRequest) -> Void)] = [
            (.invalidRequest, { $0.memberId = "" }), (.invalidRequest, { $0.memberEpoch = -2 }),
            (.invalidRequest, { $0.memberId = String(repeating: "m", count: 40_000) }),
            (.invalidRequest, { $0.subscribedTopicNames = nil }),
            (.invalidRequest, { $0.rebalanceTimeoutMs = -1 }),
            (.invalidGroupID, { $0.groupId = "" }),
            (.unsupportedAssignor, { $0.serverAssignor = "mine" }),
            (.invalidRegularExpression, { $0.subscribedTopicRegex = "a(" }),
            (.invalidRegularExpression, { $0.subscribedTopicRegex = slowToHash }),
            (.unknownMemberID, { $0.memberEpoch = 5 }),
        ]
        for (error, change) in changes {
            var request = Self.joining
            change(&request)
            #expect(try await send(request, client).errorCode == error.rawValue)
        }
        #expect(try await list([], client) == [])
        try await broker.stop()
    }

    @Test(.timeLimit(.minutes(2)))
    func `the flaw of a long pattern is told at a later heartbeat`() async throws {
        let (broker, client) = try await start()
        let long = String(repeating: "nothing|", count: 200) + "orders"
        var request = Self.joining
        (request.subscribedTopicNames, request.subscribedTopicRegex) = ([], long + "(")
        var answer = try await send(request, client)
        #expect(answer.errorCode == 0)
        // Clients name their pattern only once.
        request.subscribedTopicRegex = nil
        while answer.errorCode == 0 {
            request.memberEpoch = answer.memberEpoch
            answer = try await send(request, client)
        }
        #expect(answer.errorCode == KafkaError.invalidRegularExpression.rawValue)
        #expect(answer.errorMessage?.contains("missing closing parenthesis") == true)
        #expect(try await describe(client)?.members.isEmpty == true)
        (request.memberEpoch, request.subscribedTopicRegex) = (0, long)
        #expect(try await join(request, client).assignment?.topicPartitions.count == 1)
        try await broker.stop()
    }

    @Test func `nothing is written that an older broker could not read`() async throws {
        let (broker, client) = try await start(level: FeatureLevel.consumerProtocol - 1)
        let answer = try await send(Self.joining, client)
        #expect(answer.errorCode == KafkaError.unsupportedVersion.rawValue)
        #expect(answer.errorMessage?.contains("feature level 9") == true)
        try await broker.stop()
    }

    @Test(.timeLimit(.minutes(2)))
    func `a pattern matches only topics that the client may describe`() async throws {
        let (broker, client) = try await start(rules: [
            AccessRule(.allow, "User:ANONYMOUS", .read, .group("g")),
            AccessRule(.allow, "User:ANONYMOUS", .read, .topic("orders")),
        ])
        var request = Self.joining
        request.subscribedTopicNames = ["other"]
        #expect(
            try await send(request, client).errorCode
                == KafkaError.topicAuthorizationFailed.rawValue
        )
        (request.subscribedTopicNames, request.subscribedTopicRegex) = ([], ".*")
        _ = try await join(request, client)
        let target = try await describe(client)?.members.first?.targetAssignment
        #expect(target?.topicPartitions.map(\.topicName) == ["orders"])
        try await broker.reference.run { broker in
            let denial = AccessRule(.deny, "User:*", .describe, .topic("orders"))
            let change = AccessRuleChange(added: [denial], removed: [])
            (broker.controllers as? TestController)?.commit(.changeAccessRules(change))
        }
        #expect(
            try await describe(client)?.errorCode == KafkaError.topicAuthorizationFailed.rawValue
        )
        try await broker.stop()
    }

    @Test(.timeLimit(.minutes(2)))
    func `a share group is deleted only when it is empty and its partitions have let go`()
        async throws
    {
        let (broker, client) = try await start()
        var beat = ShareGroupHeartbeatRequest()
        (beat.groupId, beat.memberId, beat.subscribedTopicNames) = ("g", "a", ["orders"])
        func send() async throws -> ShareGroupHeartbeatResponse {
            let answer = try await client.call(
                .shareGroupHeartbeat,
                1,
                beat,
                ShareGroupHeartbeatResponse.self
            )
            try #require(answer.errorCode == 0)
            return answer
        }
        func delete(whenPartitionsSay error: KafkaError?) async throws -> Int16? {
            try await broker.reference.run { broker in
                broker.shard.coordinator.removeShareState = { _, topics, done in
                    done(topics.count == 1 ? error : .unknownTopicID)
                }
            }
            var request = DeleteGroupsRequest()
            request.groupsNames = ["g"]
            return try await client.call(.deleteGroups, 2, request, DeleteGroupsResponse.self)
                .results.first?.errorCode
        }
        while try await send().assignment?.topicPartitions.isEmpty != false {}
        var request = ShareGroupDescribeRequest()
        request.groupIds = ["g", "absent"]
        let groups = try await client.call(
            .shareGroupDescribe,
            1,
            request,
            ShareGroupDescribeResponse.self
        ).groups
        #expect(groups.map(\.errorCode) == [0, KafkaError.groupIDNotFound.rawValue])
        #expect(
            groups.first?.members.first?.assignment.topicPartitions.first?.partitions == [0, 1]
        )
        #expect(try await delete(whenPartitionsSay: nil) == KafkaError.nonEmptyGroup.rawValue)
        beat.memberEpoch = -1
        _ = try await send()
        #expect(
            try await delete(whenPartitionsSay: .requestTimedOut)
                == KafkaError.requestTimedOut.rawValue
        )
        #expect(try await list(["share"], client) == ["g share Empty"])
        #expect(try await delete(whenPartitionsSay: nil) == 0)
        #expect(try await list([], client) == [])
        try await broker.stop()
    }

    @Test(.timeLimit(.minutes(2)))
    func `a share group is also deleted in a topic that was created again`() async throws {
        let (broker, client) = try await start()
        var beat = ShareGroupHeartbeatRequest()
        (beat.groupId, beat.memberId, beat.subscribedTopicNames) = ("g", "a", ["orders"])
        func send() async throws -> ShareGroupHeartbeatResponse {
            typealias Response = ShareGroupHeartbeatResponse
            let answer = try await client.call(.shareGroupHeartbeat, 1, beat, Response.self)
            try #require(answer.errorCode == 0)
            return answer
        }
        while try await send().assignment?.topicPartitions.isEmpty != false {}
        beat.memberEpoch = -1
        _ = try await send()
        try await broker.reference.run { broker in
            guard let old = broker.metadata.topic(named: "orders") else { return }
            (broker.controllers as? TestController)?.commit(.deleteTopic(old.topicID))
        }
        try await broker.createTopic("orders", partitions: 2)
        try await broker.reference.run { broker in
            let new = broker.metadata.topic(named: "orders")?.topicID
            broker.shard.coordinator.removeShareState = { _, topics, done in
                done(topics.count == 1 && topics.first == new ? nil : .unknownTopicID)
            }
        }
        var request = DeleteGroupsRequest()
        request.groupsNames = ["g"]
        let deleted = try await client.call(.deleteGroups, 2, request, DeleteGroupsResponse.self)
        #expect(deleted.results.first?.errorCode == 0)
        try await broker.stop()
    }
}
