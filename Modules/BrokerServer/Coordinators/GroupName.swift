import Model

/// Which names a group may have.
///
/// In Swift, texts with different bytes can be equal, such as "é" as one code point and as two.
/// Kafka compares bytes, and so does the choice of the coordinator. Only one of such texts is in
/// Normalization Form C. The others are refused: access rules, settings and tools take them for
/// the same name. The same holds for transactional ids.
enum GroupName {
    /// What a client is told of a name that is not allowed.
    static let refusal =
        "The name of a group must be ASCII, or in Unicode's Normalization Form C "
        + "with \(nonASCIIBytesMax) bytes at most."

    /// How long a name may be that is not ASCII.
    ///
    /// Swift normalizes it for each hash and comparison, which takes milliseconds for 32 KB.
    /// A table that grows or is listed does that for all of its names at once.
    private static let nonASCIIBytesMax = 255

    /// Whether a name is ASCII, or else short and in Normalization Form C.
    static func isAllowed(_ name: String) -> Bool {
        guard name.utf8.contains(where: { $0 >= 0x80 }) else { return true }
        guard name.utf8.count <= nonASCIIBytesMax else { return false }
        return name.normalBytes.elementsEqual(name.utf8)
    }
}

extension OffsetsPartition {
    /// Whether a name may be used here: it is allowed, or an older release has stored these bytes.
    func admits(_ name: String) -> Bool {
        guard !GroupName.isAllowed(name) else { return true }
        // Only the coordinator knows all that is stored; the client is told to look for it.
        guard unavailable == nil else { return true }
        return store.groups[name] != nil
    }
}

extension TransactionsPartition {
    /// Whether an id may be used here: these very bytes are stored, or it is new and allowed.
    func admits(_ id: String) -> Bool {
        // Only the coordinator knows all that is stored; the client is told to look for it.
        guard unavailable == nil else { return true }
        return store[id] != nil || GroupName.isAllowed(id)
    }
}
