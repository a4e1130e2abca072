import Certificates
import Console
import Foundation
import Model
import NIOCore
import NIOPosix
import TLS
import Telemetry
import Testing

/// Gathers what arrives until the connection is closed.
private final class Collector: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    private var bytes = ByteBuffer()
    private let whole: EventLoopPromise<String>

    init(_ whole: EventLoopPromise<String>) { self.whole = whole }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        var part = unwrapInboundIn(data)
        bytes.writeBuffer(&part)
    }

    func channelInactive(context: ChannelHandlerContext) { whole.succeed(String(buffer: bytes)) }
}

@Suite(.timeLimit(.minutes(1))) struct ConsoleTLSTests {
    private func get(_ port: Int, _ trust: TLSTrust?, as own: TLSIdentity? = nil) async throws
        -> String
    {
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        let whole = loop.makePromise(of: String.self)
        let channel = try await ClientBootstrap(group: loop)
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    let pipeline = channel.pipeline.syncOperations
                    try trust?.addClient(to: pipeline, host: "127.0.0.1", checksHost: true)
                    try own?.addClient(to: pipeline, host: "127.0.0.1", checksHost: true)
                    try pipeline.addHandler(Collector(whole))
                }
            }
            .connect(host: "127.0.0.1", port: port).get()
        let request = "GET /health HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n"
        channel.writeAndFlush(ByteBuffer(string: request), promise: nil)
        return try await whole.futureResult.get()
    }

    @Test func `health is served with TLS, and with mutual TLS only for a certificate`()
        async throws
    {
        let folder = FileManager.default.temporaryDirectory
            .appendingPathComponent("martlet-console-\(UUID().uuidString)")
        try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(at: folder) }
        let validity = Validity(now: Int64(Date().timeIntervalSince1970) - 60, days: 7)
        let authority = try CertificateAuthority(name: "Example", validity: validity)
        let made = try authority.issue(
            CertificateTemplate(commonName: "b1", hosts: ["127.0.0.1"], validity: validity)
        )
        for (name, text) in [
            ("ca", authority.certificate.pem), ("crt", made.certificate.pem), ("key", made.key.pem),
        ] {
            try Data(text.utf8).write(to: folder.appendingPathComponent(name))
        }
        let identity = try TLSIdentity(
            TLSFiles(
                certificate: folder.appendingPathComponent("crt").path,
                key: folder.appendingPathComponent("key").path,
                authorities: folder.appendingPathComponent("ca").path
            )
        )
        let metrics = MetricsRegistry()
        let server = ConsoleServer(group: MultiThreadedEventLoopGroup.singleton, metrics: metrics) {
            HealthReport(isHealthy: true, status: "serving")
        }
        let bound = try await server.bind(Address(host: "127.0.0.1", port: 0), tls: identity)
        let trust = try TLSTrust(authorities: folder.appendingPathComponent("ca").path)
        let answer = try await get(bound.port, trust)
        #expect(answer.hasPrefix("HTTP/1.1 200 OK\r\n"))
        #expect(answer.contains(#""status":"serving""#))
        #expect(try await !get(bound.port, nil).contains("serving"))
        let failures = "martlet_tls_handshake_failures_total{listener=\"http\",reason=\"no_tls\"} 1"
        #expect(metrics.prometheusText().contains(failures))
        await server.close()
        let any = Address(host: "127.0.0.1", port: 0)
        let mutual = try await server.bind(any, tls: identity, clients: .required)
        #expect(try await get(mutual.port, trust) == "")
        #expect(try await get(mutual.port, nil, as: identity).contains("serving"))
        await server.close()
    }
}
