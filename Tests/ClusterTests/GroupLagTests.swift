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

    @Test func `an offset beyond the end does not pass for a group that has read all`() {
        let name = PartitionName("orders", 0)
        let ahead = GroupReport.Partition(name: name, committed: 2_600, end: 413)
        let others = [
            GroupReport.Partition(name: name, committed: 9, end: 9),
            GroupReport.Partition(name: name, committed: 9, end: nil),
            GroupReport.Partition(name: name, committed: nil, end: 9),
            GroupReport.Partition(name: name, committed: 9, end: 8, undone: 0),
        ]
        #expect(GroupReport.beyondEndText(of: others) == nil)
        let warning = GroupReport.beyondEndText(of: others + [ahead])
        #expect(warning?.hasPrefix("The group is beyond the end of 1 partition: ") == true)
    }
}
