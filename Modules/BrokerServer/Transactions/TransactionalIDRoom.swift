/// How much room transactional ids take, in all and for each user.
struct TransactionalIDRoom {
    /// What some ids take.
    struct Use: Equatable {
        var count = 0
        var bytes = 0
        /// What the lists of partitions of their transactions have beyond `shortListBytes` each.
        var listBytes = 0

        static func + (one: Use, other: Use) -> Use { one.adding(1, other) }

        fileprivate func adding(_ times: Int, _ other: Use) -> Use {
            Use(
                count: count + times * other.count,
                bytes: bytes + times * other.bytes,
                listBytes: listBytes + times * other.listBytes
            )
        }
    }

    /// A list of partitions up to this length is always allowed: the number of ids limits them.
    static let shortListBytes = 1_024

    private var all = Use()
    private var byUser: [String: Use] = [:]

    /// Counts what an id takes, or with -1 counts it no longer.
    mutating func add(_ times: Int, _ use: Use, of user: String?) {
        guard use != Use() else { return }
        all = all.adding(times, use)
        guard let user else { return }
        let sum = byUser[user, default: Use()].adding(times, use)
        byUser[user] = sum == Use() ? nil : sum
    }

    /// Counts what is stored of an id in the place of what was.
    mutating func replace(_ old: TransactionMetadata?, by new: TransactionMetadata?, of id: String)
    {
        let (before, after) = (Use(id, old), Use(id, new))
        guard before != after || old?.creator != new?.creator else { return }
        add(-1, before, of: old?.creator)
        add(1, after, of: new?.creator)
    }

    /// Whether there is room for a new id or a longer list, beside what is being written.
    ///
    /// A user gets it only while having less than what is still free. So one user can take half of
    /// the room, the next one half of the rest, and so on.
    func hasRoom(
        for growth: Use,
        of user: String?,
        besides coming: TransactionalIDRoom,
        _ settings: TransactionCoordinatorSettings
    ) -> Bool {
        guard growth != Use() else { return true }
        var used = all + coming.all
        if let user {
            used = used + byUser[user, default: Use()] + coming.byUser[user, default: Use()]
        }
        guard growth.count == 0 else {
            return used.count < settings.idsMax && used.bytes < settings.idBytesMax
        }
        return used.listBytes + growth.listBytes <= settings.listBytesMax
    }
}

extension TransactionalIDRoom.Use {
    /// What an id takes; nothing if it is not stored.
    fileprivate init(_ id: String, _ metadata: TransactionMetadata?) {
        self.init()
        guard let metadata else { return }
        (count, bytes) = (1, id.utf8.count)
        listBytes = max(0, metadata.listBytes - TransactionalIDRoom.shortListBytes)
    }

    /// What an id takes more after a change.
    init(of id: String, from old: TransactionMetadata?, to new: TransactionMetadata?) {
        let more = Self(id, new).adding(-1, Self(id, old))
        self.init(
            count: max(0, more.count),
            bytes: max(0, more.bytes),
            listBytes: max(0, more.listBytes)
        )
    }
}
