import DequeModule
import NIOCore

/// What clients wait for, in a queue in which their addresses take turns.
struct AddressQueue<Element> {
    private var waiting: [String: Deque<Element>] = [:]
    /// The addresses for which something waits; the first one is next.
    private var turns: Deque<String> = []
    /// How many elements wait.
    private(set) var count = 0

    /// How many elements wait for one address.
    func count(for address: String) -> Int { waiting[address]?.count ?? 0 }

    mutating func append(_ element: Element, for address: String) {
        if waiting[address] == nil { turns.append(address) }
        waiting[address, default: []].append(element)
        count += 1
    }

    /// The oldest element of the address whose turn it is.
    mutating func popFirst() -> Element? { popFirst { _ in true }?.element }

    /// The same among some addresses; the others keep their places.
    mutating func popFirst(where mayGo: (String) -> Bool) -> (address: String, element: Element)? {
        guard let place = turns.firstIndex(where: mayGo) else { return nil }
        let address = turns.remove(at: place)
        guard let element = waiting[address]?.popFirst() else {
            preconditionFailure("\(address) has a turn and nothing to do")
        }
        if waiting[address]?.isEmpty == true {
            waiting[address] = nil
        } else {
            turns.append(address)
        }
        count -= 1
        return (address, element)
    }
}

/// Work that is cheap to ask for and costs much: only some of it is under way at a time.
///
/// The rest waits, and the addresses of clients take turns. So who asks for much waits for it, and
/// hardly anybody else does.
///
/// - Thread: one event loop.
final class WorkTurns {
    /// Does the work, and calls `done` once, at once or later.
    typealias Work = (_ done: @escaping () -> Void) -> Void

    private struct Waiting {
        let end: NIODeadline
        let work: Work
        let refused: () -> Void
    }

    /// What has waited longer is not begun: by then clients have given up, or asked again.
    static let waitMax = TimeAmount.seconds(30)

    private let eventLoop: any EventLoop
    private let underWayMax: Int
    private let underWayPerAddressMax: Int
    private let waitingPerAddressMax: Int
    private var waiting = AddressQueue<Waiting>()
    private var underWay = 0
    private var underWayByAddress: [String: Int] = [:]
    private var isBeginning = false

    /// - Parameter underWayPerAddressMax: less than `underWayMax` where work may last long, so that
    ///   one address leaves places for others.
    init(
        eventLoop: any EventLoop,
        underWayMax: Int,
        underWayPerAddressMax: Int = .max,
        waitingPerAddressMax: Int = 20_000
    ) {
        self.underWayPerAddressMax = underWayPerAddressMax
        self.eventLoop = eventLoop
        self.underWayMax = underWayMax
        self.waitingPerAddressMax = waitingPerAddressMax
    }

    /// How much work waits for its turn.
    var waitingCount: Int { waiting.count }

    /// Does some work when its turn comes, perhaps before this returns.
    ///
    /// - Parameters:
    ///   - time: how long it may wait.
    ///   - refused: called instead if too much waits for the address, or its turn comes too late.
    func run(
        for address: String,
        within time: TimeAmount = WorkTurns.waitMax,
        _ work: @escaping Work,
        refused: @escaping () -> Void
    ) {
        guard waiting.count(for: address) < waitingPerAddressMax else { return refused() }
        let end = eventLoop.now + time
        waiting.append(Waiting(end: end, work: work, refused: refused), for: address)
        beginNext()
    }

    private func beginNext() {
        // Work that is done at once must not make the stack grow.
        guard !isBeginning else { return }
        isBeginning = true
        defer { isBeginning = false }
        while underWay < underWayMax, let (address, next) = popNext() {
            guard eventLoop.now < next.end else {
                next.refused()
                continue
            }
            underWay += 1
            underWayByAddress[address, default: 0] += 1
            next.work { self.endWork(for: address) }
        }
    }

    private func popNext() -> (address: String, element: Waiting)? {
        waiting.popFirst { underWayByAddress[$0, default: 0] < underWayPerAddressMax }
    }

    private func endWork(for address: String) {
        underWay -= 1
        underWayByAddress[address, default: 1] -= 1
        if underWayByAddress[address] == 0 { underWayByAddress[address] = nil }
        beginNext()
    }
}
