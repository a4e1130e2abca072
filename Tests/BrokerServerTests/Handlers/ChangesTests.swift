import InterBrokerProtocol
import KafkaProtocol
import LogCapture
import Logging
import Metadata
import Model
import Systemd
import Testing

@testable import BrokerServer

/// Who changed what, as tools ask any broker; and who was refused, as the journal tells.
@Suite struct ChangesTests {
    @Test func `the controllers' changes reach the tool`() async throws {
        let broker = try await TestBroker.start()
        let record = ChangeRecord(
            version: 7,
            kind: .topicDeleted,
            from: CommandOrigin(
                time: 5,
                requester: Requester(Principal("alice"), address: "10.0.0.7")
            ),
            .delete,
            .topic("orders"),
            "Deleted topic orders"
        )
        let answer: @Sendable (Any) -> Any? = { request in
            guard let request = request as? ControllerDescribeChangesRequest else {
                return nil
            }
            return ControllerDescribeChangesResponse(
                changes: [record.json, "{}"],
                last: request.after + 1,
                hasMore: true,
                forgotten: MetadataVersion(UInt64(request.since)),
                dropped: [.init(principal: "User:eve", count: 9, time: 4)]
            )
        }
        try await broker.reference.run { broker in
            (broker.controllers as? TestController)?.quorum = answer
        }
        let client = try await broker.client()
        var request = DescribeChangesRequest()
        (request.afterVersion, request.since) = (6, 3)
        let page = try await client.call(
            .describeChanges,
            0,
            request,
            DescribeChangesResponse.self
        )
        #expect(page.errorCode == 0 && page.lastVersion == 7 && page.hasMore)
        #expect(page.forgottenVersion == 3)
        #expect(page.dropped.map { "\($0.principal) \($0.changeCount)" } == ["User:eve 9"])
        #expect(page.changes.count == 1, "what cannot be read is left out")
        let change = try #require(page.changes.first)
        #expect(change.metadataVersion == 7 && change.time == 5 && change.kind == "topicDeleted")
        #expect(change.principal == "User:alice" && change.address == "10.0.0.7")
        #expect(change.text == record.text && change.resource == "Topic orders")
        request.afterVersion = -1
        let first = try await client.call(
            .describeChanges,
            0,
            request,
            DescribeChangesResponse.self
        )
        #expect(first.lastVersion == 1, "below 0 is the beginning")
        try await broker.stop()
    }

    @Test func `refusals are told with all that a search needs, and no secret`() throws {
        let capture = LogCapture()
        var logger = capture.logger
        logger.logLevel = .error
        let audit = AuditLog(logger)
        audit.loginRefused(
            principal: Principal("eve"),
            mechanism: "SCRAM-SHA-512",
            address: "10.0.0.9",
            reason: "wrong password"
        )
        audit.denied(
            principal: Principal("bob"),
            address: "10.0.0.8",
            operation: .write,
            resource: .topic("orders"),
            rule: nil
        )
        #expect(
            capture.texts == [
                "Refused the login of User:eve at 10.0.0.9 with SCRAM-SHA-512: wrong password",
                "User:bob at 10.0.0.8 may not Write on Topic orders: no rule allows it",
            ],
            "whatever the log level is"
        )
        let login = try #require(capture.lines.first?.metadata)
        #expect(login["message-id"] == "\(MessageID.loginRefused)")
        #expect(login["MARTLET_PRINCIPAL"] == "User:eve" && login["MARTLET_ADDRESS"] == "10.0.0.9")
        let denial = try #require(capture.lines.last?.metadata)
        #expect(denial["message-id"] == "\(MessageID.accessDenied)")
        #expect(denial["MARTLET_OPERATION"] == "Write" && denial["MARTLET_RULE"] == "none")
        #expect(denial["MARTLET_RESOURCE"] == "Topic orders")
    }
}
