public import Model
import NIOCore
public import Security
public import TLS

/// One of the listeners for Kafka clients, as its connections know it.
///
/// - Thread: any.
public final class ClientListener: Sendable {
    /// Its name, the same on all brokers: clients are told the addresses of this one.
    public let name: String
    /// Whether it speaks TLS.
    public let tls: ListenerTLS
    /// How clients log in; none if nobody does.
    public let mechanisms: [SaslMechanism]
    /// The certificate that it shows; nil without TLS.
    let identity: TLSIdentity?
    /// How the name in a client's certificate becomes that of a user.
    let principals: PrincipalRules

    /// The usual listener: without TLS and logins.
    public static let usual = ClientListener(name: ListenerAddress.usualName)

    /// Describes a listener.
    ///
    /// - Parameter identity: needed if it speaks TLS.
    public init(
        name: String,
        tls: ListenerTLS = .off,
        mechanisms: [SaslMechanism] = [],
        identity: TLSIdentity? = nil,
        principals: PrincipalRules = .commonName
    ) {
        precondition(tls == .off || identity != nil, "\(name) speaks TLS without a certificate")
        self.name = name
        self.tls = tls
        self.mechanisms = mechanisms
        self.identity = identity
        self.principals = principals
    }

    /// The user whom a client's certificate stands for; nil if it is nobody's.
    func principal(of certificate: CertificateSummary) -> Principal? {
        principals.principal(
            subject: certificate.subject,
            commonName: certificate.commonName,
            isReadable: certificate.isSubjectReadable
        )
    }

    /// The most that is read from a socket at a time, in bytes.
    ///
    /// The TLS library keeps a buffer for each connection that is as large as what it was given.
    /// It adds room for one more record and rounds up, to 64 KiB here. Reads of 16 KiB would cost
    /// more time and save nothing: one read can complete a long record and bring a short one, too.
    var readBytesMax: Int { tls == .off ? 256 << 10 : 32 << 10 }

    /// Makes a new connection speak TLS, if this listener does.
    func addTLS(
        to pipeline: ChannelPipeline.SynchronousOperations,
        queue: TLSHandshakeQueue
    ) throws(TLSError) {
        guard tls != .off, let identity else { return }
        try identity.addServer(
            to: pipeline,
            clients: tls == .mutual ? .required : .none,
            minimum: .tls12,
            queue: queue
        )
    }
}
