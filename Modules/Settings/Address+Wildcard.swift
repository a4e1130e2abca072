import Glibc
public import Model

extension Address {
    /// Whether it means every interface, however that is spelt.
    public var isWildcard: Bool { isIPv4Wildcard || isIPv6Wildcard }

    /// `0.0.0.0`, for which the resolver also takes `0` or `0x0`, and `::ffff:0.0.0.0`.
    var isIPv4Wildcard: Bool {
        var number = in_addr()
        if inet_aton(host, &number) != 0 { return number.s_addr == 0 }
        return ipv6Bytes == [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 255, 255, 0, 0, 0, 0]
    }

    /// `::`, `::0` and the like.
    var isIPv6Wildcard: Bool { ipv6Bytes == [UInt8](repeating: 0, count: 16) }

    private var ipv6Bytes: [UInt8]? {
        let withoutZone = String(host.prefix { $0 != "%" })
        var bytes = [UInt8](repeating: 0, count: 16)
        guard inet_pton(AF_INET6, withoutZone, &bytes) == 1 else { return nil }
        return bytes
    }
}
