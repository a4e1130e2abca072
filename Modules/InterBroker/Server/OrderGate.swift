public import InterBrokerProtocol
public import Model

/// Stores the newest controller epoch that a daemon has accepted.
public protocol ControllerEpochStore: Sendable {
    /// Returns when the epoch is on stable storage; throws if it is not.
    func save(_ epoch: ControllerEpoch) async throws
}

/// Accepts orders only from the present controller leader.
///
/// The leader proves itself by a key. A broker gives the key only to controllers that it calls
/// itself. Among senders with the key, the newest epoch wins.
///
/// - Invariant: an epoch counts only if its sender has shown the key, and only when it or a newer
///   one is on stable storage, so that a restart does not forget it.
public actor OrderGate {
    /// The key that orders must carry; only controllers that this broker has called know it.
    public nonisolated let key: OrderKey
    /// The newest epoch that was stored and accepted.
    public private(set) var newest: ControllerEpoch
    private let store: any ControllerEpochStore
    private var saving: Task<Bool, Never>?
    /// Whether the leader's release is too old to send the key.
    private var obeysWithoutKey = false
    /// Whether no order was accepted since the start, so that `newest` comes from the disk.
    private var isUntouched = true
    /// Whether an order has shown the key; until then the leader may use that of the last start.
    private var wasKeyShown = false

    /// Makes a gate; `newest` is the epoch from the disk, or 0.
    public init(key: OrderKey, newest: ControllerEpoch, store: any ControllerEpochStore) {
        self.key = key
        self.newest = newest
        self.store = store
    }

    /// Accepts an order with the right key and no older epoch; a newer epoch is stored first.
    public func admit(
        _ epoch: ControllerEpoch,
        showing shown: OrderKey?
    ) async throws(PeerRefusal) {
        if shown != nil, shown != key, !wasKeyShown {
            let text = "this broker has a new key since its start"
            throw PeerRefusal(.orderKey, text, isExpected: true)
        }
        guard shown == key || shown == nil && obeysWithoutKey else {
            throw PeerRefusal(
                .orderKey,
                shown == nil ? "an order without this broker's key" : "an order with a wrong key"
            )
        }
        if shown != nil { wasKeyShown = true }
        try await admit(epoch)
        isUntouched = false
    }

    private func admit(_ epoch: ControllerEpoch) async throws(PeerRefusal) {
        // One write at a time: an older epoch must not replace a newer one on the disk.
        while let saving, epoch >= newest { _ = await saving.value }
        guard epoch >= newest else {
            throw PeerRefusal(
                .staleEpoch,
                "stale controller epoch \(epoch): newest seen is \(newest)"
            )
        }
        guard epoch > newest else { return }
        guard await save(epoch) else {
            throw PeerRefusal(.epochNotStored, Refusal.epochNotStored(epoch).error)
        }
    }

    /// Notes the leader with which this broker has registered; true if it is the first one that
    /// does not send the key.
    ///
    /// A majority of the controllers commits the registration, so no earlier leader had a newer
    /// epoch. If the disk holds a newer one, it came from a false leader and would keep the real
    /// ones out for ever.
    public func registered(at epoch: ControllerEpoch, showsKey: Bool) async -> Bool {
        if isUntouched, saving == nil, epoch < newest { _ = await save(epoch) }
        isUntouched = false
        return leaderAnswered(showsKey: showsKey)
    }

    /// Notes whether the leader that this broker has called sends the key; true if it is the first
    /// one that does not.
    public func leaderAnswered(showsKey: Bool) -> Bool {
        defer { obeysWithoutKey = !showsKey }
        return !showsKey && !obeysWithoutKey
    }

    private func save(_ epoch: ControllerEpoch) async -> Bool {
        let task = Task { await self.store(epoch) }
        saving = task
        return await task.value
    }

    /// `saving` is cleared before the task ends, so that a waiting task does not find it.
    private func store(_ epoch: ControllerEpoch) async -> Bool {
        defer { saving = nil }
        do {
            try await store.save(epoch)
            newest = epoch
            return true
        } catch {
            return false
        }
    }
}
