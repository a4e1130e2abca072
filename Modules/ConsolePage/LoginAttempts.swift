import Security

/// Keeps visitors from guessing passwords: the broker sees all of them at its own address.
struct LoginAttempts {
    /// The most logins from one address that fail or are under way within ``period``.
    static let countMax = 5
    static let period = Duration.seconds(60)
    /// The most addresses that are remembered; further ones have to wait.
    static let addressesMax = 1_024

    private var attempts: [IPAddressBits: (count: Int, since: ContinuousClock.Instant)] = [:]

    /// Counts an attempt; false if it has to wait.
    mutating func begin(from address: IPAddressBits, at now: ContinuousClock.Instant) -> Bool {
        attempts = attempts.filter { now < $0.value.since + Self.period }
        let key = Self.key(address)
        guard attempts[key] != nil || attempts.count < Self.addressesMax else { return false }
        guard attempts[key]?.count ?? 0 < Self.countMax else { return false }
        attempts[key, default: (0, now)].count += 1
        return true
    }

    /// Takes one attempt back, which was no wrong guess; the others still count.
    mutating func forgive(_ address: IPAddressBits) {
        let key = Self.key(address)
        attempts[key]?.count -= 1
        if let left = attempts[key], left.count <= 0 { attempts[key] = nil }
    }

    /// One machine can have all IPv6 addresses of a /64.
    static func key(_ address: IPAddressBits) -> IPAddressBits {
        address.isIPv4 ? address : IPAddressBits(high: address.high, low: 0)
    }
}
