/// How much room transactional ids take, in all and for each user.
struct TransactionalIDRoom {
    private struct Use: Equatable {
        var count = 0
        var bytes = 0

        static func + (one: Use, other: Use) -> Use {
            Use(count: one.count + other.count, bytes: one.bytes + other.bytes)
        }
    }

    private var all = Use()
    private var byUser: [String: Use] = [:]

    /// Counts an id, or with -1 counts it no longer.
    mutating func add(_ count: Int, _ id: String, of user: String?) {
        let use = Use(count: count, bytes: count * id.utf8.count)
        all = all + use
        guard let user else { return }
        let sum = byUser[user, default: Use()] + use
        byUser[user] = sum == Use() ? nil : sum
    }

    /// Whether there is room for another id, beside these and those that are being written.
    ///
    /// A user gets one only while having less than what is still free. So one user can take half of
    /// the room, the next one half of the rest, and so on.
    func hasRoom(
        for user: String?,
        besides coming: TransactionalIDRoom,
        _ settings: TransactionCoordinatorSettings
    ) -> Bool {
        var used = all + coming.all
        if let user {
            used = used + byUser[user, default: Use()] + coming.byUser[user, default: Use()]
        }
        return used.count < settings.idsMax && used.bytes < settings.idBytesMax
    }
}
