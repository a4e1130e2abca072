import Synchronization

/// The address whose connections hold much of the clients' memory, if there is one, and how much.
///
/// Which one it is, is found out at each tick. What it holds is counted at once: with an old number
/// others could take too much.
///
/// - Thread: the event loop of a `ClientMemory`; each has its own, and all count together.
struct CrowdingAddress {
    private let counts: SharedLimits
    /// Nil while no address holds so much.
    private(set) var address: String?
    /// What the addresses held on this event loop at the last tick, in bytes.
    private var counted: [String: Int] = [:]
    /// What `address` holds on this event loop, in bytes.
    private var here = 0
    /// What the other event loops think that it holds here.
    private var told = 0

    init(_ counts: SharedLimits) { self.counts = counts }

    /// What it holds on all event loops, in bytes.
    var held: Int { counts.crowdingBytes.load(ordering: .relaxed) + here - told }

    /// Counts what one of its connections has taken or given back.
    mutating func change(by bytes: Int) {
        here += bytes
        if abs(here - told) > ClientMemory.untoldMax { tellOthers() }
    }

    /// Takes what each address holds on this event loop, and looks for one that holds more than
    /// `bytesMax` on all of them.
    mutating func look(at holdings: [String: Int], bytesMax: Int) {
        let before = counted
        let most = counts.bytesByAddress.withLock { all in
            for (address, bytes) in before {
                let left = all[address, default: 0] - bytes
                all[address] = left > 0 ? left : nil
            }
            all.merge(holdings) { $0 + $1 }
            return all.max { $0.value < $1.value }
        }
        counted = holdings
        address = most.flatMap { $0.value > bytesMax ? $0.key : nil }
        here = address.flatMap { holdings[$0] } ?? 0
        tellOthers()
    }

    private mutating func tellOthers() {
        counts.crowdingBytes.wrappingAdd(here - told, ordering: .relaxed)
        told = here
    }
}
