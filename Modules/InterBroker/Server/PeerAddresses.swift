import NIOCore
import Security

/// Tells the addresses of daemons from those of strangers, and limits how often strangers connect.
///
/// An address is a daemon's once a certificate was shown from there, or once the cluster names it.
/// That gives it no rights: it only never waits behind strangers.
struct PeerAddresses {
    /// So many connections at once, and then one after each pause.
    struct Rate {
        var burst: Int
        var pause: TimeAmount

        /// When all is paid for after one more connection; nil if that is one too many.
        func paid(after paid: NIODeadline?, at now: NIODeadline) -> NIODeadline? {
            let next = max(paid ?? now, now) + pause
            return next - now <= pause * Int64(burst) ? next : nil
        }
    }

    /// How many addresses of daemons are kept; the one that was not heard for longest goes first.
    static let daemonsMax = 8_192
    /// Above this number, strangers who have not connected lately are forgotten.
    private static let strangersKept = 1_024

    private let eachStranger: Rate
    private let allStrangers: Rate
    private var daemons: [IPAddressBits: NIODeadline] = [:]
    /// Only connections that are let in add to it, so that `allStrangers` limits its size.
    private var paidByStranger: [IPAddressBits: NIODeadline] = [:]
    private var paidByAll: NIODeadline?

    init(eachStranger: Rate, allStrangers: Rate) {
        self.eachStranger = eachStranger
        self.allStrangers = allStrangers
    }

    /// How many addresses are kept.
    var count: Int { daemons.count + paidByStranger.count }

    func isOfDaemon(_ address: IPAddressBits) -> Bool { daemons[address] != nil }

    /// Notes that a daemon is at an address.
    mutating func addDaemon(at address: IPAddressBits, now: NIODeadline) {
        daemons[address] = now
        guard daemons.count > Self.daemonsMax, let oldest = daemons.min(by: { $0.value < $1.value })
        else { return }
        daemons[oldest.key] = nil
    }

    /// Counts a connection, and says whether it may stay.
    mutating func admits(_ address: IPAddressBits, now: NIODeadline) -> Bool {
        if isOfDaemon(address) { return true }
        // What one stranger is refused does not count against the others.
        guard let own = eachStranger.paid(after: paidByStranger[address], at: now),
            let all = allStrangers.paid(after: paidByAll, at: now)
        else { return false }
        if paidByStranger.count >= Self.strangersKept {
            paidByStranger = paidByStranger.filter { $0.value > now }
        }
        (paidByStranger[address], paidByAll) = (own, all)
        return true
    }
}

/// Counts the connections that are accepted, and that no event loop has taken yet.
struct ArrivingConnections {
    private var count = 0
    private var countByAddress: [IPAddressBits?: Int] = [:]

    /// Counts a connection; false if there is no room, or its address has more than is left.
    mutating func add(from address: IPAddressBits?, limit: Int) -> Bool {
        let own = countByAddress[address, default: 0]
        guard count < limit, own <= limit - count else { return false }
        count += 1
        countByAddress[address] = own + 1
        return true
    }

    /// Counts a connection no longer.
    mutating func remove(from address: IPAddressBits?) {
        let left = countByAddress[address, default: 1] - 1
        count -= 1
        countByAddress[address] = left > 0 ? left : nil
    }
}
