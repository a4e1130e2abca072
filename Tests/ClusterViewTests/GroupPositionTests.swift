import Testing

@testable import ClusterView
@testable import KafkaClient

@Suite struct GroupPositionTests {
    @Test(arguments: [(255, true), (256, false)])
    func `a long name of a group is not repeated for each partition`(bytes: Int, isShown: Bool) {
        let (group, name) = (String(repeating: "g", count: bytes), PartitionName("t", 0))
        var state = GroupState(
            listed: ListedGroup(name: group, state: "Empty", protocolType: "", coordinator: 1)
        )
        state.positions = [name: 10]
        #expect((state.position(in: name)?.offset == 10) == isShown)
        #expect(state.reading("t")?.summary.name == group)
    }
}
