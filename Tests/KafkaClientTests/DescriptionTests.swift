import KafkaProtocol
import Model
import Testing

@testable import KafkaClient

@Suite struct DescriptionTests {
    @Test(arguments: [
        (9_092 as Int32, 9_092), (65_535, 65_535), (65_536, 0), (-1, 0), (Int32.max, 0),
    ])
    func `a broker's port is one that a socket can have`(told: Int32, taken: Int) {
        var broker = MetadataResponse.MetadataResponseBroker()
        broker.nodeId = 1
        broker.host = "127.0.0.1"
        broker.port = told
        var response = MetadataResponse()
        response.brokers = [broker]
        // With any other one, connecting would end the process.
        #expect(ClusterDescription(response).brokers.map(\.address.port) == [taken])
    }

    @Test func `extreme numbers in answers can be added, subtracted and multiplied`() {
        var change = DescribeChangesResponse.DescribedChange()
        for (told, taken) in [(Int64.max, 1 << 50), (.min, -1), (7, 7)] as [(Int64, Int64)] {
            change.time = told
            #expect(ChangeDescription(change).time == taken)
        }
        var transaction = DescribeTransactionsResponse.TransactionState()
        transaction.transactionStartTimeMs = .max
        #expect(TransactionDescription(transaction, 1).start == 1 << 50)
        #expect(LogMark(offset: .min, epoch: nil).offset == -1)
        #expect([1 << 62, 1 << 62, 5].totalLag == .max)
        #expect([-1, 3, 5].totalLag == 8)
    }
}
