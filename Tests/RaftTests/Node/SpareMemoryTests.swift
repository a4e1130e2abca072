import Testing

@testable import Raft

/// The lists that replicas borrow.
@Suite struct SpareMemoryTests {
    @Test func `a list that came back is lent again, empty`() {
        var spare = SpareLists<Int>(capacityMax: 64)
        var list = [1, 2, 3]
        let capacity = list.capacity
        spare.takeBack(&list)
        #expect(list.capacity == 0)
        spare.lend(to: &list)
        #expect(list.isEmpty && list.capacity == capacity)
    }

    @Test func `whoever has kept a copy loses nothing`() {
        var spare = SpareLists<Int>(capacityMax: 64)
        var list = [1, 2, 3]
        let copy = list
        spare.takeBack(&list)
        spare.lend(to: &list)
        list.append(9)
        #expect(copy == [1, 2, 3] && list == [9])
    }

    @Test func `a list in use gets nothing, and a large one is not kept`() {
        var spare = SpareLists<Int>(capacityMax: 64)
        var (small, large, used) = ([1], Array(0..<1000), [7])
        spare.takeBack(&small)
        spare.takeBack(&large)
        spare.lend(to: &used)
        #expect(used == [7])
        spare.lend(to: &large)
        spare.lend(to: &small)
        #expect((1...64).contains(large.capacity) && small.capacity == 0)
    }
}
