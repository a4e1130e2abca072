import Certificates
import Glibc
import KafkaProtocol
import Model
import NIOCore
import Synchronization
import TLS
import Testing

@testable import KafkaClient

@Suite struct TLSConnectionTests {
    /// Certificates in a folder of their own, which goes with the value.
    private final class Folder {
        let path: String
        let authority: CertificateAuthority
        private let validity = Validity(now: Int64(time(nil)), days: 1)

        init() throws {
            var name = Array("/tmp/martlet-client-tls-XXXXXX".utf8CString)
            path = try #require(mkdtemp(&name).map { String(cString: $0) })
            authority = try CertificateAuthority(name: "test", validity: validity)
            write(authority.certificate.pem, "ca.crt")
        }

        deinit { _ = system("rm -r '\(path)'") }

        func write(_ text: String, _ name: String) {
            let file = open("\(path)/\(name)", O_WRONLY | O_CREAT | O_TRUNC, 0o600)
            _ = text.withCString { Glibc.write(file, $0, strlen($0)) }
            close(file)
        }

        func identity(_ name: String, host: String = "127.0.0.1", revoked: String? = nil) throws
            -> TLSIdentity
        {
            let made = try authority.issue(
                CertificateTemplate(commonName: name, hosts: [host], validity: validity)
            )
            write(made.certificate.pem, "\(name).crt")
            write(made.key.pem, "\(name).key")
            return try TLSIdentity(
                TLSFiles(
                    certificate: "\(path)/\(name).crt",
                    key: "\(path)/\(name).key",
                    authorities: "\(path)/ca.crt",
                    revoked: revoked
                )
            )
        }

        func trust() throws -> TLSTrust { try TLSTrust(authorities: "\(path)/ca.crt") }
    }

    private final class Refusals: Sendable {
        let all = Mutex<[TLSError]>([])
    }

    /// What a client says of a broker; nil if it can talk to it.
    private func complaint(
        _ tls: ClientTLS?,
        _ broker: FakeBroker
    ) async throws -> KafkaClientError? {
        var options = ClientOptions()
        options.deadline = .seconds(20)
        options.tls = tls
        let client = ClusterClient(bootstrap: [broker.address], options: options)
        var complaint: KafkaClientError?
        do { _ = try await client.describe(topics: nil) } catch { complaint = error }
        await client.close()
        return complaint
    }

    @Test(.timeLimit(.minutes(1)))
    func `a broker is believed by its certificate`() async throws {
        let folder = try Folder()
        let broker = try await FakeBroker.start(tls: folder.identity("broker"))
        #expect(try await complaint(ClientTLS(trusting: folder.trust()), broker) == nil)
        let foreign = try Folder()
        let untrusted = try await complaint(ClientTLS(trusting: foreign.trust()), broker)
        #expect(
            untrusted?.description.contains("no trusted authority") == true,
            "\(untrusted as Any)"
        )
        let other = ClientTLS(trusting: try folder.trust(), serverName: "b1.example")
        let misnamed = try await complaint(other, broker)
        #expect(misnamed?.description.contains("another host") == true, "\(misnamed as Any)")
        await broker.stop()
    }

    @Test(.timeLimit(.minutes(1)))
    func `where only one side speaks TLS, the client says so at once`() async throws {
        let folder = try Folder()
        let encrypted = try await FakeBroker.start(tls: folder.identity("broker"))
        let plainClient = try await complaint(nil, encrypted)
        #expect(plainClient?.description.contains("it speaks TLS") == true, "\(plainClient as Any)")
        let plain = try await FakeBroker.start()
        let client = try await complaint(ClientTLS(trusting: folder.trust()), plain)
        #expect(client?.description.contains("it does not speak TLS") == true, "\(client as Any)")
        await encrypted.stop()
        await plain.stop()
    }

    @Test(.timeLimit(.minutes(1)))
    func `a broker that wants a certificate gets one, or says that it wants one`() async throws {
        let folder = try Folder()
        let broker = try await FakeBroker.start(
            tls: folder.identity("broker"),
            clients: .required
        )
        #expect(try await complaint(ClientTLS(folder.identity("alice")), broker) == nil)
        let without = try await complaint(ClientTLS(trusting: folder.trust()), broker)
        #expect(without?.description.contains("client certificate") == true, "\(without as Any)")
        await broker.stop()
    }

    @Test(.timeLimit(.minutes(1)))
    func `a client whose certificate is revoked gets a hint`() async throws {
        let folder = try Folder()
        let alice = try folder.identity("alice")
        folder.write("\(alice.certificate.serial)\n", "revoked")
        let identity = try folder.identity("broker", revoked: "\(folder.path)/revoked")
        let broker = try await FakeBroker.start(tls: identity, clients: .required)
        var options = ClientOptions()
        options.tls = ClientTLS(alice)
        let client = ClusterClient(bootstrap: [broker.address], options: options)
        var said = ""
        do {
            let request = MetadataRequest()
            let _: MetadataResponse = try await client.ask(broker.address, .metadata, request)
        } catch {
            said = "\(error)"
        }
        #expect(said.contains("may be revoked"), "\(said)")
        await client.close()
        await broker.stop()
    }

    @Test(.timeLimit(.minutes(1)))
    func `a new connection takes renewed files, unless they are wrong`() async throws {
        let old = try Folder()
        let new = try Folder()
        let broker = try await FakeBroker.start(tls: new.identity("broker"), clients: .required)
        let refusals = Refusals()
        var tls = ClientTLS(try old.identity("alice"))
        tls.filesRefused = { error in refusals.all.withLock { $0.append(error) } }
        #expect(try await complaint(tls, broker) != nil)
        _ = try new.identity("alice")
        for name in ["ca.crt", "alice.crt", "alice.key"] {
            let bytes = try SmallFile.read("\(new.path)/\(name)")
            old.write(String(decoding: bytes, as: UTF8.self), name)
        }
        #expect(try await complaint(tls, broker) == nil)
        old.write("half", "alice.key")
        #expect(try await complaint(tls, broker) == nil)
        #expect(try await complaint(tls, broker) == nil)
        let told = refusals.all.withLock { $0 }
        #expect(told == [TLSError.noKey(path: "\(old.path)/alice.key")])
        await broker.stop()
    }

    @Test(.timeLimit(.minutes(1)))
    func `a client without a certificate takes a new authority`() async throws {
        let old = try Folder()
        let new = try Folder()
        let broker = try await FakeBroker.start(tls: new.identity("broker"))
        let tls = ClientTLS(trusting: try old.trust())
        #expect(try await complaint(tls, broker) != nil)
        old.write(new.authority.certificate.pem, "ca.crt")
        #expect(try await complaint(tls, broker) == nil)
        withExtendedLifetime(old) {}
        await broker.stop()
    }
}
