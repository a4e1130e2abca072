import InterBroker
import Logging

/// Counts client connections against the limits, in total and for each address, and keeps some of
/// the process's file descriptors out of the clients' reach.
///
/// - Thread: any, as `SharedLimits` locks it.
struct ConnectionLimits {
    /// Why a connection is refused.
    enum Refusal: Hashable, CustomStringConvertible {
        /// The broker has its whole number of connections.
        case total(limit: Int)
        /// The address has its whole number of connections.
        case perAddress(limit: Int)
        /// Few places are left, and the address has so many connections that have not logged in.
        case strangers(count: Int)
        /// What is left of the process's file descriptors is not for clients.
        case descriptors(limit: Int, kept: Int)
        /// The address makes more connections than its quota allows.
        case tooOften(perSecond: Int)

        /// Whether clients of other addresses are refused as well.
        var hitsEverybody: Bool {
            switch self {
            case .total, .descriptors: true
            case .perAddress, .strangers, .tooOften: false
            }
        }

        var description: String {
            switch self {
            case .total(let limit): "\(limit) clients are connected, which is the limit"
            case .perAddress(let limit):
                "\(limit) connections from its address are open, which is the limit"
            case .strangers(let count):
                """
                three quarters of the places for clients are taken, and at least \(count) \
                connections from its address have not logged in yet
                """
            case .descriptors(let limit, let kept):
                """
                the process may have \(limit) files open (LimitNOFILE= of the unit), of which \
                \(kept) are kept for the log and for peers
                """
            case .tooOften(let perSecond):
                "its address makes more connections than its quota allows: \(perSecond) in a second"
            }
        }
    }

    let totalMax: Int
    let perAddressMax: Int
    /// How many files the process may have open.
    let descriptorLimit: Int
    /// How many connections fit into the clients' share of these.
    private let fittingMax: Int
    private(set) var total = 0
    private var byAddress: [String: Int] = [:]
    /// Those of them that still have to show who they are, by a login or a certificate.
    private var strangersByAddress: [String: Int] = [:]
    /// An address with so many of these gets no more from the last quarter of the places.
    ///
    /// Without this, a few addresses with silent connections could keep all new clients out.
    static let strangersMax = 8
    private var lines = LineBudget<Refusal>()

    init(totalMax: Int, perAddressMax: Int, descriptorLimit: Int = .max, socketsMax: Int = .max) {
        // The rest is for sockets that are accepted only to be refused.
        fittingMax = socketsMax - socketsMax / 8
        self.totalMax = totalMax
        self.perAddressMax = perAddressMax
        self.descriptorLimit = descriptorLimit
    }

    /// The descriptors that no client gets: without one for its next file the log would fail, and
    /// without one for its session with the controllers the broker would count as offline.
    ///
    /// This is a second guard, for the case that others use more than their shares.
    var descriptorsKept: Int { min(descriptorLimit / 2, 4096) }

    /// Counts a connection, or says why it is refused.
    ///
    /// - Parameters:
    ///   - descriptor: the connection's own. The kernel gives the lowest that is free, so its
    ///     number says how many are in use at least.
    ///   - isStranger: whether it has to show who it is; then `forgetStranger` is called, too.
    mutating func admit(
        _ address: String,
        descriptor: Int = 0,
        isStranger: Bool = false
    ) -> Refusal? {
        guard total < totalMax else { return .total(limit: totalMax) }
        let count = byAddress[address, default: 0]
        guard count < perAddressMax else { return .perAddress(limit: perAddressMax) }
        guard total < fittingMax else {
            return .descriptors(limit: descriptorLimit, kept: descriptorLimit - fittingMax)
        }
        guard descriptor < descriptorLimit - descriptorsKept else {
            return .descriptors(limit: descriptorLimit, kept: descriptorsKept)
        }
        if isStranger {
            let places = min(totalMax, fittingMax)
            let strangers = strangersByAddress[address, default: 0]
            guard total < places - places / 4 || strangers < Self.strangersMax else {
                return .strangers(count: Self.strangersMax)
            }
            strangersByAddress[address] = strangers + 1
        }
        total += 1
        byAddress[address] = count + 1
        return nil
    }

    /// Logs a refusal, unless there are too many lines of its kind: refused clients come back.
    mutating func log(_ refusal: Refusal, of peer: String, _ logger: Logger) {
        guard let unlogged = lines.take(refusal) else { return }
        BrokerLogLines.connectionRefused(peer, refusal, unlogged, logger)
    }

    /// Counts one stranger less: it has shown who it is, or has left.
    mutating func forgetStranger(from address: String) {
        let count = strangersByAddress[address, default: 0]
        strangersByAddress[address] = count > 1 ? count - 1 : nil
    }

    /// Gives back what `admit` counted.
    mutating func leave(_ address: String) {
        guard let count = byAddress[address] else {
            preconditionFailure("\(address) leaves without having been admitted")
        }
        total -= 1
        byAddress[address] = count > 1 ? count - 1 : nil
    }
}
