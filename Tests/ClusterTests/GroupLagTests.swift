import KafkaClient
import Testing

@testable import GroupVerb

/// What `martlet group describe` says of the lag of a whole group.
@Suite struct GroupLagTests {
    private func text(_ offsets: [(committed: Int64?, end: Int64?)]) -> String {
        GroupReport.lagText(
            of: offsets.enumerated().map {
                GroupReport.Partition(
                    name: PartitionName("orders", Int32($0)),
                    committed: $1.committed,
                    end: $1.end
                )
            }
        )
    }

    @Test func `a sum that lacks partitions says so`() {
        #expect(text([(0, 1_200), (5, 9), (nil, 9)]) == "1,204")
        #expect(text([(9, 9), (5, nil)]) == "0 or more: no answer from 1 partition")
        #expect(text([(5, nil)]) == "-")
        let done = GroupReport.Partition(name: PartitionName("jobs", 0), undone: 0)
        let lost = GroupReport.Partition(name: PartitionName("jobs", 1), isSilent: true)
        #expect(GroupReport.lagText(of: [done, lost]) == "0 or more: no answer from 1 partition")
        #expect(GroupReport.silentCount(of: [done, lost]) == 1)
        #expect(throws: Never.self) { try Describe.export([done]) }
        #expect(throws: (any Error).self) { try Describe.export([done, lost]) }
    }
}
