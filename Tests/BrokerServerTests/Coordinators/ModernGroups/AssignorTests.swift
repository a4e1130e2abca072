import Model
import Testing

@testable import BrokerServer

@Suite struct AssignorTests {
    private func input(partitions: [Int32], members: [[Int]]) -> AssignmentInput {
        var catalog = FakeCatalog()
        for (place, count) in partitions.enumerated() {
            catalog.set("t\(place)", partitions: count)
        }
        return AssignmentInput(
            members: members.map { AssignmentInput.Member(topics: $0) },
            topics: catalog.all
        )
    }

    private func keep(_ targets: [Set<GroupPartition>], in input: inout AssignmentInput) {
        for (place, target) in targets.enumerated() { input.members[place].previous = target }
    }

    @Test func `uniform moves only what a new member gets, or an old one leaves`() {
        var input = input(
            partitions: [600, 300, 100],
            members: Array(repeating: [0, 1, 2], count: 99)
        )
        let before = input.assign(by: .uniform)
        #expect(Set(before.map(\.count)) == [10, 11])
        keep(before, in: &input)
        input.members.append(AssignmentInput.Member(topics: [0, 1, 2]))
        let after = input.assign(by: .uniform)
        #expect(after.allSatisfy { $0.count == 10 })
        #expect(zip(after, before).allSatisfy { $0.isSubset(of: $1) })
        keep(after, in: &input)
        input.members.removeFirst()
        #expect(
            zip(input.assign(by: .uniform), after.dropFirst()).allSatisfy { $0.isSuperset(of: $1) }
        )
    }

    @Test func `with any subscriptions each partition has one reader, and no move would be fairer`()
    {
        for seed in 0..<100 as Range<UInt64> {
            var random = Drawn(seed: seed)
            let counts = (0..<4).map { _ in Int32.random(in: 1...12, using: &random) }
            var input = input(partitions: counts, members: Array(repeating: [], count: 6))
            for _ in 0..<3 {
                for place in input.members.indices where Bool.random(using: &random) {
                    input.members[place].topics = (0..<4).filter { _ in Bool.random(using: &random)
                    }
                }
                check(input.assign(by: .range), input)
                let targets = input.assign(by: .uniform)
                check(targets, input)
                for (other, member) in input.members.enumerated() {
                    let ids = member.topics.map { input.topics[$0].id }
                    let richer = targets.filter { $0.count > targets[other].count + 1 }
                    #expect(!richer.joined().contains { ids.contains($0.topic) }, "seed \(seed)")
                }
                keep(targets, in: &input)
                #expect(input.assign(by: .uniform) == targets, "seed \(seed)")
            }
        }
    }

    private func check(_ targets: [Set<GroupPartition>], _ input: AssignmentInput) {
        let read = Set(input.members.flatMap(\.topics))
        let count = read.reduce(0) { $0 + Int(input.topics[$1].partitionCount) }
        #expect(targets.joined().count == count && Set(targets.joined()).count == count)
        for (target, member) in zip(targets, input.members) {
            let ids = member.topics.map { input.topics[$0].id }
            #expect(target.allSatisfy { ids.contains($0.topic) })
        }
    }

    @Test func `range gives a member the same numbers of all topics`() {
        let targets = input(partitions: [5, 5], members: [[0, 1], [0, 1]]).assign(by: .range)
        #expect(
            targets.map { $0.byTopic.map(\.partitions) } == [
                [[0, 1, 2], [0, 1, 2]], [[3, 4], [3, 4]],
            ]
        )
    }

    @Test func `in a share group no partition is unread and no member idle`() {
        for partitions in 1...7 as ClosedRange<Int32> {
            for members in 1...9 {
                let all = Array(repeating: [0], count: members)
                let targets = input(partitions: [partitions], members: all).share()
                #expect(!targets.contains([]) && Set(targets.joined()).count == partitions)
                #expect(targets.joined().count < members + Int(partitions))
            }
        }
    }
}
