public import NIOCore

extension SocketAddress {
    /// The IP address under which a caller is counted; nil if it has none.
    ///
    /// It is the same at all listeners, although one at `[::]` sees 10.0.0.1 as `::ffff:10.0.0.1`.
    public var callerAddress: String? {
        guard let text = ipAddress else { return nil }
        let prefix = "::ffff:"
        guard text.hasPrefix(prefix), text.utf8.contains(UInt8(ascii: ".")) else { return text }
        return String(text.dropFirst(prefix.count))
    }
}

/// A limited number of places for connections that have not shown who they are.
///
/// A new connection always gets a place. If there is none left, the address that holds the most
/// gives up its oldest one. So a stranger who connects thousands of times in a second pushes out
/// only its own connections, and not a handshake of somebody else.
public struct ConnectionPlaces: Sendable {
    private let countMax: Int
    /// The oldest one first.
    private var places: [(address: String, channel: any Channel)] = []
    private var countByAddress: [String: Int] = [:]

    /// Makes so many free places.
    public init(countMax: Int) {
        precondition(countMax > 0, "\(countMax) places")
        self.countMax = countMax
    }

    /// How many places are taken.
    public var count: Int { places.count }

    /// Gives a connection a place.
    ///
    /// - Parameter address: from where it calls, without its port.
    /// - Returns: the connection that has lost its place for it, which the caller has to close.
    public mutating func add(_ channel: any Channel, from address: String) -> (any Channel)? {
        places.append((address, channel))
        countByAddress[address, default: 0] += 1
        guard places.count > countMax, let most = countByAddress.values.max(),
            let place = places.firstIndex(where: { countByAddress[$0.address] == most })
        else { return nil }
        return remove(at: place)
    }

    /// Frees the place of a connection; false if it has none.
    @discardableResult
    public mutating func remove(_ channel: any Channel) -> Bool {
        guard let place = places.firstIndex(where: { $0.channel === channel }) else { return false }
        _ = remove(at: place)
        return true
    }

    /// Lets a connection count as the newest one.
    public mutating func renew(_ channel: any Channel) {
        guard let place = places.firstIndex(where: { $0.channel === channel }) else { return }
        places.append(places.remove(at: place))
    }

    private mutating func remove(at place: Int) -> any Channel {
        let (address, channel) = places.remove(at: place)
        let left = countByAddress[address, default: 1] - 1
        countByAddress[address] = left > 0 ? left : nil
        return channel
    }
}
