public import CoreMetrics
import HostNames
public import InterBrokerProtocol
public import Logging
public import Model
public import NIOCore

/// Who calls: the common fields of its requests.
public struct InterBrokerCaller: Sendable {
    /// Which kind of daemon calls.
    public var role: SenderRole
    /// The caller's broker or controller number.
    public var id: Int32
    /// The caller's cluster; nil if it does not belong to one yet.
    public var clusterID: ClusterID?
    /// The epoch of a controller that leads, for requests that need it.
    public var controllerEpoch: ControllerEpoch?
    /// The key of the broker that is called, for requests that need it.
    public var orderKey: OrderKey?
    /// The client's user whose request is carried out; nil if the daemon itself wants something.
    public var requester: Requester?
    /// Where its TLS handshakes wait for their turn; nil if they begin at once.
    public var turns: HandshakeTurns?

    /// Describes a caller.
    public init(
        role: SenderRole,
        id: Int32,
        clusterID: ClusterID?,
        controllerEpoch: ControllerEpoch? = nil,
        orderKey: OrderKey? = nil,
        requester: Requester? = nil
    ) {
        self.role = role
        self.id = id
        self.clusterID = clusterID
        self.controllerEpoch = controllerEpoch
        self.orderKey = orderKey
        self.requester = requester
    }

    func header(target: Int32, requestID: RequestID) -> RequestHeader {
        RequestHeader(
            clusterID: clusterID,
            senderRole: role,
            senderID: id,
            targetID: target,
            requestID: requestID,
            controllerEpoch: controllerEpoch,
            orderKey: orderKey,
            principal: requester?.principal,
            clientAddress: requester?.address
        )
    }
}

/// Who is called.
public struct InterBrokerTarget: Hashable, Sendable {
    /// The broker or controller number of the target, or `RequestHeader.anyTarget`.
    public var id: Int32
    /// Its peer listener, `host:port`.
    public var address: String

    /// Describes a target.
    public init(id: Int32, address: String) {
        self.id = id
        self.address = address
    }
}

/// The settings of a call.
public struct CallOptions: Sendable {
    /// How long the connection may take to open; 10 s.
    public var connectTimeout: Duration = .seconds(10)
    /// How long the whole call may take, including the connection; 30 s.
    public var deadline: Duration = .seconds(30)
    /// The event loops for the connection.
    public var group: any EventLoopGroup = SharedThreads.loops
    /// The address from which to call, see ``sourceAddress(advertised:listener:)``.
    ///
    /// If it is nil or does not belong to this machine, the kernel chooses.
    public var source: SocketAddress?
    /// How TLS is spoken; nil if it is not.
    public var tls: PeerTLS?
    /// Where log lines go.
    public var logger: Logger
    /// Where calls are counted.
    public var metrics: any MetricsFactory = MetricsSystem.factory

    /// Open connections that calls may use and leave; nil opens one for each call.
    var connections: KeptConnections?

    /// Options with default values.
    public init(logger: Logger = Logger(label: "martlet.interbroker")) {
        self.logger = logger
    }
}
