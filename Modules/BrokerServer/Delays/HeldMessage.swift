import Model

/// What memory holds of a message that consumers do not see yet: 32 bytes.
struct HeldMessage: Equatable, Sendable {
    /// What a message waits for.
    enum Kind: UInt8, CaseIterable, Sendable {
        /// Its time.
        case delayed = 0
        /// A decision: it is a half message.
        case prepared = 1
        /// Its way to the dead letter topic.
        case dead = 2
    }

    /// Its number in the partition: the entry that has added it, and its place there.
    ///
    /// It does not depend on other entries, so that the loss of one does not confuse the others.
    let id: UInt64
    /// When it is due; Unix milliseconds.
    var due: Int64
    /// The entry that holds its bytes.
    var entry: LogIndex
    /// Where they begin in that entry.
    var position: UInt32
    private var kindAndLength: UInt32

    /// The most bytes that the index can tell of.
    static let lengthMax = 1 << 24 - 1

    init(id: UInt64, _ kind: Kind, due: Int64, entry: LogIndex, position: Int, length: Int) {
        self.id = id
        // It comes from a peer, and the time since then must not overflow.
        self.due = max(0, due)
        self.entry = entry
        self.position = UInt32(truncatingIfNeeded: position)
        kindAndLength = UInt32(kind.rawValue) << 24 | UInt32(length & Self.lengthMax)
    }

    var kind: Kind {
        get { Kind(rawValue: UInt8(kindAndLength >> 24)) ?? .dead }
        set { kindAndLength = UInt32(newValue.rawValue) << 24 | UInt32(length) }
    }

    /// How many bytes it has in its entry.
    var length: Int { Int(kindAndLength) & Self.lengthMax }
}

/// Held messages in the order of their ids.
///
/// They lie in small pages: a change moves few of them, and copies few while a saved state shares
/// the others.
struct HeldPages: Sendable {
    private struct Page {
        /// Never empty.
        var messages: [HeldMessage]
        /// The oldest entry that holds one of them.
        var oldest: LogIndex
    }

    private var pages: [Page] = []
    private(set) var count = 0
    private static let pageMax = 256

    /// The oldest entry that holds a message; nil if there is none.
    var oldestEntry: LogIndex? { pages.lazy.map(\.oldest).min() }

    subscript(id: UInt64) -> HeldMessage? { find(id).map { pages[$0.page].messages[$0.place] } }

    /// Adds a message; false if its id is not higher than all others.
    mutating func append(_ message: HeldMessage) -> Bool {
        if let last = pages.last?.messages.last, last.id >= message.id { return false }
        count += 1
        if pages.last?.messages.count ?? Self.pageMax == Self.pageMax {
            pages.append(Page(messages: [message], oldest: message.entry))
        } else {
            let page = pages.count - 1
            pages[page].messages.append(message)
            pages[page].oldest = min(pages[page].oldest, message.entry)
        }
        return true
    }

    /// Replaces the message that has the same id.
    mutating func replace(_ message: HeldMessage) {
        guard let (page, place) = find(message.id) else { return }
        let old = pages[page].messages[place]
        pages[page].messages[place] = message
        if old.entry != message.entry { renewOldest(of: page, without: old.entry) }
    }

    mutating func remove(_ id: UInt64) -> HeldMessage? {
        guard let (page, place) = find(id) else { return nil }
        let message = pages[page].messages.remove(at: place)
        count -= 1
        let left = pages[page].messages.count
        guard left > 0 else {
            pages.remove(at: page)
            return message
        }
        // A message that waits for long must not keep the memory of a whole page.
        if left * 4 < pages[page].messages.capacity {
            pages[page].messages = pages[page].messages.map { $0 }
        }
        renewOldest(of: page, without: message.entry)
        return message
    }

    /// Calls `body` with the messages after an id, in order, until it returns false.
    ///
    /// - Parameter entry: only messages in older entries are wanted; nil for all.
    func visit(after id: UInt64 = 0, before entry: LogIndex? = nil, _ body: (HeldMessage) -> Bool) {
        let end = entry ?? LogIndex(.max)
        for page in pages[firstPage(reaching: id)...] where page.oldest < end {
            for message in page.messages where message.id > id && message.entry < end {
                guard body(message) else { return }
            }
        }
    }

    private mutating func renewOldest(of page: Int, without entry: LogIndex) {
        guard pages[page].oldest == entry else { return }
        var oldest = LogIndex(.max)
        for message in pages[page].messages {
            // Most often the next message stands in the same entry.
            if message.entry == entry { return }
            oldest = min(oldest, message.entry)
        }
        pages[page].oldest = oldest
    }

    private func firstPage(reaching id: UInt64) -> Int {
        pages.firstPosition { $0.messages[$0.messages.count - 1].id >= id }
    }

    private func find(_ id: UInt64) -> (page: Int, place: Int)? {
        let page = firstPage(reaching: id)
        guard page < pages.count else { return nil }
        let messages = pages[page].messages
        let place = messages.firstPosition { $0.id >= id }
        return messages[place].id == id ? (page, place) : nil
    }
}

/// The ids of messages, the one that is due first in front: a binary heap.
struct DueQueue {
    /// Messages that are due at the same time keep the order in which they were written.
    struct Item: Comparable {
        var due: Int64
        var id: UInt64

        static func < (one: Item, other: Item) -> Bool {
            one.due < other.due || (one.due == other.due && one.id < other.id)
        }
    }

    private var items: [Item]

    init(_ items: [Item] = []) {
        self.items = items
        for place in (0..<items.count / 2).reversed() { sink(place) }
    }

    var count: Int { items.count }
    var first: Item? { items.first }

    mutating func insert(_ item: Item) {
        items.append(item)
        var place = items.count - 1
        while place > 0, items[place] < items[(place - 1) / 2] {
            items.swapAt(place, (place - 1) / 2)
            place = (place - 1) / 2
        }
    }

    mutating func removeFirst() {
        items.swapAt(0, items.count - 1)
        items.removeLast()
        sink(0)
        if items.capacity > 1_024, items.count * 4 < items.capacity { items = items.map { $0 } }
    }

    private mutating func sink(_ start: Int) {
        var place = start
        while 2 * place + 1 < items.count {
            var child = 2 * place + 1
            if child + 1 < items.count, items[child + 1] < items[child] { child += 1 }
            guard items[child] < items[place] else { return }
            items.swapAt(place, child)
            place = child
        }
    }
}
