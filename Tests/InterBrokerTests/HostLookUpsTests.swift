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

    @Test func `a host that has moved is believed without the name server`() async throws {
        let there = try SocketAddress(ipAddress: "192.0.2.2", port: 0)
        let old = try #require(IPAddressBits("192.0.2.1"))
        let new = try #require(IPAddressBits(there))
        let count = Atomic(0)
        let lookUps = HostLookUps { _ in [there] }
        let hosts = HostAddresses(
            lookUp: { _ in count.add(1, ordering: .relaxed).oldValue == 0 ? [old] : nil },
            called: lookUps
        )
        #expect(await hosts.holds(old, ["b1"]))
        lookUps.prepare(["b1"])
        try await eventually("the name is looked up") { !lookUps.known("b1").isEmpty }
        #expect(await hosts.holds(new, ["b1"]))
        #expect(await hosts.holds(old, ["b1"]) == false)
    }

    @Test func `an address that a host has left does not come back`() async throws {
        let there = try SocketAddress(ipAddress: "192.0.2.1", port: 0)
        let old = try #require(IPAddressBits(there))
        let new = try #require(IPAddressBits("192.0.2.2"))
        let lookUps = HostLookUps { _ in [there] }
        let hosts = HostAddresses(lookUp: { $0 == "b1" ? [new] : nil }, called: lookUps)
        lookUps.prepare(["b1"])
        try await eventually("the name is looked up") { !lookUps.known("b1").isEmpty }
        let later = NIODeadline.now() + .seconds(1)
        #expect(await hosts.holds(new, ["b1"], at: later))
        #expect(await hosts.holds(old, ["b1"], at: later) == false)
    }

    @Test func `a silent name server is told from a silent host`() {
        let error = ChannelError.connectTimeout(.seconds(2))
        let ofName = connectFailure(error, after: .seconds(2), hasAddress: false)
        #expect(ofName == "no name server has answered within 2.0 seconds")
        let ofHost = connectFailure(error, after: .seconds(2), hasAddress: true)
        #expect(ofHost == "no connection within 2.0 seconds")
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
