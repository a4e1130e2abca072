import Certificates
import Foundation
import KafkaProtocol
import LogCapture
import Metadata
import Model
import NIOCore
import RaftHost
import RaftLog
import Security
import TLS
import Testing

@testable import BrokerServer

/// Certificates that a test's broker and its clients show.
private final class TestCertificates {
    private let authority: CertificateAuthority
    private let folder: URL
    private let validity = Validity(now: Int64(Date().timeIntervalSince1970) - 60, days: 7)

    init() throws {
        authority = try CertificateAuthority(name: "Test authority", validity: validity)
        folder = FileManager.default.temporaryDirectory
            .appendingPathComponent("martlet-listener-\(UUID().uuidString)")
        try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
        try write("ca.crt", authority.certificate.pem)
    }

    deinit { try? FileManager.default.removeItem(at: folder) }

    func path(_ name: String) -> String { folder.appendingPathComponent(name).path }

    private func write(_ name: String, _ text: String) throws {
        try Data(text.utf8).write(to: folder.appendingPathComponent(name))
    }

    func identity(_ name: String) throws -> TLSIdentity {
        let made = try authority.issue(
            CertificateTemplate(commonName: name, hosts: ["127.0.0.1"], validity: validity)
        )
        try write("\(name).crt", made.certificate.pem)
        try write("\(name).key", made.key.pem)
        return try TLSIdentity(
            TLSFiles(
                certificate: path("\(name).crt"),
                key: path("\(name).key"),
                authorities: path("ca.crt")
            )
        )
    }
}

extension TestBroker {
    /// Opens a further listener and returns its port.
    fileprivate func listen(as listener: ClientListener) async throws -> Int {
        let channel = try await reference.run { broker in
            KafkaListener.bind(Address(host: "127.0.0.1", port: 0), broker: broker, as: listener)
        }.get()
        return channel.localAddress?.port ?? 0
    }

    /// Whom the connected clients of the first event loop are taken for.
    fileprivate func principals() async throws -> [String] {
        try await reference.run { $0.clients.principals.map(\.name).sorted() }
    }
}

extension TestClient {
    fileprivate static func connect(
        port: Int,
        as identity: TLSIdentity
    ) async throws -> TestClient {
        try await connect(port: port) {
            try identity.addClient(to: $0, host: "127.0.0.1", checksHost: true)
        }
    }

    fileprivate func brokers() async throws -> [String] {
        let answer = try await call(.metadata, 9, MetadataRequest(), MetadataResponse.self)
        return answer.brokers.map { "\($0.nodeId)@\($0.host):\($0.port)" }
    }
}

@Suite(.timeLimit(.minutes(1))) struct TLSListenerTests {
    @Test func `clients produce and fetch over TLS as without it`() async throws {
        let certificates = try TestCertificates()
        let broker = try await TestBroker.start()
        try await broker.createTopic("orders")
        let port = try await broker.listen(
            as: ClientListener(
                name: "secure",
                tls: .on,
                identity: try certificates.identity("server")
            )
        )
        let client = try await TestClient.connect(
            port: port,
            as: try certificates.identity("alice")
        )
        let long = String(repeating: "0123456789", count: 20_000)
        for value in ["first", long] {
            let records = testBatch([value])
            let produced = try await ServingTests.produce(client, "orders", records)
            #expect(produced.errorCode == 0)
        }
        let fetched = try await ServingTests.fetch(client, ServingTests.fetchRequest("orders", 0))
        #expect(testValues(fetched.records) == ["first", long])
        // Nobody has asked for the certificate that this client has.
        #expect(try await broker.principals() == [Principal.anonymous.name])
        await client.close()
        try await broker.stop()
    }

    @Test func `with mutual TLS the certificate says who the client is`() async throws {
        let certificates = try TestCertificates()
        let broker = try await TestBroker.start()
        let port = try await broker.listen(
            as: ClientListener(
                name: "client",
                tls: .mutual,
                identity: try certificates.identity("server"),
                principals: try PrincipalRules(texts: ["RULE:CN=(a.*)/$1/U"])
            )
        )
        let alice = try await TestClient.connect(port: port, as: certificates.identity("alice"))
        #expect(try await alice.brokers().count == 1)
        #expect(try await broker.principals() == ["ALICE"])
        let bob = try await TestClient.connect(port: port, as: certificates.identity("bob"))
        try await bob.waitForClose()
        let refusal = "Refused the login of a client at 127.0.0.1 with certificate: "
        #expect(broker.log.last(refusal)?.text.contains("CN=bob") == true)
        // It believes the broker, and has no certificate of its own.
        let trust = try TLSTrust(authorities: certificates.path("ca.crt"))
        let nameless = try await TestClient.connect(port: port) {
            try trust.addClient(to: $0, host: "127.0.0.1", checksHost: true)
        }
        try await nameless.waitForClose()
        try await broker.reference.run { _ in }
        #expect(broker.log.texts.count { $0.hasPrefix(refusal) } == 2)
        // A plain client sends its request in the place of a handshake.
        let plain = try await TestClient.connect(port: port)
        try await plain.push(TestClient.frame(.metadata, 9, MetadataRequest()))
        try await plain.waitForClose()
        // The line comes in the turn of the event loop that closes the connection.
        try await broker.reference.run { _ in }
        let start = "TLS handshake with 127.0.0.1 on listener client failed: "
        #expect(broker.log.last(start)?.text == start + "the other side does not speak TLS")
        await alice.close()
        try await broker.stop()
    }

    @Test func `clients are told the addresses of the listener that they use`() async throws {
        let broker = try await TestBroker.start()
        try await broker.createTopic("orders")
        let port = try await broker.listen(as: ClientListener(name: "inside"))
        try await broker.reference.run { broker in
            let controller = broker.controllers as? TestController
            var own = BrokerRegistration(
                id: 1,
                session: SessionID(UniqueID(high: 5, low: 5)),
                directoryID: broker.manager.directory.directoryID,
                clientHost: "127.0.0.1",
                clientPort: 9092,
                peerAddress: "127.0.0.1:9192"
            )
            own.listeners = [
                ListenerAddress(name: "client", host: "127.0.0.1", port: 9092),
                ListenerAddress(name: "inside", host: "b1.inside", port: 9095),
            ]
            controller?.commit(.registerBroker(own))
            // It has no listener called inside.
            controller?.register(2)
        }
        let usual = try await broker.client()
        let inside = try await TestClient.connect(port: port)
        #expect(try await usual.brokers() == ["1@127.0.0.1:9092", "2@127.0.0.1:9094"])
        #expect(try await inside.brokers() == ["1@b1.inside:9095"])
        let cluster = try await inside.call(
            .describeCluster,
            1,
            DescribeClusterRequest(),
            DescribeClusterResponse.self
        )
        #expect(cluster.brokers.map(\.host) == ["b1.inside"])
        #expect(cluster.controllerId == 1 && cluster.brokersWithoutListener == [2])
        var question = FindCoordinatorRequest()
        question.coordinatorKeys = ["group"]
        let found = try await inside.call(
            .findCoordinator,
            4,
            question,
            FindCoordinatorResponse.self
        )
        #expect(found.coordinators.map(\.host) == ["b1.inside"])
        await usual.close()
        await inside.close()
        try await broker.stop()
    }

    @Test func `clients of a listener that the metadata do not know are sent elsewhere`()
        async throws
    {
        let broker = try await TestBroker.start()
        let port = try await broker.listen(as: ClientListener(name: "new"))
        let client = try await TestClient.connect(port: port)
        let answer = try await client.call(.metadata, 13, MetadataRequest(), MetadataResponse.self)
        #expect(answer.errorCode == KafkaError.rebootstrapRequired.rawValue)
        await client.close()
        try await broker.stop()
    }

    @Test func `a broker without a listener is named once, when it stays so`() {
        var cluster = ClusterMetadata()
        _ = cluster.apply(.setFeatureLevel(FeatureLevel.newest), at: 1)
        func register(_ listeners: [ListenerAddress]?, session: UInt64) {
            _ = cluster.apply(
                .registerBroker(
                    BrokerRegistration(
                        id: 2,
                        session: SessionID(UniqueID(high: 1, low: session)),
                        directoryID: DirectoryID(UniqueID(high: 1, low: 2)),
                        clientHost: "b2",
                        clientPort: 9092,
                        peerAddress: "b2:9192",
                        listeners: listeners
                    )
                ),
                at: cluster.version + 1
            )
        }
        var gaps = ListenerGaps()
        register(nil, session: 1)
        let names = ["client", "secure"]
        #expect(gaps.look(at: cluster, names).isEmpty, "it may be about to register")
        #expect(gaps.look(at: cluster, names) == [.init(listener: "secure", broker: 2)])
        #expect(gaps.look(at: cluster, names).isEmpty)
        let all = names.map { ListenerAddress(name: $0, host: "b2", port: 9093) }
        register(all, session: 2)
        #expect(gaps.look(at: cluster, names).isEmpty)
        register(nil, session: 3)
        #expect(gaps.look(at: cluster, names).isEmpty)
        #expect(gaps.look(at: cluster, names).count == 1)
    }
}
