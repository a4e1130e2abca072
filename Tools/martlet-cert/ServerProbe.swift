import Certificates
import HostNames
import Model
import NIOCore
import NIOPosix
import NIOSSL
import TLS

/// Asks a server for its certificate, whatever may be wrong with it.
enum ServerProbe {
    /// Why there is no certificate.
    struct Failure: Error, CustomStringConvertible {
        let description: String
    }

    private static let patience = TimeAmount.seconds(5)

    /// Connects, begins to speak TLS, and hangs up when the server has shown its certificates.
    ///
    /// - Returns: its own first, then those of authorities.
    static func chain(of address: Address) async throws -> [Certificate] {
        var settings = TLSConfiguration.makeClientConfiguration()
        // They are looked at, and nothing is sent. Only one who verifies gets to see them all.
        settings.certificateVerification = .noHostnameVerification
        settings.trustRoots = .certificates([])
        settings.verifySignatureAlgorithms = TLSSignatures.numbers.map(SignatureAlgorithm.init)
        let context = try NIOSSLContext(configuration: settings)
        let loop = SharedThreads.loops.next()
        let answer = loop.makePromise(of: [NIOSSLCertificate].self)
        let limit = loop.scheduleTask(in: patience) {
            answer.fail(
                Failure(description: "no answer in \(patience.nanoseconds / 1_000_000_000) s")
            )
        }
        defer { limit.cancel() }
        let channel: any Channel
        do {
            channel = try await ClientBootstrap(group: loop).connectTimeout(patience)
                .channelInitializer { channel in
                    channel.eventLoop.makeCompletedFuture {
                        try channel.pipeline.syncOperations.addHandlers([
                            NIOSSLClientHandler(
                                context: context,
                                serverHostname: serverName(address.host),
                                customVerificationCallback: { shown, verdict in
                                    answer.succeed(shown)
                                    verdict.succeed(.certificateVerified)
                                }
                            ),
                            FailureHandler(answer),
                        ])
                    }
                }
                .connect(host: address.host, port: address.port).get()
        } catch {
            answer.fail(error)
            _ = try? await answer.futureResult.get()
            throw Failure(description: "nobody answers")
        }
        defer { channel.close(promise: nil) }
        return try await answer.futureResult.get().map { try Certificate(der: $0.toDERBytes()) }
    }

    /// What stands in the greeting: a name, never an address.
    private static func serverName(_ host: String) -> String? {
        let isAddress = host.contains(":") || host.utf8.allSatisfy { $0 < UInt8(ascii: ":") }
        return isAddress ? nil : host
    }
}

/// Ends the wait if the connection ends before certificates are shown.
private final class FailureHandler: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    private let answer: EventLoopPromise<[NIOSSLCertificate]>

    init(_ answer: EventLoopPromise<[NIOSSLCertificate]>) { self.answer = answer }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        answer.fail(ServerProbe.Failure(description: "it does not speak TLS"))
        context.close(promise: nil)
    }

    func channelInactive(context: ChannelHandlerContext) {
        answer.fail(ServerProbe.Failure(description: "it does not speak TLS"))
    }
}
