/// Memory that the replicas of one thread borrow for their messages and new entries.
///
/// A replica holds a list only while something is in it. So thousands of replicas share a few
/// lists, which stay in the processor's caches, and a steady group asks for no heap memory.
/// - Thread: that of the replicas.
public final class SpareMemory {
    var messages = SpareLists<Message>(capacityMax: 16)
    var entries = SpareLists<Entry>(capacityMax: 64)

    /// No memory yet.
    public init() {}

    /// Takes back the list in which a `storageAppend` has carried its responses.
    ///
    /// To be called when they are delivered. If it is not, the next write asks for a new list.
    public func takeBack(responses: inout [Message]) { messages.takeBack(&responses) }
}

/// Empty arrays that have memory; the one that came back last is lent first.
struct SpareLists<Element> {
    /// So many are kept at most.
    private static var countMax: Int { 1024 }
    /// Larger ones are not kept: a burst must not hold its memory for ever.
    private let capacityMax: Int
    private var lists: [[Element]] = []

    init(capacityMax: Int) { self.capacityMax = capacityMax }

    /// Gives memory to a list that has none, if there is any.
    mutating func lend(to list: inout [Element]) {
        if list.capacity == 0, let spare = lists.popLast() { list = spare }
    }

    /// Empties a list and takes its memory.
    mutating func takeBack(_ list: inout [Element]) {
        if list.capacity > 0, list.capacity <= capacityMax, lists.count < Self.countMax {
            list.removeAll(keepingCapacity: true)
            lists.append(list)
        }
        list = []
    }
}
