import Model
import NIOCore
import Synchronization
public import TLS

/// How a client encrypts its connections, and by what it knows the brokers.
///
/// Each new connection takes the files as they are then, unless they are wrong.
public struct ClientTLS: Sendable {
    private enum Certificates {
        case none(TLSTrust)
        case own(TLSIdentity)
    }

    /// What was wrong with the files at the last look; shared by all copies of the options.
    private final class Flaw: Sendable {
        let last = Mutex<TLSError?>(nil)
    }

    private let certificates: Certificates
    private let serverName: String?
    private let flaw = Flaw()

    var hasOwnCertificate: Bool {
        if case .own = certificates { true } else { false }
    }

    /// Is told once why changed files are not taken; on the client's event loop.
    public var filesRefused: @Sendable (TLSError) -> Void = { _ in }

    /// Believes brokers whose certificates these authorities have signed, and shows none itself.
    ///
    /// - Parameter serverName: the name that a certificate must have; nil for the host of the
    ///   broker's address.
    public init(trusting authorities: TLSTrust, serverName: String? = nil) {
        certificates = .none(authorities)
        self.serverName = serverName
    }

    /// Shows a certificate to brokers that ask for one.
    ///
    /// - Parameter serverName: the name that a certificate must have; nil for the host of the
    ///   broker's address.
    public init(_ identity: TLSIdentity, serverName: String? = nil) {
        certificates = .own(identity)
        self.serverName = serverName
    }

    /// Adds the encryption to a connection that is being made; on its event loop.
    func add(
        to pipeline: ChannelPipeline.SynchronousOperations,
        for address: Address
    ) throws(TLSError) {
        refresh()
        let host = serverName ?? address.host
        switch certificates {
        case .none(let trust): try trust.addClient(to: pipeline, host: host, checksHost: true)
        case .own(let identity):
            try identity.addClient(to: pipeline, host: host, checksHost: true)
        }
    }

    private func refresh() {
        do throws(TLSError) {
            switch certificates {
            case .none(let trust): try trust.refresh()
            case .own(let identity): try identity.refresh()
            }
            flaw.last.withLock { $0 = nil }
        } catch {
            let former: TLSError? = flaw.last.withLock { $0 }
            flaw.last.withLock { $0 = error }
            if former != error { filesRefused(error) }
        }
    }
}
