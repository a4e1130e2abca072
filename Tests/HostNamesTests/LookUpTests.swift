import Model
import NIOCore
import NIOPosix
import Synchronization
import Systemd
import Testing

@testable import HostNames

/// How names become addresses.
@Suite(.timeLimit(.minutes(1))) struct LookUpTests {
    /// Only a machine with one kind of address can tell this from a look-up.
    @Test(arguments: ["127.0.0.1", "0.0.0.0", "::1", "::"])
    func `an IP address is taken as it is written`(host: String) throws {
        let found = try Address(host: host, port: 9092).forListening()
        #expect(found.ipAddress == host)
        #expect(found.port == 9092)
    }

    @Test func `a name that takes long is looked up once, and holds up no other`() async throws {
        let answer = WakeSignal()
        let count = Atomic(0)
        let here = try SocketAddress(ipAddress: "127.0.0.1", port: 9192)
        let lookUps = HostLookUps(patience: .hours(1)) { address in
            count.add(1, ordering: .relaxed)
            guard address.host == "gone" else { return [here] }
            answer.wait()
            return []
        }
        func find(_ host: String) -> EventLoopFuture<[SocketAddress]> {
            let loop = MultiThreadedEventLoopGroup.singleton.next()
            return lookUps.resolver(of: Address(host: host, port: 9192), on: loop).found
        }
        let slow = (0..<20).map { _ in find("gone") }
        for _ in 0..<2 { #expect(try await find("here").get() == [here]) }
        answer.signal()
        for one in slow { await #expect(throws: (any Error).self) { try await one.get() } }
        #expect(count.load(ordering: .relaxed) == 3)
    }

    @Test func `without a thread the last addresses are used`() async throws {
        let count = Atomic(0)
        let there = try SocketAddress(ipAddress: "192.0.2.1", port: 1)
        let lookUps = HostLookUps(
            patience: .hours(1),
            startThread: { job in
                guard count.add(1, ordering: .relaxed).oldValue == 0 else { return false }
                NamedThread.start(name: "look-up", job)
                return true
            },
            lookUp: { _ in [there] }
        )
        func find(_ host: String) -> EventLoopFuture<[SocketAddress]> {
            let loop = MultiThreadedEventLoopGroup.singleton.next()
            return lookUps.resolver(of: Address(host: host, port: 1), on: loop).found
        }
        for _ in 0..<2 { #expect(try await find("b1").get() == [there]) }
        await #expect(throws: (any Error).self) { try await find("b2").get() }
        #expect(!lookUps.isLookingUp("b2"))
    }

    @Test func `without patience no old address is used`() async throws {
        let count = Atomic(0)
        let there = try SocketAddress(ipAddress: "192.0.2.1", port: 1)
        let lookUps = HostLookUps(patience: nil) { _ in
            count.add(1, ordering: .relaxed).oldValue == 0 ? [there] : []
        }
        let name = Address(host: "b1", port: 1)
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        #expect(try await lookUps.resolver(of: name, on: loop).found.get() == [there])
        await #expect(throws: (any Error).self) {
            try await lookUps.resolver(of: name, on: loop).found.get()
        }
    }
}
