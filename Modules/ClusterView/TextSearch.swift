/// Finds a text in bytes, whatever the case of the letters A to Z.
///
/// - Source: Knuth, Morris and Pratt; so no text and no bytes make it slow.
public struct TextSearch: Sendable {
    private let wanted: [UInt8]
    /// For each beginning of `wanted`, the length of the longest shorter one that it ends with.
    private var fallback: [Int]

    /// Prepares the search; nil for an empty text.
    public init?(_ text: String) {
        wanted = text.utf8.map(Self.lower)
        guard !wanted.isEmpty else { return nil }
        fallback = Array(repeating: 0, count: wanted.count)
        for place in 1..<wanted.count { fallback[place] = step(fallback[place - 1], wanted[place]) }
    }

    private static func lower(_ byte: UInt8) -> UInt8 { byte &- 65 < 26 ? byte | 0x20 : byte }

    private func step(_ matched: Int, _ byte: UInt8) -> Int {
        var matched = matched
        while matched > 0, wanted[matched] != byte { matched = fallback[matched - 1] }
        return wanted[matched] == byte ? matched + 1 : 0
    }

    /// Whether the bytes hold the text.
    public func isIn(_ bytes: [UInt8]?) -> Bool {
        var matched = 0
        for byte in bytes ?? [] {
            matched = step(matched, Self.lower(byte))
            if matched == wanted.count { return true }
        }
        return false
    }
}

/// Chooses names by a part of them, in any case of their letters.
///
/// Clients choose names of up to 32 KiB. Swift's `contains` can take half a minute for one.
struct NameFilter: Sendable {
    /// In longer names only A to Z may have another case: to change that of all letters is slow.
    private static let foldedBytesMax = 1_024

    private let asGiven: TextSearch?
    private let folded: TextSearch?

    init(_ part: String) { (asGiven, folded) = (TextSearch(part), TextSearch(part.lowercased())) }

    /// Whether a name has the part; all have an empty one.
    func takes(_ name: String) -> Bool {
        guard let asGiven, let folded else { return true }
        guard name.utf8.count <= Self.foldedBytesMax else { return asGiven.isIn(Array(name.utf8)) }
        return folded.isIn(Array(name.lowercased().utf8))
    }
}
