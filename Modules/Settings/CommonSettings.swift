public import Model

/// What of a producer's batch is checked before it enters the log.
public enum RecordValidationSetting: String, CaseIterable, Sendable {
    /// Everything: each record, too, for which compressed batches are decompressed.
    case full
    /// The header and the checksum.
    case headers
}

/// The least important level that is written to the log.
public enum LogLevelSetting: String, CaseIterable, Sendable {
    /// Everything, for developers.
    case trace
    /// What helps to find a fault.
    case debug
    /// The course of normal work.
    case info
    /// What an operator may want to know.
    case notice
    /// What may need attention.
    case warning
    /// What has failed.
    case error
    /// What ends the daemon.
    case critical
}

/// What becomes of a connection to a peer after a request.
public enum PeerConnectionsSetting: String, CaseIterable, Sendable {
    /// It is closed: one for each request.
    case single
    /// It stays open for a while, for the next request.
    case pooled
}

/// One controller of the cluster as `controllers` names it: `1@127.0.0.1:9190`.
public struct ControllerEndpoint: Hashable, Sendable, CustomStringConvertible {
    /// The controller's number.
    public let id: ControllerID
    /// Its peer listener.
    public let address: Address

    /// Joins a number and an address.
    public init(id: ControllerID, address: Address) {
        self.id = id
        self.address = address
    }

    /// Reads the text form; nil when it is not `ID@HOST:PORT` with an id of at least 1.
    public init?(_ text: String) {
        guard let at = text.firstIndex(of: "@"), let number = Int32(text[..<at]), number >= 1,
            let address = Address(text[text.index(after: at)...]), address.port > 0
        else { return nil }
        self.init(id: ControllerID(ControllerID.RawValue(number)), address: address)
    }

    /// The text form.
    public var description: String { "\(id)@\(address)" }
}

/// What is needed to talk to peers.
public struct PeerSettings: Equatable, Sendable {
    /// All controllers, sorted by id: 1, 3 or 5 of them.
    public var controllers: [ControllerEndpoint]
    /// `insecure_peers`: peers may talk without TLS off loopback; default false.
    public var insecurePeers: Bool
    /// `peer_tls`.
    public var tls: PeerTLSSettings
    /// `peer_allow_list`: networks in CIDR form from which peers may connect; empty allows all.
    public var peerAllowList: [String]
    /// `peer_networks`: from where else peers call, as behind NAT, `HOST@NETWORK` each; empty: from
    /// their own addresses only.
    public var peerNetworks: [String]
    /// `peer_connections`: whether requests to peers leave their connections open for the next one;
    /// default single.
    public var connections: PeerConnectionsSetting
    /// `inter_broker_connect_timeout_ms`: default 10 s, 10 ms to 5 min.
    public var connectTimeout: Duration
    /// `inter_broker_deadline_ms`: a whole call; default 30 s, 10 ms to 10 min.
    public var deadline: Duration
}

/// How the log in the data directory is laid out.
public struct LogSettings: Equatable, Sendable {
    /// `wal_file_bytes`: one file, 1 MiB to 1 GiB; default 64 MiB, controllers 8 MiB.
    public var walFileBytes: Int
    /// `wal_files`: files kept and recycled, 2 to 1024; default 16, controllers 2.
    public var walFiles: Int
    /// `tail_cache_bytes`: in memory, 1 MiB to 64 GiB; default 64 MiB, controllers 8 MiB.
    public var tailCacheBytes: Int
    /// `segment_bytes`: a segment, 1 MiB to 1 GiB; default 1 GiB, controllers 64 MiB.
    public var segmentBytes: Int
    /// `disk_low_percent`: less free room is warned of, 0 to 50 percent; default 5.
    public var diskLowPercent: Int
    /// `disk_full_percent`: with less, clients' records are refused, 0 to 50 percent and no more
    /// than `disk_low_percent`; default 2.
    public var diskFullPercent: Int
    /// `disk_reserve_bytes`: held back for the time when the disk is full, 0 to 16 GiB; default 64
    /// MiB.
    public var diskReserveBytes: Int
}

extension SettingsReader {
    static let millisecondsMax = 600_000

    func peerSettings() -> PeerSettings {
        refuseWithoutValue("peer_allow_list")
        return PeerSettings(
            controllers: controllers(),
            insecurePeers: flag("insecure_peers", default: false),
            tls: peerTLSSettings(),
            peerAllowList: list("peer_allow_list", countMax: 1000).map(\.text),
            peerNetworks: list("peer_networks", countMax: 1000).map(\.text),
            connections: choice("peer_connections", default: .single),
            connectTimeout: milliseconds(
                "inter_broker_connect_timeout_ms",
                default: 10_000,
                in: 10...300_000
            ),
            deadline: milliseconds(
                "inter_broker_deadline_ms",
                default: 30_000,
                in: 10...Self.millisecondsMax
            )
        )
    }

    func logSettings(
        walFileBytes: Int,
        walFiles: Int,
        tailCacheBytes: Int,
        segmentBytes: Int
    ) -> LogSettings {
        let mebibyte = 1 << 20
        let gibibyte = 1 << 30
        let diskLowPercent = integer("disk_low_percent", default: 5, in: 0...50)
        let diskFullPercent = integer("disk_full_percent", default: 2, in: 0...50)
        if diskFullPercent > diskLowPercent {
            problems.add(
                line("disk_full_percent") ?? line("disk_low_percent"),
                "disk_full_percent is \(diskFullPercent), but must not be above disk_low_percent, "
                    + "which is \(diskLowPercent)"
            )
        }
        return LogSettings(
            walFileBytes: bytes("wal_file_bytes", default: walFileBytes, in: mebibyte...gibibyte),
            walFiles: integer("wal_files", default: walFiles, in: 2...1024),
            tailCacheBytes: bytes(
                "tail_cache_bytes",
                default: tailCacheBytes,
                in: mebibyte...(64 * gibibyte)
            ),
            segmentBytes: bytes("segment_bytes", default: segmentBytes, in: mebibyte...gibibyte),
            diskLowPercent: diskLowPercent,
            diskFullPercent: diskFullPercent,
            diskReserveBytes: bytes(
                "disk_reserve_bytes",
                default: 64 * mebibyte,
                in: 0...(16 * gibibyte)
            )
        )
    }

    /// A broker's log, whose write-ahead log must carry the largest message in one file.
    func brokerLogSettings(messageBytesMax: Int) -> LogSettings {
        let log = logSettings(
            walFileBytes: 64 << 20,
            walFiles: 16,
            tailCacheBytes: 64 << 20,
            segmentBytes: 1 << 30
        )
        let limit = MessageSize.bytesMax(inFileOf: log.walFileBytes)
        if messageBytesMax > limit {
            problems.add(
                line("wal_file_bytes") ?? line("message_bytes_max"),
                "wal_file_bytes is \(ByteSize.text(log.walFileBytes)), which carries messages of "
                    + "up to \(limit) bytes, but message_bytes_max is "
                    + ByteSize.text(messageBytesMax)
            )
        }
        return log
    }

    private func controllers() -> [ControllerEndpoint] {
        let key = "controllers"
        let items = list(key, countMax: 5)
        var found: [ControllerEndpoint] = []
        for item in items {
            guard let endpoint = ControllerEndpoint(item.text) else {
                problems.add(
                    item.line,
                    "\(key) holds \"\(item.text)\", which is not ID@HOST:PORT, such as "
                        + "1@127.0.0.1:9190"
                )
                continue
            }
            if found.contains(where: { $0.id == endpoint.id }) {
                problems.add(item.line, "\(key) names controller \(endpoint.id) twice")
            }
            if found.contains(where: { $0.address == endpoint.address }) {
                problems.add(item.line, "\(key) names the address \(endpoint.address) twice")
            }
            found.append(endpoint)
        }
        if line(key) == nil {
            missing(key, "a list of all controllers, such as [\"1@127.0.0.1:9190\"]")
        } else if found.count == items.count && found.count.isMultiple(of: 2) {
            problems.add(
                line(key),
                "\(key) names \(found.count), but a cluster has 1, 3 or 5 controllers"
            )
        }
        return found.sorted { $0.id < $1.id }
    }

    /// Checks a listener against its advertised address and, for peers, against the missing TLS.
    func checkListener(_ listener: Address, key: String, advertised: Address?) {
        if advertised == nil, listener.isWildcard || listener.port == 0 {
            problems.add(
                line("listeners"),
                "listeners.\(key) is \(listener), which nobody can connect to by that name: "
                    + "set advertised.\(key)"
            )
        }
        if let advertised, advertised.isWildcard || advertised.port == 0 {
            problems.add(
                line("advertised"),
                "advertised.\(key) is \(advertised), which nobody can connect to"
            )
        }
    }

    func checkPeerListener(_ listener: Address, _ peers: PeerSettings) {
        guard !listener.isLoopback, !peers.insecurePeers, peers.tls.mode != .on else { return }
        problems.add(
            line("listeners"),
            "listeners.peer is \(listener), but without TLS peers may only listen on loopback; "
                + "set peer_tls.mode: on, or set insecure_peers: true to accept that anyone there "
                + "can be a peer"
        )
    }
}
