public import Security
public import Settings

/// The addresses that may connect to a daemon's peer listener, as its settings say.
public struct PeerAccess: Equatable, Sendable {
    /// `peer_allow_list`: the addresses from which peers may connect.
    public let allowList: IPAllowList
    /// `peer_networks`: from where else than from their own addresses peers call.
    public let networks: PeerNetworks

    /// Reads both keys.
    ///
    /// - Throws: a refusal of the settings that names the key and its wrong entry.
    public init(_ settings: PeerSettings) throws(DaemonFailure) {
        allowList = try Self.read("peer_allow_list") { () throws(SecurityError) in
            try IPAllowList(texts: settings.peerAllowList)
        }
        networks = try Self.read("peer_networks") { () throws(SecurityError) in
            try PeerNetworks(texts: settings.peerNetworks)
        }
    }

    private static func read<Value>(
        _ key: String,
        _ value: () throws(SecurityError) -> Value
    ) throws(DaemonFailure) -> Value {
        do throws(SecurityError) {
            return try value()
        } catch {
            throw DaemonFailure(status: .config, reason: "\(key): \(error)")
        }
    }
}
