import HostNames
import Model
import NIOCore
import Systemd
import Testing

@testable import KafkaClient

/// Brokers that are called by the names of their hosts.
@Suite(.timeLimit(.minutes(1))) struct HostNameTests {
    /// A client whose name server knows "here", and says nothing of "silent" until `answer`.
    private func client(
        of hosts: [String],
        port: Int = 1,
        connectTimeout: TimeAmount = .hours(1),
        answer: WakeSignal = WakeSignal()
    ) async throws -> ClusterClient {
        let here = try SocketAddress(ipAddress: "127.0.0.1", port: 0)
        let lookUps = HostLookUps(patience: nil) { address in
            if address.host == "silent" { answer.wait() }
            return address.host == "here" ? [here] : []
        }
        var options = ClientOptions()
        (options.connectTimeout, options.deadline) = (connectTimeout, .zero)
        let addresses = hosts.map { Address(host: $0, port: port) }
        let client = ClusterClient(bootstrap: addresses, options: options)
        await client.onLoop { core, done in
            core.lookUps = lookUps
            done(())
        }
        return client
    }

    @Test(arguments: ["here", "127.0.0.1"])
    func `a name that gets no answer holds up no other address`(other: String) async throws {
        let (broker, answer) = (try await FakeBroker.start(), WakeSignal())
        defer { answer.signal() }
        let port = broker.address.port
        let client = try await client(of: ["silent", other], port: port, answer: answer)
        #expect(try await client.describe(topics: nil).topics.isEmpty)
        await client.close()
        await broker.stop()
    }

    @Test func `a silent name server is not taken for a silent broker`() async throws {
        let answer = WakeSignal()
        defer { answer.signal() }
        let client = try await client(of: ["silent"], connectTimeout: .zero, answer: answer)
        let failure = KafkaClientError.unreachable(
            addresses: ["silent:1"],
            reason: "no name server has answered for silent"
        )
        await #expect(throws: failure) { try await client.describe(topics: nil) }
        await client.close()
        // Another client, whose own attempt has not ended, says the same.
        let other = ClusterClient(bootstrap: [Address(host: "silent", port: 1)])
        let lookUps = await client.onLoop { core, done in done(core.lookUps) }
        await other.onLoop { core, done in
            core.lookUps = lookUps
            done(())
        }
        #expect(await other.silence == failure)
        await other.close()
    }

    @Test func `a name that does not exist is told in words`() async throws {
        let client = try await client(of: ["gone"])
        let failure = KafkaClientError.unreachable(
            addresses: ["gone:1"],
            reason: "cannot resolve the host name gone"
        )
        await #expect(throws: failure) { try await client.describe(topics: nil) }
        await client.close()
    }
}
