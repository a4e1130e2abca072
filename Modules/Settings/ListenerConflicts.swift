import Model

extension DaemonSettings {
    /// A sentence about two listeners that cannot both have their port; nil if there are none.
    ///
    /// Names are not resolved, so a start may still find two that are the same address.
    public var listenerConflict: String? {
        let clients = (self as? BrokerSettings)?.allClientListeners ?? []
        var listeners = clients.map { (key: $0.key, address: $0.address) }
        listeners += [("listeners.peer", peerListener), ("listeners.http", httpListener)]
        for (position, one) in listeners.enumerated() {
            for other in listeners[..<position]
            where one.address.covers(other.address) || other.address.covers(one.address) {
                return "\(other.key) (\(other.address)) and \(one.key) (\(one.address)) "
                    + "have the same port: give one of them another"
            }
        }
        return nil
    }
}

extension Address {
    /// Whether a listener on this address also takes the other one; `::` includes IPv4.
    fileprivate func covers(_ other: Address) -> Bool {
        guard port == other.port, port != 0 else { return false }
        let isIPv4 = other.host.allSatisfy { $0.isNumber || $0 == "." }
        return host == other.host || isIPv6Wildcard || (isIPv4Wildcard && isIPv4)
    }
}
