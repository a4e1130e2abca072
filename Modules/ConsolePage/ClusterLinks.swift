import ClusterView
import KafkaClient
import Model

/// The connections of one user to the cluster.
struct ClusterLink: Sendable {
    let client: ClusterClient
    let viewer: ClusterViewer

    /// Closes the connections; the viewer's lists do not stay in memory during the pause.
    func close(after pause: Duration = .zero) {
        Task { [client] in
            try? await Task.sleep(for: pause)
            await client.close()
        }
    }
}

/// The links that are open.
///
/// A link keeps lists of topics and groups, which may take tens of megabytes. So all sessions of a
/// user with a password share one.
struct ClusterLinks {
    /// Who may use a link.
    enum Owner: Hashable {
        case user(Principal)
        /// Two tokens of one user may end at different times, so each has a link of its own.
        case session([UInt8])
    }

    private struct Entry {
        let link: ClusterLink
        /// What the cluster kept of the password with which the link logs in.
        let stored: [ScramCredential]
        var lastUse = ContinuousClock.now
        var useCount = 0
    }

    /// After so long without a request, a link is closed.
    static let idleTime = Duration.seconds(30)
    /// A client remembers every name that it was asked for: it is replaced after so many requests.
    private static let usesMax = 5_000

    private var entries: [Owner: Entry] = [:]

    /// An owner's link; `make` is called if there is none, or only one with another password.
    mutating func use(
        of owner: Owner,
        stored: [ScramCredential],
        make: () throws -> ClusterLink
    ) rethrows -> ClusterLink {
        if let old = entries[owner], old.stored != stored || old.useCount >= Self.usesMax {
            entries[owner] = nil
            // Requests that are under way still need it.
            old.link.close(after: Self.idleTime)
        }
        var entry = try entries[owner] ?? Entry(link: make(), stored: stored)
        (entry.lastUse, entry.useCount) = (.now, entry.useCount + 1)
        entries[owner] = entry
        return entry.link
    }

    /// Closes an owner's link, if there is one.
    mutating func close(of owner: Owner) { entries.removeValue(forKey: owner)?.link.close() }

    /// Closes the links that were not used for `idleTime`.
    mutating func closeUnused(at now: ContinuousClock.Instant) {
        for (owner, entry) in entries where now > entry.lastUse + Self.idleTime { close(of: owner) }
    }
}
