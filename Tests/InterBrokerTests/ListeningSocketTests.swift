// For sockaddr_in, which the compiler takes from there once a file of these tests has.
import CNIOLinux
import Glibc
import Model
import NIOCore
import Testing

@testable import InterBroker

@Suite struct ListeningSocketTests {
    /// The port that the kernel chose.
    private func port(of descriptor: Int32) -> Int {
        var address = sockaddr_in()
        var size = socklen_t(MemoryLayout<sockaddr_in>.size)
        let answer = withUnsafeMutablePointer(to: &address) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                getsockname(descriptor, $0, &size)
            }
        }
        return answer == 0 ? Int(UInt16(bigEndian: address.sin_port)) : 0
    }

    @Test func `a socket listens where it was bound, and nowhere else`() throws {
        let socket = try ListeningSocket.bind(Address(host: "127.0.0.1", port: 0))
        defer { close(socket) }
        let port = port(of: socket)
        #expect(port > 0)
        #expect(ListeningSocket.isBound(socket, to: Address(host: "127.0.0.1", port: port)))
        #expect(ListeningSocket.isBound(socket, to: Address(host: "localhost", port: port)))
        #expect(!ListeningSocket.isBound(socket, to: Address(host: "127.0.0.1", port: port + 1)))
        #expect(!ListeningSocket.isBound(socket, to: Address(host: "0.0.0.0", port: port)))
        #expect(!ListeningSocket.isBound(-1, to: Address(host: "127.0.0.1", port: port)))
    }

    @Test func `a socket for all of IPv4 is none for IPv6`() throws {
        let socket = try ListeningSocket.bind(Address(host: "0.0.0.0", port: 0))
        defer { close(socket) }
        let port = port(of: socket)
        #expect(ListeningSocket.isBound(socket, to: Address(host: "0.0.0.0", port: port)))
        #expect(!ListeningSocket.isBound(socket, to: Address(host: "::", port: port)))
    }

    @Test(.timeLimit(.minutes(1)), arguments: [false, true])
    func `only a socket that is taken away counts as lost`(isTaken: Bool) async throws {
        let socket = try ListeningSocket.bind(Address(host: "127.0.0.1", port: 0))
        let (losses, loss) = AsyncStream<Void>.makeStream()
        let acceptor = try ConnectionAcceptor(
            socket,
            take: { connection, _ in _ = close(connection) },
            failed: { _ in },
            lost: { _ = loss.yield() }
        )
        var told = losses.makeAsyncIterator()
        if isTaken {
            // To a listening socket this does what `ss -K` does.
            shutdown(socket, Int32(SHUT_RDWR))
            _ = await told.next()
        }
        await acceptor.stop()
        loss.finish()
        let isToldMore = await told.next() != nil
        #expect(!isToldMore)
    }

    @Test func `an address that is taken is refused in the system's words`() throws {
        let socket = try ListeningSocket.bind(Address(host: "127.0.0.1", port: 0))
        defer { close(socket) }
        let taken = Address(host: "127.0.0.1", port: port(of: socket))
        #expect(
            throws: InterBrokerError.cannotListen(
                address: taken.description,
                reason: "Address already in use"
            )
        ) { try ListeningSocket.bind(taken) }
    }
}
