import InterBrokerProtocol
import LogCapture
import Logging
import Model
import Systemd
import Testing

@testable import BrokerServer

@Suite struct BrokerLogLinesTests {
    private let start = StartPartitionRaftGroupRequest(
        raftGroupID: 1001,
        topicID: TopicID(UniqueID(high: 1, low: 2)),
        topicName: "test-topic",
        partitionID: 0,
        nodeMembers: ["4294967297": "broker1:9192"],
        join: false,
        directoryID: DirectoryID(UniqueID(high: 3, low: 4))
    )
    private let stop = StopPartitionRaftGroupRequest(
        raftGroupID: 1001,
        topicID: TopicID(UniqueID(high: 1, low: 2)),
        topicName: "test-topic",
        partitionID: 0
    )

    @Test func `the lines of start and stop are word for word those of the interface`() {
        let log = LogCapture()
        BrokerLogLines.received(start, log.logger)
        BrokerLogLines.started(start, log.logger)
        BrokerLogLines.received(stop, log.logger)
        BrokerLogLines.stopped(stop, log.logger)
        #expect(
            log.texts == [
                """
                Received StartPartitionRaftGroup request: GroupID=1001, Topic=test-topic, \
                Partition=0, Join=false
                """,
                "Successfully started Raft group 1001 for partition test-topic-0 (join=false)",
                """
                Received StopPartitionRaftGroup request: GroupID=1001, Topic=test-topic, \
                Partition=0
                """,
                "Successfully stopped Raft group 1001 for partition test-topic-0",
            ]
        )
    }

    @Test func `a transactional id can neither add lines nor push out the rest of its line`() {
        let log = LogCapture()
        let metadata = TransactionMetadata(
            producer: ProducerIdentity(id: 7, epoch: 0),
            timeoutMilliseconds: 1,
            updated: 0
        )
        let id = "a\nb" + String(repeating: "x", count: 30_000)
        BrokerLogLines.transactionTimedOut(id, metadata, log.logger)
        let text = log.texts.joined()
        #expect(text.hasPrefix(#"Aborted the transaction of "a\nbx"#))
        #expect(text.utf8.count < 400)
    }

    @Test func `they carry the fields that operators search by`() {
        let log = LogCapture()
        BrokerLogLines.received(start, log.logger)
        BrokerLogLines.stopped(stop, log.logger)
        BrokerLogLines.started(start, log.logger)
        #expect(
            log.lines.map { $0.metadata["message-id"] } == [
                nil, "\(MessageID.raftGroupStopped)", "\(MessageID.raftGroupStarted)",
            ]
        )
        for line in log.lines {
            #expect(line.level == .info)
            #expect(line.metadata["MARTLET_GROUP"] == "1001")
            #expect(line.metadata["MARTLET_TOPIC"] == "test-topic")
            #expect(line.metadata["MARTLET_PARTITION"] == "0")
        }
    }
}
