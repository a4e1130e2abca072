import HostNames
import Model
import NIOCore
import NIOPosix
import Security
import Synchronization
import Systemd
import Testing

@testable import InterBroker

/// How the names of the hosts that are called become addresses.
@Suite(.timeLimit(.minutes(1))) struct HostLookUpsTests {
    @Test(arguments: [false, true])
    func `a host stays known without the name server`(isSilent: Bool) async throws {
        let answer = WakeSignal()
        defer { answer.signal() }
        let count = Atomic(0)
        let there = try SocketAddress(ipAddress: "192.0.2.1", port: 0)
        let lookUps = HostLookUps(patience: isSilent ? .zero : .hours(1)) { _ in
            if count.add(1, ordering: .relaxed).oldValue == 0 { return [there] }
            if isSilent { answer.wait() }
            return []
        }
        lookUps.prepare(["b1", "192.0.2.2"])
        try await eventually("the name is looked up") { !lookUps.known("b1").isEmpty }
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        let found = lookUps.resolver(of: Address(host: "b1", port: 9192), on: loop).found
        #expect(try await found.get() == [SocketAddress(ipAddress: "192.0.2.1", port: 9192)])
        let hosts = HostAddresses(lookUp: { _ in nil }, called: lookUps)
        let source = try #require(IPAddressBits(there))
        #expect(await hosts.holds(source, ["b1"]))
    }

    @Test func `a daemon is reached by the name of its host`() async throws {
        let server = try await RawServer(answering: nil)
        let port = try #require(Address(server.address)).port
        try await connectToSpecificBroker("localhost:\(port)").close()
        try await server.close()
        // No name server is asked for a name with an empty part.
        let error = await #expect(throws: InterBrokerError.self) {
            try await connectToSpecificBroker("no..host:1")
        }
        #expect(error == .connectFailed(address: "no..host:1", reason: "cannot resolve host name"))
    }
}
