public import InterBrokerProtocol
public import Logging
import Model
import Systemd

/// The log lines of inter-broker communication: text, level and fields.
///
/// The lines about start and stop of groups are an interface: operators and tests search for them,
/// so their text is fixed and a test compares it.
public enum InterBrokerLogLines {
    /// A start request is about to be sent.
    public static func sending(
        _ request: StartPartitionRaftGroupRequest,
        to address: String,
        _ logger: Logger
    ) {
        logger.info(
            """
            Sending StartPartitionRaftGroup request to \(address) for group \
            \(request.raftGroupID) (join=\(request.join))
            """,
            metadata: fields(
                request.raftGroupID.description,
                request.topicName,
                request.partitionID.description,
                address
            )
        )
    }

    /// A stop request is about to be sent.
    public static func sending(
        _ request: StopPartitionRaftGroupRequest,
        to address: String,
        _ logger: Logger
    ) {
        logger.info(
            "Sending StopRaftGroup command to \(address) for group \(request.raftGroupID)",
            metadata: fields(
                request.raftGroupID.description,
                request.topicName,
                request.partitionID.description,
                address
            )
        )
    }

    /// A connection for a request was made.
    public static func connected(
        to address: String,
        for type: InterBrokerRequestType,
        _ logger: Logger
    ) {
        logger.log(
            level: level(type),
            "Connected to broker at \(address) for \(type.name) request",
            metadata: ["MARTLET_PEER": "\(address)", "MARTLET_REQUEST": "\(type.name)"]
        )
    }

    /// A request has arrived.
    public static func handling(
        _ type: InterBrokerRequestType,
        from peer: String,
        _ logger: Logger
    ) {
        logger.log(
            level: level(type),
            "Handling inter-broker request from \(peer)",
            metadata: ["MARTLET_PEER": "\(peer)", "MARTLET_REQUEST": "\(type.name)"]
        )
    }

    /// A call has failed; the caller decides what to do.
    static func callFailed(
        _ type: InterBrokerRequestType,
        to address: String,
        _ error: InterBrokerError,
        _ logger: Logger
    ) {
        logger.debug(
            "\(type.name) request to \(address) failed: \(error)",
            metadata: ["MARTLET_PEER": "\(address)", "MARTLET_REQUEST": "\(type.name)"]
        )
    }

    /// A peer, a connection or a request was refused.
    static func refused(
        _ refusal: PeerRefusal,
        from peer: String,
        unlogged: Int,
        _ logger: Logger
    ) {
        let more = unlogged == 0 ? "" : " (\(unlogged) more of this kind were not logged)"
        logger.warning(
            "Refused inter-broker peer \(peer): \(refusal.text)\(more)",
            metadata: [
                "MARTLET_PEER": "\(peer)", "MARTLET_REASON": "\(refusal.reason.rawValue)",
                "message-id": "\(MessageID.peerRefused)",
            ]
        )
    }

    /// A request was refused, as it also happens in a sound cluster.
    static func refusedAsExpected(_ refusal: PeerRefusal, from peer: String, _ logger: Logger) {
        logger.debug(
            "Did not obey \(peer): \(refusal.text)",
            metadata: ["MARTLET_PEER": "\(peer)"]
        )
    }

    /// A listener accepts connections.
    static func listening(on address: String, _ logger: Logger) {
        logger.info("Listening for inter-broker requests on \(address)")
    }

    /// Peers on other machines are served without TLS.
    static func insecure(_ address: String, _ logger: Logger) {
        logger.warning(
            """
            Peers connect to \(address) without TLS (insecure_peers): every machine that can \
            connect can join as a new broker, and every machine between two daemons can read and \
            change what they send
            """
        )
    }

    /// TLS is on its way: it protects nothing yet.
    static func optionalTLS(_ address: String, _ logger: Logger) {
        logger.warning(
            """
            Peers may still connect to \(address) without TLS (peer_tls.mode: optional): set it to \
            on when every daemon speaks TLS. Until then it protects from nobody who can change \
            what daemons send
            """
        )
    }

    /// A peer was served that does not speak TLS yet; once a day for each host.
    static func callsWithoutTLS(_ host: String, _ logger: Logger) {
        logger.warning(
            "A peer at \(host) still connects without TLS (peer_tls.mode is optional here)",
            metadata: ["MARTLET_PEER": "\(host)"]
        )
    }

    /// A peer is called without TLS, since it did not come to speak it; once a day for each.
    static func calledWithoutTLS(_ address: String, _ error: InterBrokerError, _ logger: Logger) {
        logger.warning(
            "Calling \(address) without TLS (peer_tls.mode is optional here): \(error)",
            metadata: ["MARTLET_PEER": "\(address)"]
        )
    }

    /// This machine's own addresses cannot be read; logged once, at the start.
    static func ownAddressesUnknown(_ reason: String, _ logger: Logger) {
        logger.warning(
            """
            Cannot read this machine's own addresses (getifaddrs: \(reason)): a daemon on this \
            machine that calls from another address than the one it advertises may be refused. \
            Under systemd, RestrictAddressFamilies= of the unit has to name AF_NETLINK
            """
        )
    }

    /// A connection could not be accepted, for example because there are no file descriptors left.
    static func acceptFailed(_ reason: String, _ logger: Logger) {
        logger.error("Cannot accept an inter-broker connection: \(reason)")
    }

    /// Only starts and stops of groups are logged at info: heartbeats would fill the journal.
    private static func level(_ type: InterBrokerRequestType) -> Logger.Level {
        switch type {
        case .startPartitionRaftGroup, .stopPartitionRaftGroup: .info
        default: .debug
        }
    }

    private static func fields(
        _ group: String,
        _ topic: String,
        _ partition: String,
        _ address: String
    ) -> Logger.Metadata {
        [
            "MARTLET_GROUP": "\(group)", "MARTLET_TOPIC": "\(topic)",
            "MARTLET_PARTITION": "\(partition)", "MARTLET_PEER": "\(address)",
        ]
    }
}
